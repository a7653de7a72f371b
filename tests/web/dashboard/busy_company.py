"""A company whose record has failures, an open ask, a question, a loop and a stranger's text."""

import contextlib
import os
from unittest import mock

from crewlet import Abandon, Suspend
from crewlet.demo.webhooks import post
from tests.end_to_end.harness import SECRET, comment, issue, until
from tests.web.dashboard import site
from tests.web.dashboard.browser import HOSTILE

COMPANY = """
name: Busy Works
handler: {python: tests.web.dashboard.busy_company:work}
integrations: {github: {secret: "${BUSY_SECRET}"}}
budget: {day: 900000 tokens}
loop_guard: 1
routes: [{event: github/issues.opened, to: dev}]
units:
  - name: Studio
    lead: boss
    roles:
      - {name: Boss, handle: boss, kind: human, contact: {github_login: octo-boss}}
      - {name: Developer, handle: dev, contact: {github_login: octo-dev}}
      - {name: Reviewer, handle: qa, contact: {github_login: octo-qa}}
      - {name: Operations, handle: ops, contact: {github_login: octo-ops}}
      - {name: Builder, handle: builder}
"""

FORMULA = '=1+1;=2+2,"@SUM(A1)"'
LOOP = "github:octo/site#3"
TASKS = 40
ROUNDS = 300


async def work(turn):
    async with turn.phase(HOSTILE[:60]) as phase:
        for _ in range(ROUNDS if "many rounds" in turn.text else 1):
            phase.add_round(HOSTILE[:190], input_tokens=100, output_tokens=10, ms=2)
            phase.add_tool_call(HOSTILE[:190], ms=1, failed="give up" in turn.text)
    if "give up" in turn.text:
        return Abandon(HOSTILE)
    if "ask ops" in turn.text:
        return await turn.ask("ops", HOSTILE)
    return Suspend("build-1") if "start a build" in turn.text else HOSTILE


def deliver(running, event, payload):
    url = running.call("status")[0]["url"]
    post(f"{url}/webhooks/github", event, payload, SECRET.encode())


def send(running, handle, text):
    return running.call("send", handle=handle, text=text)


def asking(running):
    return [row for row in running.call("run.ls") if row["state"] == "asking"]


def _fill(running):
    running.call("seat.pause", handle="ops")
    for number, url in ((1, "javascript:window.planted=1"), (2, "https://example.test/2")):
        payload = issue(number)
        payload["issue"].update(title=HOSTILE, body=HOSTILE, html_url=url)
        deliver(running, "issues", payload)
    for text in ("give up", "ask ops", "many rounds", FORMULA):
        send(running, "dev", text)
    for number in range(TASKS):
        send(running, "qa", f"task {number}")
    send(running, "builder", "start a build")
    until(lambda: running.call("run.ls"), 60)
    running.call("run.ask", handle="builder", run_id="build-1", text=HOSTILE)
    # Comments that wait together are one turn, which the loop guard counts as one wake.
    deliver(running, "issue_comment", comment(3, "@octo-qa look", sender="octo-dev"))
    until(lambda: running.call("history.turns", conversation=LOOP)[0]["rows"], 120)
    for text in ("@octo-qa look again", "@octo-qa and once more"):
        deliver(running, "issue_comment", comment(3, text, sender="octo-dev"))
    until(lambda: len(asking(running)) == 2, 60)
    [loop] = [row["run_id"] for row in asking(running) if row["handle"] == "qa"]
    until(lambda: running.call("run.show", handle="qa", run_id=loop)[0]["held_messages"] == 2, 60)

    def idle():
        agents = [row for row in running.call("seats") if row["handle"] in ("dev", "qa")]
        return not any(row["waiting"] or row["in_flight"] for row in agents)

    until(idle, 120)


@contextlib.contextmanager
def running():
    with mock.patch.dict(os.environ, BUSY_SECRET=SECRET), site.running(COMPANY) as started:
        _fill(started)
        yield started
