"""The demo's item with a plan: what its scripted model proposes, and does after the yes."""

import re
from typing import Final, NamedTuple

from crewlet.agents.models.scripted import ModelRequest, Step

KEY: Final = "APP-2"
TITLE: Final = "Offer gift wrapping"
INVITATION: Final = (
    f"{KEY} has a plan, and no work begins before your yes: see the inbox, or `crewlet review`."
)
TEXT: Final = "First a script prints the price. Then the README explains it. Shipping stays as is."


class Part(NamedTuple):
    title: str
    body: str
    path: str
    text: str


PARTS: Final = (
    Part("Price the wrapping", "Add wrapping.sh, which prints 2.", "wrapping.sh", "echo 2\n"),
    Part("Describe the wrapping", "Name its price in README.md.", "README.md", "It costs 2 EUR.\n"),
)


def next_step(asked: ModelRequest, seat: str) -> str | Step | None:
    """Return the model's next tool call or its answer, or None for a turn on another item."""
    if TITLE not in asked.text:
        return None
    done = len(asked.results)
    if "workspace_push" not in asked.tools:
        return _file(PARTS[done], asked.results, seat) if done < len(PARTS) else TEXT
    for part in PARTS:
        match = re.search(rf"([A-Z]+-\d+)\W+{part.title}", asked.text)
        if match and part.body in asked.text and TEXT not in asked.text:
            steps = (
                Step("workspace_create", {"path": part.path, "text": part.text}),
                Step("workspace_push", {"message": part.title}),
                Step("work_update", {"key": match[1], "state": "done"}),
            )
            return steps[done] if done < len(steps) else f"I have added {part.path}."
    if f"is done: {PARTS[-1].title}" not in asked.text:
        return "The parts are under way."
    closing = Step("work_update", {"key": KEY, "state": "done"})
    return "Both parts are merged." if done > len(PARTS) else closing


def _file(part: Part, results: list[str], seat: str) -> Step:
    """File the part, blocked by those that were filed before."""
    earlier = [match[0] for one in results if (match := re.search(r"[A-Z]+-\d+", one))]
    fields = {"title": part.title, "body": part.body, "parent": KEY, "assignee": seat}
    return Step("work_create", {**fields, "blocked_by": earlier})
