"""Ollama with SmolLM2-135M: the context size that it chooses, and the limit of an answer."""

import os
import socket
import subprocess
import sys
import time

import pytest

from tests.real.parts import need, program
from tests.real.test_llama_cpp import play

pytestmark = pytest.mark.real

CONTEXT_TOKENS = 3072
STORY = [{"role": "user", "content": "Tell me a long story."}]


@pytest.fixture(scope="module")
def url(tmp_path_factory):
    home = tmp_path_factory.mktemp("ollama")
    with socket.create_server(("127.0.0.1", 0)) as free:
        host = f"127.0.0.1:{free.getsockname()[1]}"
    env = {"HOME": str(home), "PATH": os.defpath, "OLLAMA_HOST": host, "OLLAMA_NO_CLOUD": "1"}
    env["OLLAMA_CONTEXT_LENGTH"] = str(CONTEXT_TOKENS)
    (home / "Modelfile").write_text(f"FROM {need('smollm')}/model.gguf\nPARAMETER num_thread 1\n")
    ollama = program("ollama")
    with subprocess.Popen([ollama, "serve"], env=env) as server:
        try:
            while subprocess.run([ollama, "list"], env=env).returncode:
                assert server.poll() is None
                time.sleep(0.5)
            subprocess.run([ollama, "create", "smol"], env=env, cwd=home, check=True)
            yield f"http://{host}/v1"
        finally:
            server.terminate()


def test_the_answer_is_limited_and_the_context_is_known_once_the_model_is_loaded(url):
    async def test(ask, chain, phase):
        reply = await ask(STORY, ())
        assert (reply.finish_reason, reply.usage.output_tokens) == ("length", 5)
        assert chain.context_tokens == CONTEXT_TOKENS

    play(f"openai: smol, base_url: '{url}', temperature: 0, max_completion_tokens: 5", test)


def test_doctor_warns_of_the_small_context(url, tmp_path):
    (tmp_path / "company.yaml").write_text(
        f"name: A\nmodels: {{m: {{openai: smol, base_url: '{url}'}}}}\n"
        "handler: {agent: {models: [m]}}\nroles: [name: Dev]"
    )
    doctor = [sys.executable, "-m", "crewlet", "doctor", tmp_path / "company.yaml"]
    output = subprocess.run(doctor, capture_output=True, text=True).stdout
    assert "its context has only 3,072 tokens" in output
    assert "OLLAMA_CONTEXT_LENGTH" in output
