"""What memory costs in the company of `init`: `python -m tests.agents.conversation.costs [ROW...]`.

It counts the bytes of requests and of log rows, so the machine's load does not matter. To measure
a release, run its own copy of this file, in a checkout of it.
"""

import contextlib
import io
import json
import logging
import os
import sys
import tempfile
from dataclasses import dataclass, field
from datetime import timedelta
from functools import partial
from itertools import cycle
from pathlib import Path
from unittest.mock import patch

import structlog
import yaml

from actors.system import run_virtual
from crewlet.agents.calls.session import AgentSession
from crewlet.agents.conversation.compaction import SUMMARISE
from crewlet.agents.conversation.log_store import encoded
from crewlet.agents.conversation.transcripts.transcript import Transcript
from crewlet.events import Trace
from crewlet.testing import ScriptedModel, Step, company
from tests.defaults.acme import KEY, Acme, init
from tests.doubles import Vendor
from tests.features.landing.checks.shop import mend, run, work

LIFETIMES = (5, 30)
"""The minutes for which Anthropic and OpenAI keep a cached start after its last use."""

WRITE, READ = 1.25, 0.1
"""What Anthropic charges for the bytes of a marked request, as factors of the price of input."""


@dataclass
class Cost:
    """Bytes. `new` are those after the start that a request shares with the one before it.

    `uncached` has, by a cache's lifetime in minutes, the bytes that it does not serve."""

    largest: int = 0
    all: int = 0
    new: int = 0
    stored: int = 0
    summaries: int = 0
    uncached: dict[int, int] = field(default_factory=lambda: dict.fromkeys(LIFETIMES, 0))
    before = ""
    minute = 0

    @property
    def with_marks(self):
        """Anthropic's bill for the input, as a share of the bill without cache marks."""
        written = self.uncached[LIFETIMES[0]]
        return (WRITE * written + READ * (self.all - written)) / self.all

    def add(self, body, minute=0):
        text = json.dumps([body.get("tools"), body.get("system"), body["messages"]])
        self.largest = max(self.largest, len(text))
        self.all += len(text)
        new = len(text) - len(os.path.commonprefix([text, self.before]))  # noqa: RUF071
        self.new += new
        for lifetime in LIFETIMES:
            self.uncached[lifetime] += new if minute - self.minute < lifetime else len(text)
        self.minute = minute
        self.summaries += SUMMARISE in text
        self.before = text


def words(number, size):
    return f"Text {number}: {'some words ' * size}"[:size]


def item(folder, cost):
    """Four turns: the work with five reads, two refused merges, and a question."""
    with Vendor(thoughts=0).serving() as vendor, Acme(folder, vendor) as acme:
        reads = [run(f"seq {n}000 {n + 1}400") for n in range(1, 6)]
        steps = [*reads, *work("touch a"), *mend("touch b"), *mend("touch c"), words(0, 400)]
        key = acme.file("dev", *steps, body=words(0, 1500))
        for turns in (1, 2):
            acme.after(key, turns)
            acme.say(key, f"no, {words(turns, 300)}")
        acme.after(key, 3)
        acme.landing(key, "waiting")
        acme.write("work.comment", key=key, text="Why that name?")
        acme.after(key, 4)
    for asked in vendor.seen:
        cost.add(json.loads(json.dumps(asked.body), object_hook=without_cache_marks))


def without_cache_marks(value):
    return {key: one for key, one in value.items() if key != "cache_control"}


async def message(co, number):
    await co.request("lead", words(number, 300), conversation="c")


async def alert(co, number):
    """A comment of a stranger, as a monitor's bot writes them."""
    user = {"login": "monitor"}
    payload = {"action": "created", "sender": user, "repository": {"full_name": "acme/app"}}
    payload["issue"] = {"number": 7, "title": "Alerts", "user": user}
    payload["comment"] = {"id": number + 1, "body": words(number, 200), "user": user}
    headers = {"x-github-event": "issue_comment", "x-github-delivery": f"d{number}"}
    headers["content-type"] = "application/json"
    assert await co.node.edge.hear("github", headers, json.dumps(payload).encode(), Trace.root())
    await co.idle()


def talk(folder, cost, turns, minutes, say=message, answer=700, context=200_000, looks=0):
    """Only the log's clock skips the minutes between two turns."""

    class Counting(ScriptedModel):
        minute = 0

        async def _respond(self, request):
            if request.method == "POST":
                cost.add(json.loads(request.content), self.minute)
            return await super()._respond(request)

    async def main():
        steps = cycle([Step("work_list")] * looks + [None])
        model = Counting(lambda _: next(steps) or words(len(co.turns), answer))
        async with company(file, model=model) as co:

            def now(session):
                return co.node.clock.now() + timedelta(minutes=minutes * len(co.turns))

            with patch.object(AgentSession, "_now", now):
                for number in range(turns):
                    model.minute = minutes * number
                    await say(co, number)

    file = init(folder)
    keys = yaml.safe_load(file.read_text())
    for model in keys["models"].values():
        model |= {"context_tokens": context, "price": {"input": 0.01, "output": 0.01}}
    file.write_text(json.dumps(keys | {"routes": [{"event": "github/*", "to": "lead"}]}))
    run_virtual(main)


ROWS = {
    "item": item,
    "chat-50": partial(talk, turns=50, minutes=1),
    "chat-50-slow": partial(talk, turns=50, minutes=10),
    "chat-50-slow-look": partial(talk, turns=50, minutes=10, looks=1),
    "chat-50-hours": partial(talk, turns=50, minutes=120),
    "chat-50-8k": partial(talk, turns=50, minutes=1, context=8000),
    "chat-50-hours-8k": partial(talk, turns=50, minutes=120, context=8000),
    "alerts-200": partial(talk, turns=200, minutes=5, say=alert, answer=40),
    "hourly-200": partial(talk, turns=200, minutes=61, answer=40),
    "chat-100": partial(talk, turns=100, minutes=1),
    "chat-500": partial(talk, turns=500, minutes=1),
}


def measure(row, folder):
    async def append(transcript, *rows):
        cost.stored += sum(len(encoded(one)) for one in rows)
        await store(transcript, *rows)

    cost, store = Cost(), Transcript.append
    with patch.object(Transcript, "append", append):
        ROWS[row](folder, cost)
    return cost


def main():
    structlog.configure(wrapper_class=structlog.make_filtering_bound_logger(logging.ERROR))
    for row in sys.argv[1:] or ROWS:
        with tempfile.TemporaryDirectory(prefix="cr-", dir="/var/tmp") as root:
            home, folder = Path(root, "home"), Path(root, "acme")
            home.mkdir()
            folder.mkdir()
            os.environ.update(HOME=str(home), ANTHROPIC_API_KEY=KEY)
            with contextlib.redirect_stdout(io.TextIOWrapper(io.BytesIO())):
                cost = measure(row, folder)
        print(row, cost, f"with marks {cost.with_marks:.0%}", flush=True)


if __name__ == "__main__":
    main()
