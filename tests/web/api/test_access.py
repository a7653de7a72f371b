"""Who may use which route: tokens, sessions, Host and Origin."""

import asyncio
import hashlib
import os
import re

import httpx2
import pytest

from actors.admin import Caller, Refused
from crewlet.broker.coordination.store import TOKENS
from crewlet.company import DashboardSettings
from crewlet.errors import StoreUnavailable
from crewlet.node.verbs import dispatcher, operations_of
from crewlet.web.api.origins import Origins
from tests.node.operated import on_nodes
from tests.web.api.served import OWN, bearer, browser, client, endpoints, login_code, refusal, token

FIXED = [("GET", "/metrics"), ("GET", "/openapi.json"), ("GET", "/session")]
FOR_OPERATORS = [
    "/work/dev/branches",
    "/work/dev/diff",
    "/work/dev/undo",
    "/reviews",
    "/seats/dev/diffs/dev",
    "/lessons/dev/dev",
    "/secrets",
    "/company/file",
    "/company/revisions/dev",
    "/seats/dev/prompt",
    "/lessons",
    "/lessons/dev/k",
    "/seats/dev/episodes",
    "/turns/dev/transcript",
    "/tasks/dev/stream",
    "/history/dev",
    "/answers/dev/stream",
]
PAUSE = {"url": "/acts/seat.pause", "json": {"handle": "dev"}}


def altered(secret):
    return secret[:-1] + ("1" if secret.endswith("0") else "0")


@pytest.mark.certifies(274)
def test_every_route_with_every_kind_of_token():
    async def test(node):
        operator, viewer = await token(node, "op", role="operator"), await token(node, "view")
        expired = await token(node, "old", role="operator", days=1 / 86400)
        revoked = await token(node, "gone", role="operator")
        http = client(node)
        for secret in (expired, revoked):
            assert (await http.get("/session", headers=bearer(secret))).status_code == 200
        await node.one("token.revoke", name="gone")
        await asyncio.sleep(1)
        invalid = ["", "wrong", altered(operator), viewer.replace("view", "op"), expired, revoked]
        invalid.append(await login_code(node))
        before = len(await node.recorded("operator_acted"))
        routes = [(one.method, re.sub(r"\{\w+\}", "dev", one.path)) for one in endpoints(node)]
        for method, path in routes + FIXED:
            await asyncio.sleep(0.2)  # there are more routes than a token's burst allows
            body = {"handle": "dev"} if method != "GET" else None
            for secret in invalid:
                answer = await http.request(method, path, json=body, headers=bearer(secret))
                assert refusal(answer) == (401, "unauthorized"), (path, secret)
            in_url = await http.request(method, path, json=body, params={"access_token": operator})
            assert refusal(in_url) == (401, "unauthorized")
            answer = await http.request(method, path, json=body, headers=bearer(viewer))
            if path.startswith("/iam/"):  # tests/features/people/identity has them with `iam: true`
                assert answer.status_code in (400, 403, 404), path
            elif method != "GET":
                assert refusal(answer) == (403, "forbidden"), path
                answer = await http.request(method, path, json={"x": 1}, headers=bearer(operator))
                assert refusal(answer) == (400, "bad_args"), path
            elif path in FOR_OPERATORS:
                assert refusal(answer) == (403, "forbidden"), path
            else:
                assert answer.status_code in (200, 400, 404), (path, answer.text)
                assert answer.status_code == 200 or answer.json()["error"] != "unknown_verb", path
        assert len(await node.recorded("operator_acted")) == before

    on_nodes(test)


def test_the_table_serves_actions_as_acts_only_and_nothing_that_grants_access():
    async def test(node):
        operations = operations_of(node.node.parts)
        for each in endpoints(node):
            operation = operations[each.verb]
            assert each.act == (operation.target is not None), each.verb
            own_tokens = each.path.startswith("/iam/tokens")
            # As with `GET /work`, viewers read the report, and turns without the tracker do not.
            for_viewers = own_tokens or each.verb == "report" or not operation.people_only
            assert each.role != "viewer" or for_viewers, each.verb
            ends_soon = not operation.follows or each.verb == "answer"  # that one in 20 s
            assert ends_soon or operation.sends_events, each.verb
        http = client(node, await token(node, role="operator"))
        for verb in ("token.create", "dashboard", "apply", "tools.call", "seat.delete", "seats"):
            assert refusal(await http.post(f"/acts/{verb}", json={})) == (404, "not_found")
        for path, body in (("tokens", {"name": "x"}), ("invitations", {"person": "boss"})):
            assert refusal(await http.post(f"/iam/{path}", json=body)) == (404, "domain_off")

    on_nodes(test)


def test_a_token_is_stored_as_a_digest_and_never_shown_again():
    async def test(node):
        secret = await token(node)
        (entry,) = await node.node.broker.store.list(TOKENS)
        assert hashlib.sha256(secret.encode()).hexdigest().encode() in entry.value
        (row,) = await node.ask("token.ls")
        assert (row["name"], row["role"], row["created_by"]) == ("ci", "viewer", "ann")
        assert (await node.refused("token.create", name="ci")).code == "conflict"
        assert (await node.refused("token.create", name="a.b")).code == "bad_args"
        revoked = await node.one("token.revoke", name=secret)
        again = await node.refused("token.revoke", name=secret)
        assert again.code == "not_found"
        seen = [entry, row, revoked, again, await node.recorded("operator_acted")]
        assert secret[-64:-40] not in str(seen)
        http = client(node, await token(node))
        assert (await http.get("/seats")).status_code == 200
        assert (await http.get("/seats", headers=bearer(secret))).status_code == 401

    on_nodes(test)


@pytest.mark.parametrize("verb", ["token.create", "token.revoke", "dashboard"])
def test_a_turn_gets_no_login(verb, monkeypatch):
    monkeypatch.setattr(dispatcher, "started_by_turn", lambda pid, turn_running: True)

    async def test(node):
        entry = node.dispatcher.verbs()[verb]
        args = entry.args() if verb == "dashboard" else entry.args(name="ci")
        with pytest.raises(Refused) as refused:
            entry.run(args, Caller(1000, "ann", pid=os.getppid()))
        assert refused.value.failure.code == "people_only"

    on_nodes(test)


def test_a_link_works_once_in_the_fleet_and_its_session_on_every_node():
    async def test(one, two):
        first, second, body = client(one), client(two), {"code": await login_code(one)}
        answers = await asyncio.gather(*(c.post("/session", json=body) for c in (first, second)))
        won, lost = sorted(answers, key=lambda answer: answer.status_code)
        assert refusal(lost) == (401, "unauthorized")
        assert re.fullmatch(r"ann-b-[0-9a-f]{8}", won.json()["name"])
        assert {"HttpOnly", "SameSite=strict"} <= set(won.headers["set-cookie"].split("; "))
        first.cookies = second.cookies = won.cookies
        for http in (first, second):
            assert (await http.get("/session")).json() == won.json()
        assert (await first.delete("/session", headers=OWN)).status_code == 200
        await asyncio.sleep(0.1)
        assert refusal(await second.get("/seats")) == (401, "unauthorized")

    on_nodes(test, "n1", "n2")


def test_links_and_sessions_expire_and_their_rows_are_deleted(monkeypatch):
    monkeypatch.setattr("crewlet.web.api.tokens.SESSION_S", 90)

    async def test(node):
        http, code, secret = await browser(node), await login_code(node), await token(node)
        await asyncio.sleep(61)
        for wrong in (code, secret, "", "é"):
            answer = await client(node).post("/session", json={"code": wrong})
            assert refusal(answer) == (401, "unauthorized")
        assert (await http.get("/session")).status_code == 200
        await asyncio.sleep(30)
        assert refusal(await http.get("/session")) == (401, "unauthorized")
        await asyncio.sleep(300)
        await login_code(node)
        assert [(await node.ask("token.ls"))[n]["kind"] for n in (0, 1)] == ["link", "token"]
        assert len(await node.node.broker.store.list(TOKENS)) == 2

    on_nodes(test)


def test_a_cookie_acts_only_from_the_dashboards_own_origin():
    async def test(node):
        http = await browser(node)
        for origin in (None, "null", "http://127.0.0.1:3000", "http://other.example"):
            headers = {} if origin is None else {"origin": origin}
            assert refusal(await http.post(**PAUSE, headers=headers)) == (403, "bad_origin")
            assert refusal(await http.delete("/session", headers=headers)) == (403, "bad_origin")
        form = await http.post("/acts/seat.pause", data={"handle": "dev"}, headers=OWN)
        assert refusal(form) == (415, "not_json")
        assert refusal(await http.get("/acts/seat.pause")) == (405, "method_not_allowed")
        viewer = await browser(node, "viewer")
        assert refusal(await viewer.post(**PAUSE, headers=OWN)) == (403, "forbidden")
        assert await node.recorded("operator_acted") == []
        assert (await http.post(**PAUSE, headers=OWN)).json()["rows"][0]["changed"]
        for path in ("/", "/seats"):
            answer = await http.get(path, headers={"host": "other.example:18400"})
            assert refusal(answer) == (403, "bad_host")

    on_nodes(test)


def test_hosts_are_loopback_the_listeners_address_or_configured():
    origins = Origins(DashboardSettings(host="::", url="https://Crew.example:443/"))
    for host in ("localhost", "LOCALHOST:9", "[::1]:9", "crew.example", "192.0.2.7:9"):
        assert origins.allows_host(host, "192.0.2.7"), host
    for host in ("", "[::]", "192.0.2.8", "localhost.example", "localhost@a.example", "[::1"):
        assert not origins.allows_host(host, "192.0.2.7"), host
    assert origins.allows_origin("https://crew.example", "127.0.0.1:9")
    assert not origins.allows_origin("https://crew.example:8443", "crew.example")
    assert not origins.allows_origin("http://crew.example", "crew.example")
    assert not Origins(DashboardSettings()).allows_origin("", "localhost")


def test_the_cookie_is_secure_behind_https():
    async def test(node):
        node.node.api.port.settings = DashboardSettings(url="https://crew.example")
        body, headers = {"code": await login_code(node)}, {"origin": "https://crew.example"}
        answer = await client(node).post("/session", json=body, headers=headers)
        assert "Secure" in answer.headers["set-cookie"].split("; ")

    on_nodes(test)


def test_without_the_store_a_known_token_reads_but_does_not_act(monkeypatch):
    async def test(node):
        http: httpx2.AsyncClient = client(node, await token(node, role="operator"))
        await http.get("/session")

        async def away(*_):
            raise StoreUnavailable("no answer")

        with monkeypatch.context() as patch:
            patch.setattr(node.node.broker.store, "get", away)
            assert (await http.get("/session")).status_code == 200
            assert (await http.post(**PAUSE)).status_code == 503

    on_nodes(test)


def test_a_proxys_own_bearer_token_leaves_the_cookie_to_decide():
    async def test(node):
        http = client(node)
        proxy = {"authorization": "Bearer of-the-proxy"}
        assert (await http.get("/session", headers=proxy)).status_code == 401
        await http.post("/session", json={"code": await login_code(node)})
        assert (await http.get("/session", headers=proxy)).status_code == 200
        wrong = {"authorization": f"Bearer crewlet_ci_{'0' * 64}"}
        assert (await http.get("/session", headers=wrong)).status_code == 401

    on_nodes(test)
