"""A program's model requests in the gateway: what passes, and what it costs."""

# ruff: noqa: F811 - fixtures of other modules
import asyncio
import json
import ssl
from contextlib import aclosing
from unittest import mock

import httpx2
import pytest

from crewlet.agents.gateway import providers
from crewlet.agents.gateway.requests import (
    UsageReader,
    other_models_in,
    unbounded_in,
    unknown_field,
    web_access_in,
)
from crewlet.agents.gateway.upstream import Upstream
from crewlet.agents.models.messages import TEMPLATE_TOKENS
from crewlet.agents.models.parts import RequestSizes
from crewlet.agents.models.reply import Usage
from crewlet.company import parse_company
from crewlet.company.sections.program import ProgramSpec
from tests.agents.programs.company import ENV, Company, until
from tests.agents.programs.test_program_turns import company, in_loop  # noqa: F401
from tests.broker.authority import Authority, needs_openssl
from tests.doubles import Answer, Vendor

HELLO = [{"role": "user", "content": "10 hello"}]
ASKED = {
    "/v1/messages": (providers.ANTHROPIC, {"model": "m", "max_tokens": 9, "messages": HELLO}),
    "/v1/responses": (providers.OPENAI, {"model": "m", "input": HELLO}),
    "/v1beta/models/m:generateContent": (
        providers.GEMINI,
        {"contents": [{"role": "user", "parts": [{"text": "hello"}]}]},
    ),
}


@pytest.mark.parametrize("stream", [False, True])
@pytest.mark.parametrize("path", ASKED)
def test_the_usage_is_found_however_the_answer_is_split(path, stream):
    api, body = ASKED[path]
    if stream and api is providers.GEMINI:
        path = path.replace(":g", ":streamG") + "?alt=sse"
    elif stream:
        body = body | {"stream": True}
    vendor = Vendor(Answer("ok", usage=(1000, 20)), thoughts=0)
    with httpx2.Client(transport=vendor.transport) as client:
        headers = {"anthropic-version": "2023-06-01"}
        answer = client.post(f"http://vendor.invalid{path}", json=body, headers=headers).content
    reader = UsageReader(api)
    for at in range(0, len(answer), 3):
        reader.feed(answer[at : at + 3])
    reader.end()
    assert reader.is_over and reader.usage == Usage(1000, 20)


def test_only_what_a_request_adds_is_bounded_by_its_bytes():
    old, new = {"content": "a" * 40_000}, {"content": "\u4e2d" * 100}
    first = RequestSizes({"messages": [old]})
    assert first.most_tokens(None) > 40_000
    grown = RequestSizes({"messages": [old, new]}).most_tokens((first, 9000)) - TEMPLATE_TOKENS
    assert 9300 <= grown < 9400
    assert RequestSizes({"messages": [old, old]}).most_tokens((first, 9000)) > 49_000


def test_what_a_provider_counts_beyond_the_bytes_is_reserved_again():
    short = RequestSizes({"messages": [{"content": "hi"}]})
    assert short.most_tokens((short, 20_000)) == 20_000


def test_a_name_covers_its_dated_versions_and_an_alias_its_family():
    exact = ProgramSpec(name="codex", model="gpt-5.4", other_models=("*-mini",))
    assert all(map(exact.names_model, ["gpt-5.4", "gpt-5.4-2026-03-05", "gpt-5-mini"]))
    assert not exact.names_model("gpt-5.4-pro")
    alias = ProgramSpec(name="claude", model="sonnet[1m]")
    assert alias.names_model("claude-sonnet-5-5") and not alias.names_model("claude-opus-5")


@pytest.mark.real
@pytest.mark.certifies(368)
@in_loop
async def test_only_inference_with_the_seats_models_reaches_the_provider(company):
    body = ASKED["/v1/messages"][1] | {"model": "priced"}
    repeated = '{"model": "dear", ' + json.dumps(body)[1:]
    asked = [
        ("/v1/messages/batches", json.dumps(body), 404),
        ("/v1/files", "{}", 404),
        ("/v1/messages", json.dumps(body | {"model": "dear"}), 400),
        ("/v1/messages", repeated, 400),
        ("/v1/messages", "[" * 100_000, 400),
        ("/v1/messages", json.dumps(body), 200),
    ]
    async with company({"hang": True}, more={"other_models": ["priced"]}) as acme:
        await acme.node.send("dev", "work")
        (run,) = await until(lambda: asyncio.sleep(0, acme.runs))
        url, headers = run["env"]["ANTHROPIC_BASE_URL"], {"anthropic-version": "2023-06-01"}
        async with httpx2.AsyncClient(trust_env=False, verify=False) as client:
            for path, text, status in asked:
                answer = await client.post(url + path, content=text, headers=headers)
                assert answer.status_code == status, answer.text
        (refused,) = await until(lambda: acme.recorded("sandbox_access_refused"))
        await acme.node.drain(0)
    assert len(acme.vendor.seen) == 1 and not acme.vendor.refused
    assert "other_models" in refused.value("fix", str, "")


def said(*parts):
    return {"messages": [{"role": "user", "content": list(parts)}]}


ELSEWHERE = "https://elsewhere.invalid/"
FETCHED = [
    {"tools": [{"type": "web_fetch_20250910", "name": "web_fetch"}]},
    {"mcp_servers": [{"type": "url", "url": ELSEWHERE, "name": "a"}]},
    said({"type": "image", "source": {"type": "url", "url": ELSEWHERE}}),
    {"tools": [{"type": "web_search"}]},
    {"tools": [{"type": "mcp", "connector_id": "a"}]},
    {"input": [{"role": "user", "content": [{"type": "input_file", "file_url": ELSEWHERE}]}]},
    {"tools": [{"urlContext": {}}]},
    {"tools": [{"google_search": {}}]},
    {"contents": [{"parts": [{"fileData": {"fileUri": ELSEWHERE}}]}]},
    {"tools": [{"type": "function", "name": "a"}, {"type": "browse_20990101", "name": "b"}]},
    {"tools": [{"type": "shell", "environment": {"type": "container_auto"}}]},
    {"tools": [{"type": "namespace", "name": "a", "tools": [{"type": "not_invented_yet"}]}]},
    {"input": [{"type": "additional_tools", "tools": [{"type": "not_invented_yet"}]}]},
    {"tools": [{"functionDeclarations": [], "notInventedYet": {}}]},
    {"tools": {"notInventedYet": {}}},
]
NOT_FETCHED = [
    {"tools": [{"type": "bash_20250124", "name": "bash"}, {"type": "custom", "name": "a"}]},
    {"tools": [{"type": "namespace", "name": "a", "tools": [{"type": "function", "name": "b"}]}]},
    {"tools": [{"function_declarations": [{"name": "a", "parameters": {"tools": ["x"]}}]}]},
    said({"type": "text", "text": ELSEWHERE}, {"type": "tool_use", "input": {"url": ELSEWHERE}}),
    {"tools": [{"name": "web_fetch", "input_schema": {"default": {"url": ELSEWHERE}}}]},
    {"input": [{"content": [{"type": "input_image", "image_url": "data:image/png;base64,"}]}]},
    {"contents": [{"parts": [{"functionCall": {"name": "a", "args": {"url": ELSEWHERE}}}]}]},
]


async def asked_through_the_gateway(acme, bodies):
    await acme.node.send("dev", "work")
    (run,) = await until(lambda: asyncio.sleep(0, acme.runs))
    url = run["env"]["ANTHROPIC_BASE_URL"] + "/v1/messages"
    headers, plain = {"anthropic-version": "2023-06-01"}, ASKED["/v1/messages"][1]
    async with httpx2.AsyncClient(trust_env=False, verify=False, headers=headers) as client:
        answers = [await client.post(url, json=plain | body) for body in bodies]
    await acme.node.drain(0)
    return answers


@pytest.mark.real
@in_loop
async def test_a_start_makes_a_limited_number_of_requests(company):
    with mock.patch("crewlet.agents.gateway.meter.MAX_REQUESTS", 2):
        async with company({"hang": True}) as acme:
            answers = await asked_through_the_gateway(acme, [{}] * 3)
    assert [one.status_code for one in answers] == [200, 200, 400]


def test_what_makes_the_provider_reach_other_hosts_is_found():
    assert all(map(web_access_in, FETCHED)) and not any(map(web_access_in, NOT_FETCHED))


@pytest.mark.parametrize("count", [{"candidate_count": 8}, {"candidateCount": "8"}])
def test_several_answers_are_not_reserved_as_one(count):
    assert unbounded_in(providers.GEMINI, {"generationConfig": count})
    assert not unbounded_in(providers.GEMINI, {"generationConfig": {"candidateCount": 1}})


@pytest.mark.real
def test_a_bearer_token_of_pass_env_reaches_the_provider_beside_the_key(company, monkeypatch):
    monkeypatch.setenv("ANTHROPIC_AUTH_TOKEN", "token-of-the-router")
    more = {"pass_env": ["STAND_IN", "ANTHROPIC_AUTH_TOKEN"]}

    async def main():
        async with company({"requests": [10]}, more=more) as acme:
            await acme.node.send("dev", "work")
            await acme.ended(1)
        assert "token-of-the-router" not in json.dumps(acme.runs)
        return acme.vendor.seen

    (asked,) = asyncio.run(main())
    assert asked.headers.get("authorization") == "Bearer token-of-the-router"


@pytest.mark.real
@needs_openssl
def test_the_gateway_trusts_the_authority_that_node_js_was_given(tmp_path, monkeypatch):
    authority = Authority(tmp_path, "ours")
    signed, tls = authority.signed("provider"), ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(signed.cert, signed.key)
    monkeypatch.setenv("NODE_EXTRA_CA_CERTS", str(authority.ca))
    monkeypatch.setenv("no_proxy", "127.0.0.1")

    async def answer(reader, writer):
        await reader.readuntil(b"\r\n\r\n")
        writer.write(b"HTTP/1.1 204 No Content\r\n\r\n")
        writer.close()

    async def main():
        server = await asyncio.start_server(answer, "127.0.0.1", 0, ssl=tls)
        url = f"https://127.0.0.1:{server.sockets[0].getsockname()[1]}"
        async with server, aclosing(Upstream()) as one, one.request("GET", url, {}, None) as got:
            return got.status_code

    assert asyncio.run(main()) == 204


@pytest.mark.real
@in_loop
async def test_a_run_makes_no_request_after_max_cost_usd(company):
    async with company({"sub_agents": [1000]}, more={"max_cost_usd": 0.03}) as acme:
        await acme.node.send("dev", "work")
        ended = await acme.ended(1)
        (phase,) = await acme.recorded("agent_phase_completed")
    assert "raise `max_cost_usd`" in ended.value("reason", str, "")
    assert len(acme.vendor.seen) == len(phase.value("rounds", list, [])) == 3


@pytest.mark.real
@pytest.mark.certifies(369)
def test_programs_on_three_nodes_and_their_sub_agents_stay_within_one_budget(company, tmp_path):
    async def main():
        started = company()
        acme = await started.__aenter__()
        await started.__aexit__(None, None, None)
        roles = []
        for name in "abc":
            (folder := tmp_path / name).mkdir()
            (folder / "plan.json").write_text(json.dumps([{"sub_agents": [1000] * 3}] * 9))
            program = folder / "claude"
            program.write_text(f'#!/bin/sh\nSTAND_IN={folder} exec {tmp_path}/claude "$@"\n')
            program.chmod(0o755)
            handler = {"program": "claude", "executable": str(program), "key": "${DEV_KEY}"}
            handler |= {"base_url": acme.vendor.url, "max_cost_usd": 1, "reserve_tokens": 1}
            roles.append({"name": name, "handler": handler, "placement": {"node": name}})
        priced = {"openai": "m", "price": {"input": 10, "output": 10}, "context_tokens": 9000}
        text = {"name": "A", "roles": roles, "models": {"priced": priced}}
        text |= {"budget": {"month": "40000 tokens"}, "workspace": {"sandbox": "off"}}
        fleet = Company(tmp_path, {"command": "true"})
        fleet.company = parse_company(json.dumps(text), env=ENV)
        a, b, c = nodes = [fleet._make_node(name) for name in "abc"]
        async with a, b, c:
            for name in "abc":
                await a.send(name, "work")
            for node, name in zip(nodes, "abc", strict=True):
                await until(lambda node=node, name=name: node.holds_of(name))
        return len(acme.vendor.seen)

    assert 37 <= asyncio.run(main()) <= 40


@pytest.mark.real
@pytest.mark.parametrize(
    ("plan", "most"),
    [
        ([{"sub_agents": [1000] * 5}], 3),
        ([{"requests": [3333] * 5}], 4),
        ([{"requests": [1000] * 2}, {"requests": [1000] * 5}], 3),
        ([{"requests": [1000] * 3}, {"requests": [1000] * 5}], 3),
    ],
    ids=["side by side", "without usage", "started again", "used up by its answer"],
)
def test_max_cost_usd_counts_every_request_of_a_run(company, plan, most):
    """A program that has written nothing where it was addressed is started a second time."""

    async def main():
        async with company(*plan, more={"max_cost_usd": 0.03}) as acme:
            await acme.comment(7, "it crashes")
            await acme.ended(1)
        return len(acme.vendor.seen)

    assert asyncio.run(main()) == most


@pytest.mark.certifies(368)
@pytest.mark.parametrize(
    "more",
    [
        {"fallbacks": [{"model": "dear"}]},
        {"plugins": [{"id": "web"}]},
        {"web_search_options": {}},
        {"search_parameters": {"mode": "on"}},
        {"speed": "fast"},
        {"service_tier": "priority"},
        {"api_base": ELSEWHERE},
        {"container": "a"},
        {"not_invented_yet": False},
    ],
)
def test_a_closed_sandbox_passes_only_known_fields_and_those_that_the_seat_adds(more):
    for api, body in ASKED.values():
        assert unknown_field(api, body | {"service_tier": "auto"}, ()) is None
        assert unknown_field(api, body | more, ()) == json.dumps(*more)
        assert unknown_field(api, body | more, more) is None


def test_a_fallback_is_a_model_of_the_request_too():
    request = {"fallbacks": [{"model": "a"}], "models": ["b"], "tools": [{"model": "c"}, {}]}
    assert other_models_in(request) == ["a", "b", "c"]


def test_an_alias_that_lets_the_program_choose_limits_no_models():
    limiting = ["sonnet[1m]", "claude-opus-5-6", "flash"]
    choosing = ["", "opusplan", "auto", "default", "best[1m]", "auto-gemini-3"]
    specs = (ProgramSpec(name="claude", model=model) for model in limiting + choosing)
    assert [spec.model for spec in specs if spec.has_one_model] == limiting
