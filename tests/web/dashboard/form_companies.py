"""The companies that have the forms of `forms.FORMS`."""

import asyncio
import contextlib
import sys
import tempfile
from pathlib import Path

from crewlet import Misconfigured, Suspend
from tests.end_to_end.commands import nats_server
from tests.end_to_end.harness import until
from tests.features.landing.checks import shop
from tests.web.dashboard import site
from tests.web.dashboard.work_company import handle

STUDIO = """
name: Form Works
iam: true
first_admin: boss
artifacts: true
project: ENG
space: eng
memory: true
loop_guard: 1
retry: {attempts: 1}
budget: {day: 50 USD}
integrations: {github: {secret: "${FORM_KEY}"}}
handler: {python: "tests.web.dashboard.form_companies:work"}
units:
  - name: Studio
    lead: boss
    roles:
      - {name: Boss, handle: boss, kind: human}
      - {name: Kim, kind: human}
      - {name: Dev, schedules: [{name: digest, cron: "0 0 1 1 *", text: Write the digest}]}
      - {name: Builder}
      - {name: Mason}
      - {name: Spare}
      - {name: Idle}
      - {name: Listener}
      - {name: Learner}
      - {name: Locked}
"""

_FAILED = set()


async def work(turn):
    if turn.text.startswith("fail once ") and turn.text not in _FAILED:
        _FAILED.add(turn.text)
        raise LookupError("The order is missing.")
    if turn.text.startswith("build-"):
        return Suspend(turn.text)
    if turn.seat.handle == "locked":
        return Misconfigured("The key is refused.", secrets=("FORM_KEY",))
    if turn.text == "refund":
        await turn.step("find the order", lambda key: "a-secret-value")
    if turn.text == "wait":
        return await turn.wait("manager")
    if turn.text == "learn":
        await turn.call_tool("work_list")  # a turn that has read the words of others only proposes
        await turn.call_tool("remember", {"key": "tone", "text": "Proposed"})
    if turn.text.startswith("listen "):
        await _copy_notes(turn, turn.text.removeprefix("listen "))
    return await handle(turn) or "Done."


async def _copy_notes(turn, key):
    stopping = asyncio.ensure_future(turn.stopping())
    while not stopping.done():
        for note in turn.notes():
            await turn.work.comment(key, text=note.text)
        await asyncio.wait([stopping], timeout=0.2)


def studio():
    return site.running(STUDIO, env="FORM_KEY=the-first-key\n")


def code():
    """Its agent is a scripted model. Its merges and its refunds need a yes."""
    server = [sys.executable, "-S", str(Path(__file__).with_name("billing_server.py"))]
    billing = {"command": server, "write": ["refund"], "approve": ["refund"]}
    return shop.running({"dev": {"check": "true", "merge": "ask"}}, tools={"billing": billing})


@contextlib.contextmanager
def fleet():
    def node(name):
        text = f"node: {{id: {name}}}\nstream: {{type: nats, url: '{url}'}}\n"
        return site.running(site.QUIET, text + "lease: {ttl_s: 240}\n")

    with (
        tempfile.TemporaryDirectory() as folder,
        nats_server(Path(folder) / "server") as url,
        node("near") as near,
        node("far"),
    ):
        until(lambda: [row["seats"] for row in near.call("node.ls")] == [1, 1], 60)
        yield near
