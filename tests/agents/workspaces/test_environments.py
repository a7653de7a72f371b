"""What the node's children inherit, and which secrets leave an answer."""

import asyncio
import json
import subprocess

import pytest

from crewlet import Node
from crewlet.agents.processes.environment import child_environment
from crewlet.agents.secrets import secrets_of
from crewlet.agents.workspaces.credentials import credentials
from crewlet.agents.workspaces.git import git
from crewlet.broker.memory import MemoryBroker
from crewlet.common import redaction
from crewlet.company import parse_company
from crewlet.features.approvals.notify import Notifier

KEY = "key-0123456789"


@pytest.fixture(autouse=True)
def no_secrets_of_other_tests(monkeypatch) -> None:
    monkeypatch.setattr(redaction, "_registered", set())


def answer_of(folder, handler=None, turn=None, other=None, **keys) -> str:
    roles = [{"name": "Dev", **({"handler": handler} if handler else {})}]
    roles += [{"name": "Other", "handler": other}] if other else []
    company = parse_company(json.dumps({"name": "A", "roles": roles, **keys}))

    async def main() -> str:
        answers, broker = asyncio.Queue(), MemoryBroker().client("n1")
        node = Node(company, turn=turn, broker=broker, folder=folder, admin=False, web=False)
        node.on_answer(lambda _, answer: answers.put_nowait(answer))
        async with node, asyncio.timeout(30):
            await node.send("dev", "go")
            return await answers.get()

    return asyncio.run(main())


def model(provider: str) -> dict:
    return {"models": {"m": {"provider": provider, "model": "x"}}}


@pytest.mark.real
@pytest.mark.parametrize(
    ("variable", "keys"),
    [
        ("ANTHROPIC_API_KEY", {"other": {"program": "claude"}}),
        ("OPENAI_API_KEY", {"other": {"program": "codex"}}),
        ("MISTRAL_API_KEY", model("mistral")),
        ("AWS_SECRET_ACCESS_KEY", model("bedrock")),
        ("HF_TOKEN", model("huggingface")),
    ],
)
@pytest.mark.certifies(361)
@pytest.mark.sampled(every=4)
def test_a_key_that_is_used_by_default_reaches_no_command(tmp_path, monkeypatch, variable, keys):
    for name, value in {variable: KEY, "COPY": f"Bearer {KEY}", "OWN_TOKEN": "its-own-1"}.items():
        monkeypatch.setenv(name, value)
    script = f'echo "${{#{variable}}} ${{#COPY}} ${{#OWN_TOKEN}}"'.replace("${", "$${")
    assert answer_of(tmp_path, {"command": ["sh", "-c", script]}, **keys) == "0 0 9"


@pytest.mark.parametrize(
    "file",
    [
        "{name: A, handler: {program: claude}, roles: [{name: Dev}]}",
        "{name: A, roles: [{name: Dev, handler: {program: claude}}]}",
    ],
    ids=["company", "role"],
)
@pytest.mark.certifies(361)
def test_a_programs_default_key_is_withheld_wherever_the_file_names_the_program(file):
    variables = {"ANTHROPIC_API_KEY": KEY, "OWN_TOKEN": "its-own-1"}
    secrets = secrets_of(parse_company(file), variables)
    passed = child_environment("all", secrets=secrets, source=variables)
    assert variables.keys() & passed.keys() == {"OWN_TOKEN"}


@pytest.mark.real
@pytest.mark.parametrize("answer", [KEY, KEY.encode(), {"key": KEY}])
@pytest.mark.certifies(361)
def test_an_answer_is_stored_without_secrets_but_with_plain_words(tmp_path, monkeypatch, answer):
    monkeypatch.setenv("SOME_API_KEY", KEY)
    monkeypatch.setenv("POSTGRES_PASSWORD", "postgres")
    assert answer_of(tmp_path, turn=lambda turn: answer) in ("***", '{"key":"***"}')
    assert redaction.redacted_for_storage("restart postgresql") == "restart postgresql"


@pytest.mark.real
@pytest.mark.certifies(361)
def test_notify_and_git_get_none_of_the_nodes_secrets(tmp_path, monkeypatch) -> None:
    monkeypatch.setenv("CREWLET_STREAM_EXAMPLE_TOKEN", "x")
    monkeypatch.setenv("CREWLET_CLUSTER_SECRET", "cluster-0123456789")
    monkeypatch.setenv("COPY", "cluster-0123456789")
    monkeypatch.setenv("PLAIN", "text")
    text = "{name: A, roles: [name: Dev], notify: {command: [sh, -c, 'env > seen']}}"
    company = parse_company(text)
    assert asyncio.run(Notifier(lambda: company, tmp_path, None)._run_command(company, {})) == ""
    subprocess.run(["git", "init", "-q", "--bare", tmp_path / "r"], check=True)
    of_git = asyncio.run(git(tmp_path / "r", "-c", "alias.env=!env", "env"))
    for seen in ((tmp_path / "seen").read_text(), of_git):
        assert "PLAIN=text" in seen and "EXAMPLE_TOKEN" not in seen and "cluster-" not in seen


def test_a_short_secret_takes_only_its_own_variables() -> None:
    source = {"PATH": "/abc/bin", "A": "abc", "URL": "nats://u:abc@host", "B": "abcde"}
    assert set(child_environment("all", secrets=["abc"], source=source)) == {"PATH", "B"}


def test_the_basic_variables_reach_the_network_and_nothing_else() -> None:
    basic = ("NODE_EXTRA_CA_CERTS", "https_proxy", "NO_PROXY", "REQUESTS_CA_BUNDLE", "HOME")
    basic += ("SSL_CERT_FILE", "CURL_CA_BUNDLE", "GIT_SSL_CAINFO")
    basic += ("UV_NATIVE_TLS", "UV_SYSTEM_CERTS", "UV_TLS_CA_STORE")
    source = dict.fromkeys((*basic, "DATABASE_URL", "GH_TOKEN"), "x")
    assert set(child_environment("basic", named=["GH_TOKEN"], source=source)) == {
        *basic,
        "GH_TOKEN",
    }


@pytest.mark.real
def test_the_git_header_is_for_one_host_and_is_a_known_secret() -> None:
    env = {**child_environment("basic"), **credentials("https://git.example/a/it's", KEY)}

    def header(url: str) -> str:
        command = ["git", "config", "--get-urlmatch", "http.extraHeader", url]
        return subprocess.run(command, env=env, capture_output=True, text=True).stdout.strip()

    assert redaction.redacted(header("https://git.example/b")) == "Authorization: Basic ***"
    assert header("https://git.example.org/a") == header("http://git.example/a") == ""
