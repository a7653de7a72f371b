"""What Ollama needs beyond chat completions. tests/real/test_ollama.py runs the real server."""

import httpx2
import pytest

from actors.system import run_virtual
from tests.agents.models.rig import HELLO, asking, chain_of
from tests.doubles import Vendor

THINKS = {"role": "assistant", "content": "Hi", "reasoning": "A greeting."}


def asked_twice(entry, *, owner="library", name="qwen3:latest", message=THINKS, **answer):
    """Return the requests and the context size. The first request loads the model."""
    vendor = Vendor(httpx2.Response(200, json={"choices": [{"message": message}], **answer}))
    vendor.listing = {"data": [{"id": name, "owned_by": owner}]}

    def respond(request):
        if request.url.path != "/api/ps":
            return vendor.respond(request)
        loaded = [
            {"name": "other:1b", "context_length": 99},
            {"name": name, "context_length": 4096},
        ]
        return httpx2.Response(200, json={"models": loaded if vendor.seen else []})

    async def main():
        keys = f"{entry}, base_url: 'http://gpu.test/v1', max_completion_tokens: 50"
        chain = chain_of(httpx2.MockTransport(respond), keys)
        async with asking(chain) as (ask, _):
            reply = await ask()
            await ask([*HELLO, reply.message, HELLO[1]])
        return [one.body for one in vendor.seen], chain.context_tokens

    return run_virtual(main)


@pytest.mark.parametrize(
    ("entry", "server"),
    [
        ("openai: qwen3", {}),
        ("openai: 'Qwen3:8B'", {"name": "qwen3:8b"}),
        ("openai: qwen3", {"owner": "ada", "system_fingerprint": "fp_ollama"}),
        ("openai: qwen3, context_tokens: 32000", {"system_fingerprint": "fp_ollama"}),
    ],
)
def test_ollama_states_its_context_and_gets_the_limit_and_its_reasoning(entry, server):
    (_, second), context = asked_twice(entry, **server)
    assert (context, second["max_tokens"], second["messages"][2]) == (4096, 50, THINKS)


def test_another_server_gets_the_limit_and_its_reasoning_under_one_name():
    both = THINKS | {"reasoning_content": "A greeting."}
    (_, second), context = asked_twice("openai: qwen3", owner="vllm", message=both)
    assert context > 4096
    assert "max_tokens" not in second
    assert "reasoning" not in second["messages"][2]
