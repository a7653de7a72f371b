"""What the routes answer, their limits, and the OpenAPI document."""

import asyncio
import json

import pytest
from openapi_spec_validator import validate

from actors.admin import Refused, Verb
from crewlet.framework.operation import Nothing
from crewlet.web.api.rate import BURST
from crewlet.web.api.verb_runner import HISTORY_AT_ONCE
from tests.node.operated import COMPANY, on_nodes
from tests.storage.statelog.served import on_fleet
from tests.web.api.served import client, endpoints, refusal, token

pytestmark = pytest.mark.slow

JSON = {"content-type": "application/json"}


@pytest.mark.certifies(274)
def test_the_socket_rest_and_the_query_frame_give_the_same_rows_and_codes():
    async def test(node, other):
        secret, api = await token(node), node.node.api
        http, grant = client(node, secret), await api.authenticator.check(secret, "token")
        for seat in ("dev", "ops"):  # one of them is on the other node
            rows = {"rows": await node.ask("why", handle=seat)}
            assert (await http.get(f"/seats/{seat}/why")).json() == rows
            assert json.loads(await api.runner.query(grant, "why", {"handle": seat})) == rows
        for path, verb, args, status in [
            ("/seats/x", "seat.show", {"handle": "x"}, 404),
            ("/dead-letters/17", "dlq.show", {"id": "17"}, 404),
            ("/dead-letters?limit=x", "dlq.list", {"limit": "x"}, 400),
            ("/events?limit=501", "history.events", {"limit": 501}, 400),
            ("/events?cursor=x", "history.events", {"cursor": "x"}, 400),
            ("/seats?x=1", "seats", {"x": 1}, 400),
        ]:
            code = (await node.refused(verb, **args)).code
            assert refusal(await http.get(path)) == (status, code)
            with pytest.raises(Refused) as refused:
                await api.runner.query(grant, verb, args)
            assert refused.value.failure.code == code
        for verb in ("seat.pause", "revision.ls", "seat.log"):
            with pytest.raises(Refused, match="no question"):
                await api.runner.query(grant, verb, {"handle": "dev"})

    on_nodes(test, "n1", "n2")


@pytest.mark.certifies(273)
def test_events_are_filtered_and_found_by_id_and_trace():
    async def test(node):
        http = client(node, await token(node))
        for seat in ("dev", "ops"):
            await node.node.send(seat, "hello")
        await asyncio.sleep(30)
        page = await http.get("/events", params={"seat": "dev", "type": "agent_turn_completed"})
        (row,) = page.json()["rows"]
        assert page.json()["coverage"]["complete"]
        for path in (f"/events/{row['id']}", f"/events/trace/{row['trace_id']}"):
            answer = await http.get(path)
            assert (answer.status_code, row["id"] in answer.text) == (200, True)
        assert refusal(await http.get("/events/nothing")) == (404, "not_found")

    on_nodes(test)


def test_an_act_is_recorded_once_with_the_tokens_name_and_without_its_text():
    async def test(node, other):
        http = client(node, await token(node, "deploy", role="operator"))
        for seat in ("dev", "ops"):
            await http.post("/acts/seat.pause", json={"handle": seat})
        await http.post("/acts/send", json={"handle": "dev", "text": "private words"})
        await other.recorded("operator_acted")
        _, *events = await node.recorded("operator_acted")
        assert sorted(event.value("summary", str, "") for event in events) == [
            "deploy: seat.pause dev, done",
            "deploy: seat.pause ops, done",
            "deploy: send dev, done",
        ]
        assert "private" not in str(events)

    on_nodes(test, "n1", "n2")


def test_bad_requests_are_refused_whole():
    async def test(node):
        http = client(node, await token(node, role="operator"))
        for body in (b"", b"{", b"[]", b'{"handle": "\xff"}', b"[" * 60_000, b'{"handle": 1}'):
            answer = await http.post("/acts/seat.pause", content=body, headers=JSON)
            assert refusal(answer) == (400, "bad_args")
        large = await http.post("/acts/send", json={"handle": "dev", "text": "x" * 65_536})
        assert refusal(large) == (413, "too_large")
        in_url = await http.post("/acts/dlq.replay?dry_run=true", json={"ids": ["1"]})
        assert refusal(in_url) == (400, "bad_args")
        for path in ("/seats/dev?handle=ops", "/runs?handle=dev&handle=ops"):
            assert refusal(await http.get(path)) == (400, "bad_args")
        assert len(await node.recorded("operator_acted")) == 1  # token.create

    on_nodes(test)


def test_a_token_over_its_rate_waits_and_others_do_not():
    async def test(node):
        busy, calm = client(node, await token(node)), client(node, await token(node, "calm"))
        answers = [await busy.get("/session") for _ in range(BURST + 1)]
        assert [answer.status_code for answer in answers] == [200] * BURST + [429]
        assert answers[-1].headers["retry-after"] == "1"
        assert (await calm.get("/session")).status_code == 200
        await asyncio.sleep(1.01)
        assert [(await busy.get("/session")).status_code for _ in range(21)] == [200] * 20 + [429]

    on_nodes(test)


def test_history_questions_are_limited_and_a_failure_frees_its_place():
    async def slow(args, caller):
        await asyncio.sleep(1)
        raise ValueError("a detail")
        yield

    async def test(node):
        node.node.api.runner.verbs["history.events"] = Verb(Nothing, slow)
        http = client(node, await token(node))
        for _ in range(2):
            asked = [http.get("/events") for _ in range(HISTORY_AT_ONCE + 1)]
            answers = await asyncio.gather(*asked)
            expected = [(429, "too_many")] + [(500, "internal")] * HISTORY_AT_ONCE
            assert sorted(map(refusal, answers)) == expected
            assert not any("a detail" in answer.text for answer in answers)

    on_nodes(test)


def test_a_secret_of_the_company_is_in_no_answer(monkeypatch):
    secret = 'very "secret" words'
    monkeypatch.setenv("HOOK", secret)

    async def echo(turn):
        return f"the key is {secret}"

    async def test(node):
        http = client(node, await token(node))
        await node.one("seat.pause", handle="ops")
        for seat in ("dev", "ops"):
            await node.node.send(seat, f"use {secret}")
        await asyncio.sleep(30)
        for path in ("/seats/ops/inbox", "/events/details", f"/seats/{secret}"):
            text = (await http.get(path)).text
            assert "***" in text, path
            assert "very" not in text.replace("delivery", ""), path

    company = COMPANY + "integrations: {github: {secret: '${HOOK}'}}\n"
    on_nodes(test, turn=echo, company=company)


def test_files_are_served_with_the_headers_and_only_from_their_folder():
    async def test(node):
        http = client(node)
        page, script = await http.get("/"), await http.get("/static/api.js")
        assert page.headers["content-type"].startswith("text/html")
        assert script.headers["content-type"].startswith("text/javascript")
        again = await http.get("/", headers={"if-none-match": page.headers["etag"]})
        assert again.status_code == 304
        for answer in (page, await http.get("/seats"), await http.get("/nothing")):
            assert answer.headers["content-security-policy"].startswith("default-src 'self';")
            assert answer.headers["x-content-type-options"] == "nosniff"
        outside = "%2e%2e/%2e%2e/version.py"
        for name in (outside, outside.replace("/", "%2f"), __file__, "pages", "a%00", "x" * 5000):
            assert refusal(await http.get(f"/static/{name}")) == (404, "not_found"), name

    on_nodes(test)


def test_the_openapi_document_is_valid_and_has_every_route():
    async def test(node):
        document = (await client(node, await token(node)).get("/openapi.json")).json()
        validate(document)
        for each in endpoints(node):
            assert document["paths"][each.path][each.method.lower()]["operationId"] == each.verb

    on_nodes(test)


def test_no_move_of_a_module_renames_a_schema_unnoticed():
    """Namesakes have their module's path, which a generated client takes for its class names."""

    async def test(fleet):
        document = (await (await fleet.start()).http.get("/openapi.json")).json()
        assert set(document["components"]["schemas"]) >= {
            "crewlet.features.delegation.a2a.feature.Listing",
            "crewlet.features.delegation.a2a.feature.One",
            "crewlet.features.knowledge.pages.arguments.Arguments",
            "crewlet.features.maintenance.retention.verbs.OfNode",
            "crewlet.features.work.tracker.arguments.Arguments",
            "crewlet.features.work.tracker.results.Listing",
            "crewlet.node.verbs.dead_letters.Listing",
            "crewlet.node.verbs.dead_letters.One",
            "crewlet.node.verbs.fleet.OfNode",
            "crewlet.node.verbs.run.Listing",
            "OfConversation",
        }

    on_fleet(test)


@pytest.mark.certifies(1432)
def test_a_viewer_reads_an_answer_and_no_wait_outlasts_20_seconds():
    async def test(node, other):
        http = client(other, await token(node, role="viewer"))
        sent = await node.one("send", handle="dev", text="a", id="7")
        reply = await http.get(f"/answers/{sent['event_id']}?timeout_s=5")
        assert reply.json()["rows"][-1]["answer"] == "done"
        now = asyncio.get_running_loop().time
        for timeout_s, waited_s in [("inf", 20), ("600", 20), ("nan", 0), ("-1", 0)]:
            began = now()
            (row,) = (await http.get(f"/answers/a*b?timeout_s={timeout_s}")).json()["rows"]
            assert (row["outcome"], round(now() - began)) == ("timeout", waited_s)

    on_nodes(test, "n1", "n2")
