"""The demo's stand-in for a model: fixed rules that choose a seat's next tool call. No I/O.

The rules read the board from the latest tool result, so a turn that is run again repeats no step.
"""

import json
import re
import textwrap
from collections.abc import Callable, Sequence
from itertools import pairwise
from typing import Any, Final

from msgspec import Struct

from crewlet.agents.prompt import TITLES
from crewlet.demo.board import DOCS_ITEM, Json
from crewlet.demo.step import Step, reply
from crewlet.demo.work_script import work_step
from crewlet.events import types

CSS: Final = "signup.css"
TEST: Final = "tests/signup.test.js"


class DemoState(Struct, frozen=True):
    """The latest mail, the demo's issue and pull request, the file just read, and the tools."""

    mail: str
    issue: Json
    pull: Json | None
    content: str
    offered: Sequence[str]


def next_step(messages: Sequence[Json], offered: Sequence[str]) -> Step:
    """Return the tool call or reply that answers a chat request. `offered` names its tools.

    A turn on a tracker item follows work_script.py. Any other turn first reads the board, and then
    follows the rule for its seat in `_ROLES`.
    """
    handle = _first_group(r"\(handle ([^)]+)\)", messages[0]["content"])
    # A user message directly after a result is a hint of the loop, which the script ignores.
    pairs = pairwise(messages)
    messages = [one for before, one in pairs if (before["role"], one["role"]) != ("tool", "user")]
    mail = next(one["content"] for one in reversed(messages) if one["role"] == "user")
    result = _result_in(messages[-1])
    tool = _latest_tool(messages)
    if key := _first_group(r"^Conversation tracker:(\S+)$", mail):
        facts = dict(re.findall(r"^(reason|assignee|state): (\S+)$", mail, re.MULTILINE))
        addressed = "All of them are" in mail or "Addressed to you is" in mail
        if facts.get("reason") == "followed" and facts.get("assignee") != handle and not addressed:
            return reply(f"I follow {key}: its state is now {facts.get('state')}.")
        return work_step(handle, key, tool, result)
    if result is None:
        return _board("get_items")
    if tool == "work_create":
        return reply(f"It is a bug: dev has it, and writer has {result.get('key', 'no item')}.")
    issue, pull = (
        next((item for item in result["items"] if item["kind"] == kind), None)
        for kind in ("issue", "pull")
    )
    if issue is None or handle not in _ROLES or not _is_for_script(handle, mail, result["items"]):
        return reply(_off_script(mail, result["items"]))
    return _ROLES[handle](DemoState(mail, issue, pull, result.get("content", ""), offered))


def _triage(seen: DemoState) -> Step:
    """Ask writer about the docs, label and assign the issue, and thank its author at the end."""
    issue = seen.issue
    number = seen.issue["number"]
    own_comments = [one for one in issue["comments"] if one["by"] == "octo-triage"]
    if issue["state"] == "closed":
        if len(own_comments) < 2:
            return _board("add_comment", number=number, text="@visitor this is fixed. Thank you!")
        return reply(f"#{number} is closed, and its author knows.")
    if not issue["labels"]:
        if not _has_event(seen.mail, types.A2A_MESSAGE):
            brief = "Do our docs promise that the site works on phones?"
            return Step("a2a_ask", {"handle": "writer", "brief": brief})
        return _board("add_label", number=number, label="bug")
    if not own_comments:
        return _board("add_comment", number=number, text="Thanks! Phones are supported: a bug.")
    if not issue["assignee"]:
        return _board("assign", number=number, login="octo-dev")
    if _has_event(seen.mail, types.A2A_MESSAGE) and "work_create" in seen.offered:
        body = f"Issue #{number} shows that our promise about phones is hard to find."
        return Step("work_create", {"title": DOCS_ITEM, "body": body, "assignee": "writer"})
    return reply(f"#{number} is a bug, and dev has it.")


def _writer(seen: DemoState) -> Step:
    """Answer triage's question with a quotation from the docs."""
    if not seen.content:
        return _board("get_file", path="docs/devices.md")
    return reply(f'Yes. docs/devices.md says "{seen.content}"')


def _dev(seen: DemoState) -> Step:
    """Open a pull request with the fix, and add a test when the review asks for one."""
    pull = seen.pull
    if not seen.issue["assignee"]:
        return reply(f"#{seen.issue['number']} is not assigned to me.")
    if pull is None:
        if not seen.content:
            return _board("get_file", path=CSS)
        files = {CSS: seen.content.replace("display: none", "width: 100%")}
        title = "Show the form on small screens"
        return _board("open_pull_request", title=title, closes=seen.issue["number"], files=files)
    if pull["state"] == "merged":
        return reply(_after_merge(seen.mail, seen.issue, pull))
    if pull["review"] == "changes_requested":
        test = 'test("phone", () => expect(formAt(320)).toBeVisible())'
        return _board("push", number=pull["number"], files={TEST: test})
    return reply(f"{_state(pull)}.")


def _after_merge(mail: str, issue: Json, pull: Json) -> str:
    """Return dev's reply to one of three wakes: the merge, the closed issue or a comment."""
    if _first_group(r"^Conversation \S+#(\d+)$", mail) == str(pull["number"]):
        return "My fix is in."
    if _first_group(r"^event_type: (issue_comment)", mail):
        return "Triage has told the visitor, so nothing is left for me."
    return f"My work on #{issue['number']} has ended."


def _qa(seen: DemoState) -> Step:
    """Review the pull request, approve it once it has a test, and merge it when told to."""
    if (pull := seen.pull) is None:
        return reply("There is nothing to review.")
    number = pull["number"]
    if pull["state"] == "merged" and not _has_event(seen.mail, types.RUN_COMPLETED):
        return reply("Nothing is left to review.")
    if pull["state"] == "merged" or pull["review"] == "changes_requested":
        return reply(f"{_state(pull)}.")
    if not pull["review"]:
        tested = TEST in pull["files"]
        text = "Fixed and tested." if tested else "The CSS is right. Please add a test."
        return _board("review", number=number, approve=tested, text=text)
    if _has_event(seen.mail, types.TASK_ASSIGNED):
        return _board("merge", number=number)
    return reply(f"#{number} stays open. `crewlet send qa merge` makes me ask for its merge.")


_ROLES: Final[dict[str, Callable[[DemoState], Step]]] = {
    "triage": _triage,
    "writer": _writer,
    "dev": _dev,
    "qa": _qa,
}


def _is_for_script(handle: str, mail: str, items: Sequence[Json]) -> bool:
    """Whether the mail belongs to the demo's story, and is not something that a user made up."""
    if _has_event(mail, types.TASK_ASSIGNED):
        return handle == "qa" and "merge" in _text_of(mail).lower()
    if _has_event(mail, types.A2A_REQUEST):
        return handle == "writer" and "phones" in mail
    number = _first_group(r"^Conversation github:octo/site#(\d+)$", mail)
    follows_up = (types.A2A_MESSAGE, types.RUN_COMPLETED, types.RUN_FAILED)
    return any(str(item["number"]) == number for item in items) or any(
        _has_event(mail, kind) for kind in follows_up
    )


def _off_script(mail: str, items: Sequence[Json]) -> str:
    """Return the reply to mail for which the script has no rule."""
    text = textwrap.shorten(_text_of(mail), 40, placeholder="...")
    board = "; ".join(map(_state, items)) or "The board is empty"
    return f'My model is scripted and has no rule for "{text}". {board}.'


def _state(item: Json) -> str:
    state = f"is {item['state']}"
    if item["kind"] == "pull" and item["state"] == "open":
        waits = {"": "a review", "changes_requested": "a test", "approved": "a person's approval"}
        state = f"waits for {waits[item['review']]}"
    return f"#{item['number']} {state}"


def _latest_tool(messages: Sequence[Json]) -> str:
    calls = next((one["tool_calls"] for one in reversed(messages) if one.get("tool_calls")), None)
    return str(calls[-1]["function"]["name"]) if calls else ""


def _result_in(message: Json) -> Json | None:
    """Return a tool's result, if the message is one."""
    if message["role"] != "tool" or not message["content"].startswith("{"):
        return None
    try:
        result: Json = json.JSONDecoder().raw_decode(message["content"])[0]
    except ValueError:
        return None
    return result


def _has_event(mail: str, event_type: str) -> bool:
    """Whether the mail contains an event of this type."""
    return bool(_first_group(rf"^## ({TITLES.get(event_type, event_type)})\b", mail))


def _text_of(mail: str) -> str:
    """Return the last paragraph of the mail."""
    return mail.removesuffix(_first_group(r"(\n</data-\w+>)\Z", mail)).rpartition("\n\n")[2]


def _first_group(pattern: str, text: str) -> str:
    """Return the first group of the pattern's first match, or ''."""
    match = re.search(pattern, text, re.MULTILINE)
    return match[1] if match else ""


def _board(tool: str, **arguments: Any) -> Step:
    return Step(f"board__{tool}", arguments)
