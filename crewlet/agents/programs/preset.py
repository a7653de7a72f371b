"""What crewlet knows about an agent program: how to start it, and how to read its output."""

import json
import re
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import Final, Literal

from msgspec import Struct, field, structs

from crewlet.agents.conversation.rows import Output
from crewlet.agents.gateway.providers import Api
from crewlet.agents.models.reply import Json, Usage, decoded
from crewlet.company.sections.program import ProgramSpec

NOT_SENT: Final = "it ended without sending its next request, which would exceed the context"
"""The error for a run of Gemini CLI that ends because its next request would be too long.

Gemini CLI itself reports success then, with no warning.
"""


class Job(Struct, frozen=True, kw_only=True):
    """One run of an agent program, such as Claude Code.

    - `session_id` names the session to resume if `resume` is set, or else the one to create.
    - `model_url` and `mcp_url` lead to the node's gateway, which serves the model and the seat's
      tools.
    - `notes_command` is a shell line for the hook that fetches people's messages to the running
      turn.
    - `access` says which of its own tools the program gets: `none`, those that `edit` the
      workspace, or also a `shell`, because a sandbox confines it.
    - `git_folders` are the folders that a commit and a push write to.
    """

    spec: ProgramSpec
    home: Path
    folder: Path
    session_id: str
    resume: bool
    model_url: str
    mcp_url: str
    notes_command: str
    access: Literal["none", "edit", "shell"]
    max_cost_usd: float
    git_folders: Sequence[Path] = ()
    tools: Sequence[str] = ()
    """The names of the seat's tools, for a `Preset.client`."""
    system: str = ""
    """What is added to the program's system text, if `Preset.takes_system`."""


class Invocation(Struct, frozen=True, kw_only=True):
    """Arguments and variables of a run. `files` maps paths below the home folder to their text."""

    args: Sequence[str]
    variables: Mapping[str, str]
    files: Mapping[str, str] = field(default_factory=dict)


class Report(Struct, frozen=True, kw_only=True):
    """What a program printed. It failed if `error` is set; `status` is the HTTP status, or 0.

    - `at_limit`: it was stopped at the most that it may spend.
    - `limited_by_budget`: that amount was the rest of a budget, and less than `max_cost_usd`.
    - `gave_up`: the program itself has ended the model's work, as when it detects a loop.
    - `ends_at_result`: no text follows the last result of a tool.
    """

    answer: str = ""
    session_id: str = ""
    model: str = ""
    usage: Usage = Usage()
    cost_usd: float | None = None
    error: str = ""
    status: int = 0
    at_limit: bool = False
    limited_by_budget: bool = False
    gave_up: bool = False
    ends_at_result: bool = False


class Preset(Struct, frozen=True, kw_only=True):
    """One program.

    - `api` is its provider's, and `url_variable` may name another server for it. Without an
      `api`, no request passes the gateway.
    - `key_variable` is for its key. If the node has none, `other_keys` maps further variables of
      the node to the program's names for them.
    - `bearer_variable` is for a token that it sends beside the key, as routers need it.
    - `subscription_variable` is for the token of a subscription, which it sends instead of a key.
    - `own_route` are the variables that make it reach a cloud without the gateway.
    - `report` reads stdout and stderr, and returns None if they hold no result.
    - `rows` returns the entries in one line of its output, except calls of the seat's tools.
      `text_piece` returns a line's part of a text that is streamed.
    - `escaped` returns a prompt in the form in which the model gets it unchanged.
    - `takes_system`: whether it can add `Job.system` to its system text, which no summary drops.
    - `hook_event` names its hook that runs after each tool.
    - `client` returns the arguments and the input of a process that talks to the program.
    - `transcript` returns the glob pattern of a session's file below the home folder; for an empty
      id, that of all sessions. It is None if only the program knows.
    - `started_session` finds the id in the stdout of an unfinished run, if the program chooses it.
    - `lacks_tools`: whether the start of stdout says that it has begun without the seat's tools.
    - `instruction_files`: the repository's files that are quoted to the program. It reads
      `own_instructions` by itself, and is told the names of all others.
    - `session_usage`: tokens are reported for the whole session. Cost always is.
    - `keeps_failed_run`: whether its session still has the prompt and the entries of a failed run.
    """

    api: Api | None
    url_variable: str = ""
    own_route: tuple[str, ...] = ()
    key_variable: str
    bearer_variable: str = ""
    other_keys: Mapping[str, str] = field(default_factory=dict)
    invocation: Callable[[Job], Invocation]
    report: Callable[[str, str], Report | None]
    rows: Callable[[Json], Iterable[Output]]
    text_piece: Callable[[Json], str] = lambda line: ""
    escaped: Callable[[str], str] = lambda text: text
    takes_system: Callable[[ProgramSpec], bool] = lambda spec: False
    hook_event: str = ""
    client: Callable[[Job, Sequence[str], str], tuple[list[str], str]] | None = None
    transcript: Callable[[str], str] | None
    started_session: Callable[[str], str] | None = None
    lacks_tools: Callable[[str], bool] = lambda stdout: False
    instruction_files: Sequence[str] = ()
    own_instructions: Sequence[str] = ()
    session_usage: bool = False
    subscription_variable: str = ""
    keeps_failed_run: Callable[[Report], bool] = lambda report: False


def total_usage(usages: Iterable[Usage]) -> Usage:
    return Usage(*map(sum, zip(*map(structs.astuple, usages), strict=True)))


def usage_beyond(usage: Usage, known: Usage) -> Usage:
    pairs = zip(structs.astuple(usage), structs.astuple(known), strict=True)
    return Usage(*(max(0, whole - part) for whole, part in pairs))


def json_lines(text: str) -> Iterator[Json]:
    """Yield the lines that are JSON objects."""
    for line in text.split("\n"):
        if isinstance(value := decoded(line), dict):
            yield value


def text_at(found: object, *path: str) -> str:
    """The text at a path of nested objects; empty if there is none."""
    for key in path:
        found = found.get(key) if isinstance(found, dict) else None
    return found if isinstance(found, str) else ""


def call_row(tool: str, arguments: object, id: str) -> Output:
    return Output(kind="call", tool=tool, text=json.dumps(arguments, ensure_ascii=False), call=id)


def result_row(text: str, id: str, *, failed: bool) -> Output:
    return Output(kind="result", text=text, call=id, status="failed" if failed else "succeeded")


def hooks_for(event: str, command: str) -> Json:
    """The settings that run a command after each tool. The programs share this form."""
    return {
        "hooks": {event: [{"matcher": ".*", "hooks": [{"type": "command", "command": command}]}]}
    }


def status_in(error: str) -> int:
    """The HTTP status that an error message names, or 0."""
    matched = re.search(r"(?:status|code|API Error)\W{1,6}([45]\d\d)\b", error)
    return int(matched[1]) if matched else 0
