"""Each kind of caller on real nodes, where `lead` asks `dev` and `dev` asks `qa`."""

import asyncio
import re
import subprocess
import sys
from contextlib import ExitStack

import httpx2
import pytest

from crewlet import AsyncClient, Client, Node
from crewlet.company import parse_company
from tests.doubles import Answer, Vendor
from tests.end_to_end.commands import nats_server
from tests.end_to_end.harness import until
from tests.features.landing.checks import shop
from tests.released.any_node import released_client
from tests.released.checkout import checkout
from tests.web.dashboard import site

pytestmark = pytest.mark.real

WITH_RECEIPTS = "5837f805"
FINAL = "lead hears that dev hears that qa says 42"
COMPANY = """
name: Acme
models: {m: {openai: m, base_url: "URL/v1", context_tokens: 99000}}
handler: {agent: {models: [m]}}
roles:
  - {name: lead, memory: false}
  - {name: dev, handler: {openai: {model: m, base_url: "URL/v1"}}}
  - {name: qa, handler: {command: [echo, qa says 42]}}
"""


def pass_on(asked):
    seat = "lead" if "(handle lead)" in str(asked) else "dev"
    if heard := re.search(r"(dev hears that )?qa says 42", asked.messages[-1]["text"]):
        return f"{seat} hears that {heard[0]}"
    return shop.call("a2a_ask", handle="dev" if seat == "lead" else "qa", brief="Price?")


@pytest.fixture
def company():
    vendor = Vendor(pass_on, thoughts=0)
    with vendor.serving():
        yield COMPANY.replace("URL", vendor.url)


def kill(node):
    node.process.kill()
    node.process.wait()


def test_an_embedded_node(company, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)

    async def main():
        async with Node(parse_company(company), web=False) as node:
            return [await node.request("lead", "Price?", id=id) for id in (None, "p", "p")]

    assert asyncio.run(main()) == [FINAL] * 3


@pytest.mark.long
@pytest.mark.certifies(1700)
def test_each_caller_on_another_node_and_after_a_kill(company, tmp_path):
    with ExitStack() as stack:
        server = stack.enter_context(nats_server(tmp_path / "server"))
        shared = f"stream: {{type: nats, url: '{server}'}}\n"
        far, near = (
            stack.enter_context(site.running(company, f"{shared}node: {{{keys}}}"))
            for keys in ("id: far", "id: near, roles: [data, ingress]")
        )
        url = re.match(r"http://[^/]+", near.link())[0]
        token = near.text("token", "create", "web", "--role", "operator").strip()

        def get(task, timeout_s):
            headers = {"authorization": f"Bearer {token}"}
            address = f"{url}/answers/{task['event_id']}?timeout_s={timeout_s}"
            return httpx2.get(address, headers=headers, timeout=60).json()["rows"][-1]

        assert Client(far.data).request("lead", "Price?") == FINAL
        assert asyncio.run(AsyncClient(url, token=token).request("lead", "Price?")) == FINAL
        assert near.text("send", "lead", "Price?", "--wait") == f"{FINAL}\n"
        assert near.text("chat", "lead", typed="Price?\nAnd now?\n") == f"{FINAL}\n" * 2

        far.call("seat.pause", handle="qa")
        (unnamed,) = far.call("send", handle="lead", text="Price?")
        (named,) = far.call("send", handle="lead", text="Price?", id="p")
        until(lambda: get(unnamed, 1).get("awaits") == get(named, 1).get("awaits") == ["dev"])
        with pytest.raises(TimeoutError, match="it has asked dev"):
            Client(url, token=token).request("lead", "Price?", id="p", timeout_s=2)
        words = ["send", "lead", "Price?", "--id", "p", "--timeout", "1", "--data", near.data]
        sent = subprocess.run([sys.executable, "-m", "crewlet", *words], capture_output=True)
        assert sent.returncode == 4 and b"within 1 s; it waits for dev" in sent.stderr

        kill(far)
        far.start()
        far.call("seat.resume", handle="qa")
        assert Client(far.data).request("lead", "Price?", id="p") == FINAL
        assert until(lambda: get(unnamed, 5)["answer"]) == FINAL
        kill(far)
        assert near.text("send", "lead", "Price?", "--id", "p", "--wait") == f"{FINAL}\n"


@pytest.mark.long
@pytest.mark.certifies(1704)
def test_a_check_that_failed_before_the_question_still_fails_the_command():
    with shop.running({"dev": {"check": "sh check.sh"}, "lead": {"repo": "none"}}) as running:
        question = shop.call("a2a_ask", handle="lead", brief=running.task("No idea."))
        task = running.task()
        steps = shop.finished("echo BUG > a.txt")[:2]

        def plan(asked):
            if "No idea." in str(asked.messages):
                return "Lead has no advice."
            return steps.pop(0) if steps else Answer(calls=[*shop.FINISH.calls, *question.calls])

        running.plans[task] = plan
        sent = running.command("send", "dev", task, "--wait")
    assert (sent.returncode, sent.stdout) == (1, b""), sent.stderr
    assert b"Lead has no advice." in sent.stderr and b"Check failed" in sent.stderr


@pytest.mark.long
@pytest.mark.certifies(1706)
def test_the_open_questions_of_an_earlier_release_go_on(tmp_path):
    old = checkout(tmp_path / "code", WITH_RECEIPTS)
    with shop.running({seat: {"repo": "none"} for seat in ("lead", "dev", "qa")}, code=old) as node:

        def asks(handle, brief, answer):
            return node.task(shop.call("a2a_ask", handle=handle, brief=brief), answer)

        node.call("seat.pause", handle="dev")
        first = asks("dev", asks("qa", node.task("42"), "QA says 42."), "First.")
        receipt = released_client(node.data).request("lead", first, id="first")
        assert receipt.startswith("asked dev")
        waiting = asks("qa", node.task("42"), "Second.")
        released_client(node.data).send("dev", waiting, id="second")
        node.use(None)
        node.restart()
        node.call("seat.resume", handle="dev")
        assert node.text("send", "dev", waiting, "--id", "second", "--wait") == "Second.\n"
        third = asks("qa", node.task("42"), "Third.")
        assert node.text("send", "dev", third, "--wait") == "Third.\n"
        node.wait(lambda: "QA says 42." in node.requests[first][-1])
        assert Client(node.data).request("lead", first, id="first") == receipt
        node.restart()
        assert Client(node.data).request("dev", waiting, id="second") == "Second."
