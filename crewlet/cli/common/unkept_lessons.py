"""Tells a person when the `remember:` in a command's text becomes no lesson.

A line that begins with `remember:` in a message to an agent is stored as a lesson for its later
turns. In the wrong place, or for a seat without memory, it would silently be only text.
"""

import json
from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from typing import Any, Final

from crewlet.cli.common.exits import Failed
from crewlet.common.wording import argument

type Ask = Callable[[str, Mapping[str, object]], Iterator[bytes]]

_MESSAGES: Final = {"send": "text", "work.comment": "text", "work.set": "comment"}
"""By verb, the argument in which `remember:` stores a lesson."""

_OTHER_TEXTS: Final = {
    "work.new": ("title", "body", "question"),
    "work.set": ("title", "body"),
    "run.answer": ("text",),
    "workspace.decide": ("text",),
    "seat.tell": ("text",),
}
"""By verb, the arguments in which it does not: a seat reads them for one piece of work only."""

_MISPLACED: Final = "it must begin a line, outside code and quotations"


def lesson_notice(verb: str, args: Mapping[str, Any], ask: Ask) -> str:
    """Return what to tell the sender of a request that has succeeded, or ''."""
    if verb == "state.write":
        verb, args = args["verb"], args["args"]
    message = str(args.get(_MESSAGES.get(verb, ""), ""))
    others = "\n".join(str(args.get(name, "")) for name in _OTHER_TEXTS.get(verb, ()))
    if "remember" not in f"{message} {others}".lower():
        return ""
    from crewlet.features.knowledge.learning import teaching  # other commands start without it

    why = ""
    if teaching.may_teach(others):
        why = "this text counts only for this work"
    elif teaching.may_teach(message) and args.get("outsider"):
        why = "it is an outsider's text"
    elif teaching.may_teach(message):
        paragraphs = list(teaching.paragraphs_in(message))
        why = next((one.fault for one in paragraphs if one.fault), "")
        why = why or (_why_no_seat_learns(args, message, ask) if paragraphs else _MISPLACED)
        if not why and any(one.loses_block for one in paragraphs):
            return f"the lesson {teaching.WITHOUT_BLOCK}; to add that, {_remedy(args)}"
    return why and f"`remember:` stores no lesson here: {why}. For a lesson, {_remedy(args)}"


def _remedy(args: Mapping[str, Any]) -> str:
    return f'run `crewlet lesson add {argument(str(args.get("handle") or "HANDLE"))} "TEXT"`'


def _why_no_seat_learns(args: Mapping[str, Any], message: str, ask: Ask) -> str:
    """Return why no seat learns from the message, or ''."""
    with suppress(Failed):  # the request itself has succeeded
        (chart,) = map(json.loads, ask("company.show", {}))
        learning_seats = {seat["handle"] for seat in chart["seats"] if seat["remembers"]}
        if handle := args.get("handle"):
            return "" if handle in learning_seats else f"{handle} needs `memory: true` in its role"
        request = {"verb": "work.show", "args": {"key": args["key"], "comments": 1}}
        (item,) = map(json.loads, ask("state.read", request))
        is_named = any(f"@{one}" in message.lower() for one in learning_seats) or args.get(
            "answers"
        )
        if not is_named and learning_seats.isdisjoint((item["assignee"], args.get("ask"))):
            return "no agent with lessons is assigned or mentioned"
    return ""
