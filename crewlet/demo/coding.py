"""The demo's item with code: a real repository, and a model whose first fix fails the check."""

import asyncio
import os
import shutil
import subprocess
from contextlib import suppress
from pathlib import Path
from typing import Final

from crewlet.agents.models.scripted import ModelRequest, ScriptedModel, Step, serve_at
from crewlet.common.wording import CHECK_FAILED
from crewlet.demo import planned
from crewlet.errors import CrewletError
from crewlet.features.work.tracker.lookup import read_item
from crewlet.storage.statelog.envelope import OPERATOR, Author
from crewlet.storage.statelog.service import StateLogService

REPOSITORY: Final = "demo-app"
URL: Final = "http://demo.invalid/v1"
SEAT: Final = "coder"
KEY: Final = "APP-1"
TITLE: Final = "Make shipping free from 50 EUR"
INVITATION: Final = (
    f"{KEY} waits for you. Its first try failed the check, and {SEAT} has mended it.",
    f"Open the dashboard, click {KEY} for its diff and its verdict, and press Merge.",
    'Then take it out again, without a model: crewlet undo APP-1 "It costs too much"',
)

# ENG becomes the company's own project, so that it stays the default beside APP.
_TOP: Final = f"""
project: ENG
models:
  scripted:
    openai: scripted
    base_url: {URL}
    context_tokens: 200000
    price: {{input: 3, output: 15}}
"""
_UNIT: Final = """
  - name: Shop
    project: APP
    lead: boss
    roles:
      - name: Coder
        goal: Keep the prices right.
        handler: {agent: {models: [scripted]}}
        tools: {board: {env: {BOARD_USER: octo-coder}}}
        # The script only edits and pushes, so the demo also runs without bubblewrap.
        workspace:
          repo: "${CREWLET_DEMO_REPO}"
          check: sh test.sh
          protect: [test.sh]  # by default every shell script asks, and the shop is one
          merge: ask
          sandbox: off
"""
_FILES: Final = {
    "shipping.sh": "# Prints the cost of shipping for an order of $1 EUR.\ncost=5\necho $cost\n",
    "test.sh": 'cost=$(sh shipping.sh 20)\necho "an order of 20 EUR pays $cost, expected 5"\n'
    'test "$cost" = 5\n',
}
_WRONG: Final = 'cost=5\n[ "$1" -le 50 ] && cost=0'
_CLAIM: Final = Step("work_update", {"key": KEY, "state": "done"})
_FIRST: Final = (
    Step("workspace_edit", {"path": "shipping.sh", "old": "cost=5", "new": _WRONG}),
    Step("workspace_push", {"message": TITLE}),
    _CLAIM,
)
"""The model's calls on its first try, whose comparison is backwards."""

_SECOND: Final = (
    Step("workspace_edit", {"path": "shipping.sh", "old": "-le", "new": "-ge"}),
    Step("workspace_push", {"message": "Keep charging for small orders"}),
    _CLAIM,
)
"""Its calls after the failed check has sent the work back."""


def with_coder(company: str, data: Path) -> str:
    """Return the demo's file with the seat that works on code, if git is installed."""
    if shutil.which("git") is None:
        return company
    os.environ["CREWLET_DEMO_REPO"] = str((data / REPOSITORY).absolute())
    serve_at(URL, ScriptedModel(_next_step))
    company = company.replace("    project: ENG\n", "")
    return company.replace("\nroutes:\n", f"{_UNIT}{_TOP}\nroutes:\n")


async def file_item(logs: StateLogService, data: Path) -> None:
    """Make the repository and file its two items, unless an earlier run has."""
    from crewlet.features.work.tracker.writes.commands import CREATE, CreateItem

    with suppress(CrewletError, OSError, subprocess.SubprocessError):  # the other story goes on
        await asyncio.to_thread(_make_repository, data / REPOSITORY)
        boss = Author(name="boss", role=OPERATOR, seat="boss")
        for key, title, plan in ((KEY, TITLE, False), (planned.KEY, planned.TITLE, True)):
            if await read_item(logs, key) is None:
                item = CreateItem(title=title, project="APP", assignee=SEAT, plan=plan)
                await logs.write(CREATE, item, by=boss)


def _make_repository(path: Path) -> None:
    if path.exists():
        return
    new = path.with_suffix(".new")
    shutil.rmtree(new, ignore_errors=True)
    new.mkdir()
    for name, text in _FILES.items():
        (new / name).write_text(text, encoding="utf-8")
    git = ("git", "-c", "user.name=Head of Studio", "-c", "user.email=boss@octo.example")
    env = {"PATH": os.environ.get("PATH", os.defpath)}  # without the user's hooks and keys
    for words in (("init", "-b", "main"), ("add", "."), ("commit", "-m", "Charge for shipping")):
        subprocess.run([*git, *words], cwd=new, env=env, check=True, capture_output=True)
    new.rename(path)


def _next_step(asked: ModelRequest) -> str | Step:
    """Return the scripted model's next tool call, or its answer once all calls are made."""
    if step := planned.next_step(asked, SEAT):
        return step
    mended = "My first try had the comparison backwards. Shipping is now free from 50 EUR."
    if TITLE not in asked.text or mended in asked.text:
        return f"My model is scripted, and knows only how to do {KEY} and {planned.KEY}."
    was_sent_back = CHECK_FAILED in asked.text
    steps = (*_FIRST, *_SECOND) if was_sent_back else _FIRST
    if len(asked.results) < len(steps):
        return steps[len(asked.results)]
    return mended if was_sent_back else "Done. All tests pass."
