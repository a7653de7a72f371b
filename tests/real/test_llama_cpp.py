"""llama.cpp with SmolLM2-135M: streams, usage, context sizes and schemas of a real server.

The model is too small to choose tools, so it gets examples of its one call, and a grammar.
"""

import asyncio
import json
import socket
import subprocess
import time
from contextlib import suppress
from pathlib import Path

import httpx2
import pytest

from tests.agents.models.rig import HELLO, answered, asking, chain_of, company_of, running
from tests.agents.models.test_vendors import IMAGE, ODD, RICH, tool
from tests.real.parts import need, program

pytestmark = pytest.mark.timeout(600)

CONTEXT_TOKENS = 2048
TOO_LONG = [{"role": "user", "content": "word " * CONTEXT_TOKENS}]


@pytest.fixture(scope="module")
def server(tmp_path_factory):
    """Yield the model's entry in `models`, and the server's log."""
    with socket.create_server(("127.0.0.1", 0)) as free:
        port = free.getsockname()[1]
    # The model's own template has no tools.
    template = Path(__file__).with_name("tools.jinja")
    command = [program("llama.cpp", "llama-server"), "-m", need("smollm") / "model.gguf"]
    command += ["--jinja", "--chat-template-file", template, "--host", "127.0.0.1"]
    command += f"--port {port} -t 1 -np 1 -b 64 -c {CONTEXT_TOKENS}".split()
    log = tmp_path_factory.mktemp("llama") / "log"
    with log.open("wb") as output, subprocess.Popen(command, stdout=output, stderr=output) as llama:
        try:
            while not is_up(port):
                assert llama.poll() is None, log.read_text()
                time.sleep(0.2)
            yield f"openai: smol, base_url: 'http://127.0.0.1:{port}/v1', temperature: 0", log
        finally:
            llama.kill()


def is_up(port):
    with suppress(httpx2.TransportError):
        return httpx2.get(f"http://127.0.0.1:{port}/health", trust_env=False).is_success
    return False


def play(entry, test):
    async def main():
        chain = chain_of(None, entry)
        async with asking(chain) as (ask, phase):
            await test(ask, chain, phase)

    asyncio.run(main())


def test_two_streamed_turns_are_counted_and_the_second_is_cached(server):
    one_word = """extra_body: '{"grammar": "root ::= \\"Yes.\\" | \\"No.\\""}'"""
    models = f"models: {{main: {{{server[0]}, tools: false, {one_word}}}}}\n"

    async def main():
        async with running(company_of(models + "handler: {agent: {models: [main]}}")) as rig:
            for _ in range(2):
                assert (await rig.turn())["answer"] in ("Yes.", "No.")
            return [one["rounds"] for one in await rig.events("agent_phase_completed")]

    (first,), (second,) = asyncio.run(main())
    assert first["input_tokens"] > 50 and 0 < first["output_tokens"] < 9 and not first["estimated"]
    assert second["cached_tokens"] > 50


def test_a_streamed_call_is_read_and_its_result_is_accepted(server):
    schema = {"type": "object", "properties": {"what": {"enum": ["sky"]}}, "required": ["what"]}
    tools = [tool("look", schema)]
    forced = """extra_body: '{"tool_choice": "required"}'"""

    call = {"type": "function", "function": {"name": "look", "arguments": '{"what": "sky"}'}}
    question, messages = {"role": "user", "content": "Look."}, HELLO[:1]
    for id in "abc":
        messages += [question, {"role": "assistant", "tool_calls": [call | {"id": id}]}]
        messages += [{"role": "tool", "tool_call_id": id, "content": "blue"}]
    messages += [question]

    async def test(ask, chain, phase):
        reply = await ask(messages, tools)
        assert [(call.name, json.loads(call.arguments)) for call in reply.calls][:1] == [
            ("look", {"what": "sky"})
        ]
        # The server has no image model, so the request is made again with a note.
        assert (await ask(answered(messages, reply, images=[IMAGE]), tools)).usage.cached_tokens
        assert [one.error_kind for one in phase.rounds] == ["", "rejected", ""]

    play(f"{server[0]}, max_completion_tokens: 40, {forced}", test)


@pytest.mark.certifies(3102)
@pytest.mark.parametrize("stream", ["true", "false"])
def test_its_healthy_endings_are_whole_and_its_cut_is_a_cut(server, stream):
    def ending(more):
        found = []

        async def test(ask, chain, phase):
            reply = await ask(HELLO, ())
            found.extend([reply.finish_reason, reply.text])

        play(f"{server[0]}, stream: {stream}, {more}", test)
        return found

    def grammar(**more):
        return f"extra_body: '{json.dumps({'grammar': 'root ::= [Y][e][s][.][N][o]', **more})}'"

    for api in ("chat", "responses"):
        assert ending(f"api: {api}, {grammar()}") == ["stop", "Yes.No"]
    assert ending(grammar(stop=["."])) == ["stop", "Yes"]
    assert ending(f"max_completion_tokens: 1, {grammar()}")[0] == "length"


def test_the_context_size_comes_from_the_list_and_from_an_overflow(server):
    async def listed(ask, chain, phase):
        assert chain.context_tokens == CONTEXT_TOKENS

    async def learnt(ask, chain, phase):
        assert chain.context_tokens == 9000
        assert (await ask(TOO_LONG)).kind == "too_long"
        assert chain.context_tokens == CONTEXT_TOKENS

    play(server[0], listed)
    play(f"{server[0]}, context_tokens: 9000", learnt)


def test_schemas_are_converted_and_one_that_cannot_be_is_a_wrong_setup(server):
    """The server converts schemas before it counts tokens, so an overflow costs no computing."""

    async def test(ask, chain, phase):
        tools = [tool(f"t{n}", schema) for n, schema in enumerate([RICH, *ODD])]
        assert (await ask(TOO_LONG, tools)).kind == "too_long"
        broken = {"type": "object", "properties": {"what": {"type": "thing"}}}
        error = await ask(HELLO, [tool("odd", broken)])
        assert (error.kind, error.cause) == ("setup", "tools"), error

    play(server[0], test)
    assert "failed to parse grammar" not in server[1].read_text()
