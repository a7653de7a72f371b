"""A shop whose developer is an `agent`, a program or a Python handler, and works alike as each.

In each turn, Dev waits while the crew is `gated`, pushes a new commit, and calls it finished. The
other seats are Python handlers that pass work on: the text "do part:mid ask:dev" has its reader
file a part for Mid, who then asks Dev.
"""

import asyncio
import contextlib
import json
import re
import sys
import threading

import pytest

from crewlet import Suspend
from crewlet.cli.app import app
from crewlet.cli.common.runner import run_in
from crewlet.features.landing.checks.background import lander
from crewlet.features.landing.checks.storage.landings import LandingStore
from tests.agents.programs.company import STAND_IN
from tests.agents.workspaces.conftest import sh
from tests.doubles import Answer
from tests.features.landing.checks import shop as shops
from tests.features.landing.checks.embedded import embedded

KINDS = ("agent", "program", "python")
MANAGERS = ("lead", "mid", "ops")
WORK = (
    "touch {folder}/began; while [ -e {folder}/gate ]; do sleep 0.05; done; {extra}"
    "date +%s%N > {name}; git add .; "
    "git -c user.name=Dev -c user.email=dev@example.org commit -qm Work; git push -q origin HEAD"
)

_crews = []


async def dev(turn):
    crew = _crews[-1]
    crew.read += [one.body for one in turn.events]
    await asyncio.to_thread(sh, turn.workspace, crew.script)
    crew.read += [note.text for note in turn.notes()]
    if turn.work_item is not None and turn.conversation.conversation_identity:
        await turn.call_tool("work_update", {"key": turn.work_item.id, "state": "done"})
    return "Done."


async def manager(turn):
    crew = _crews[-1]
    event = turn.events[0]
    is_task = event.type in ("task_assigned", "a2a_request") or event.event_type == "item.created"
    if not (found := re.search(r"\bdo (\w+):(\w+)(.*)", event.body) if is_task else None):
        return None
    how, seat, rest = found.groups()
    text = f"do{rest}" if rest else "Add a file"
    if how == "ask":
        await turn.ask(seat, text)
    else:
        parent = {"parent": turn.work_item.id} if how == "part" else {}
        await turn.call_tool(
            "work_create", {"title": "Work", "body": text, "assignee": seat, **parent}
        )
    crew.turns[turn.seat.handle] = turn
    while crew.lingers.is_set():
        turn.checkpoint()
        await asyncio.sleep(0.05)
    return Suspend(f"wait-{turn.turn_id}", holds_seat=False) if crew.suspends else None


class Crew:
    """`read` has what Dev was given. `turns` has each manager's last turn that passed work on."""

    def __init__(self, kind):
        self.kind = kind
        self.read, self.turns = [], {}
        self.lingers = threading.Event()
        self.suspends = False

    def plan(self, key="", name="a.txt", extra=""):
        """Dev claims the item `key`, or without one its branch."""
        self.name = name
        self.script = WORK.format(folder=self.shop.folder, name=name, extra=extra)
        self.claim = (
            ("work_update", {"key": key, "state": "done"}) if key else shops.FINISH.calls[0]
        )
        (self.shop.folder / "began").unlink(missing_ok=True)
        steps = [{"shell": self.script, "calls": [self.claim]}] * 9
        (self.files / "plan.json").write_text(json.dumps(steps))

    def answer(self, asked):
        self.read.append("\n".join([asked.system, *(one["text"] for one in asked.messages)]))
        has_worked = asked.messages[-1]["role"] == "tool"
        return "Done." if has_worked else Answer(calls=[*shops.run(self.script).calls, self.claim])

    def has_read(self, text):
        runs = self.files / "runs.jsonl"
        return any(text in one for one in (*self.read, runs.read_text() if runs.exists() else ""))

    @contextlib.contextmanager
    def gated(self):
        (self.shop.folder / "gate").touch()
        try:
            yield
        finally:
            (self.shop.folder / "gate").unlink()

    def begun(self):
        self.shop.wait((self.shop.folder / "began").exists)

    def file(self, seat, body="", **fields):
        return self.shop.write("work.new", title="Work", body=body, assignee=seat, **fields)["key"]

    def run(self, *words, code=0):
        """Return what a command prints. A child of the node would be refused while a turn runs."""
        self.capfd.readouterr()
        ended = run_in(app, (*words, "--data", str(self.shop.data)))
        printed = "".join(self.capfd.readouterr())
        assert ended == code, printed
        return printed

    def was_asked(self):
        return any(
            row.requests for row in self.shop.on_node(LandingStore(self.shop.host.store).scan())
        )

    def requests(self):
        rows = [one for one in self.shop.call("todo") if one["kind"] == "approval"]
        asked = [one | json.loads(one["arguments"]) for one in rows]
        return [one for one in asked if any(self.name in line for line in one["files"])]

    def is_merged(self):
        return self.shop.has("dev", self.name)

    def outcome(self):
        """Return what the request says, or '' after the merge."""
        found = self.shop.wait(lambda: self.is_merged() or self.requests())
        return "" if found is True else "\n".join([found[0]["check"], *found[0].get("words", ())])

    def rests(self):
        """Wait until Dev has no mail."""
        self.shop.wait(lambda: not self.shop.call("inbox.peek", handle="dev"))


@contextlib.contextmanager
def crewed(kind, tmp_path, merge="auto", capfd=None, **top):
    crew = Crew(kind)
    crew.files, crew.capfd = tmp_path, capfd
    program = tmp_path / "claude"
    program.write_text(f'#!/bin/sh\nexec {sys.executable} -S {STAND_IN} "$@"\n')
    program.chmod(0o755)
    handlers = {
        "agent": {"agent": {"models": ["m"]}},
        "program": {"program": "claude", "executable": str(program), "pass_env": ["STAND_IN"]}
        | {"key": "${DEV_KEY}"},
        "python": {"python": f"{__name__}:dev"},
    }
    workspace = {"repo": "dev", "check": "sh check.sh", "merge": merge, "push": ["refs/*"]}
    workspace["sandbox"] = "off"
    roles = [{"name": name, "kind": "human"} for name in ("Ada", "Bob")]
    roles += [{"name": one, "handler": {"python": f"{__name__}:manager"}} for one in MANAGERS]
    roles.append(
        {"name": "Dev", "memory": False, "handler": handlers[kind], "workspace": workspace}
    )
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("STAND_IN", str(tmp_path))
        patch.setenv("DEV_KEY", "sk-dev-1234567890")
        patch.setattr(shops.Shop, "_answer", lambda shop, asked: crew.answer(asked))
        patch.setattr(shops, "POLL_S", 0.1)
        waits = {"ROUND_EVERY_S": 0.2, "WAIT_AFTER_HOLD_S": 0.2, "FULL_ROUND_EVERY_S": 1.0}
        for name, seconds in waits.items():
            patch.setattr(lander, name, seconds)
        _crews.append(crew)
        with embedded({"dev": workspace}, roles=roles, approvers=["ada"], **top) as crew.shop:
            crew.plan("ENG-1")
            try:
                yield crew
            finally:
                crew.lingers.clear()
