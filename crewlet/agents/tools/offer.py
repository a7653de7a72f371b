"""Decides which of a server's tools a seat is offered, and under which names. No I/O.

The company file has lists of patterns for each server. `read` and `write` choose the tools, and
rules such as `approve` and `insiders` restrict them. The tool `search` of the server `github` is
offered as `github__search`.
"""

import hashlib
import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from fnmatch import fnmatchcase
from typing import Any, Final, Literal

from msgspec import Struct

from crewlet.agents.tools.limits import MAX_DESCRIPTION_CHARS, MAX_INSTRUCTION_CHARS
from crewlet.company.problems import nearest
from crewlet.company.sections.tools import RESTRICTING_RULES, RULES, ToolServerSpec
from crewlet.turns.contract.tool import Tool, ToolsUnavailable

LONGEST_NAME: Final = 64
"""Model providers accept tool names of at most 64 letters, digits, `_` and `-`."""

MAX_SCHEMA_BYTES: Final = 32 * 1024

MAX_SEAT_TOOLS: Final = 128
"""OpenAI's chat API refuses a request with more tools."""

LOOP_TOOLS: Final = 4
"""The tools that the model loop adds: `reply`, `read_more`, `a2a_ask` and `ask_person`."""

_UNFIT: Final = re.compile(r"[^A-Za-z0-9_-]")


class ListedTool(Struct, frozen=True, kw_only=True):
    """A tool as its server lists it, with its schema fitted (see `schemas.Fitted`).

    - `read_only`, `destructive` and `idempotent` are the server's hints, if it gives them.
    - `instructions` are the server's. `withheld` says why the tool cannot be offered.
    - `resources` marks the tool that crewlet adds to read the server's resources. If the server
      lists none, a wildcard does not offer it.
    - `description_chars` is the length of the description before it was cut.
    """

    name: str
    description: str = ""
    parameters: Mapping[str, Any] = {}
    schema_bytes: int = 0
    read_only: bool | None = None
    destructive: bool | None = None
    idempotent: bool | None = None
    changes: tuple[str, ...] = ()
    renamed: Mapping[str, str] = {}
    instructions: str = ""
    withheld: str = ""
    resources: Literal["", "listed", "unlisted"] = ""
    description_chars: int = 0


class OfferedTool(Struct, frozen=True):
    """A tool that a seat may use, with its server and the server's name for it."""

    tool: Tool
    server: ToolServerSpec
    listed: ListedTool


def full_name(server: str, tool: str) -> str:
    """Return `server__tool`. A name that is too long is cut and ends in a hash of the whole."""
    return within(f"{server}__{_UNFIT.sub('_', tool)}", LONGEST_NAME, tool)


def within(name: str, longest: int, whole: str) -> str:
    """Return the name, or its start and a hash of `whole` if it is too long."""
    if len(name) <= longest:
        return name
    return f"{name[: longest - 9]}_{hashlib.sha256(whole.encode()).hexdigest()[:8]}"


def offered_by(server: ToolServerSpec, listing: Iterable[ListedTool]) -> list[OfferedTool]:
    """Return the tools that `read` or `write` names, except those that are withheld."""
    return [
        OfferedTool(_tool(server, listed), server, listed)
        for listed in listing
        if _is_named(server, listed) and not _withheld(listed)
    ]


def check_rules(server: ToolServerSpec, listing: Sequence[ListedTool]) -> None:
    """Raise ToolsUnavailable if a rule that restricts tools matches none of the server's.

    After a typing mistake, or an update that renames a tool, that tool would be unguarded.
    """
    for key, pattern in _rules(server):
        if _restricts(server, key, pattern) and not _any_matches(server, pattern, listing):
            hint = nearest(pattern, [listed.name for listed in listing])
            raise ToolsUnavailable(
                f"`tools.{server.name}.{key}` has {pattern!r}, which matches no tool of the "
                f"server{hint}",
                fix="correct or remove that entry; `crewlet tools ls SEAT --all` lists the tools",
            )


def by_name(offers: Iterable[Sequence[OfferedTool]]) -> dict[str, OfferedTool]:
    """Join the offers of a seat's servers, sorted by name.

    Raises ToolsUnavailable if a server offers too many tools or two tools get the same name.
    """
    found: dict[str, OfferedTool] = {}
    for offer in offers:
        if offer and len(offer) > (server := offer[0].server).max_tools:
            raise ToolsUnavailable(
                f"`read` and `write` match {len(offer)} tools of the server {server.name}, and "
                f"the limit is {server.max_tools}",
                fix="name fewer tools or raise `max_tools`",
            )
        for each in offer:
            if (first := found.setdefault(each.tool.name, each)) is not each:
                raise ToolsUnavailable(
                    f"the tools {first.listed.name[:80]!r} of {first.server.name} and "
                    f"{each.listed.name[:80]!r} of {each.server.name} would both be named "
                    f"{each.tool.name}",
                    fix="leave one of them out of `read` and `write`",
                )
    return dict(sorted(found.items()))


def doubts(server: ToolServerSpec, listing: Sequence[ListedTool]) -> Iterator[str]:
    """Yield a warning for each place where the company file and the server's list disagree.

    Mismatches for which `check_rules` raises are left out.
    """
    offer = offered_by(server, listing)
    if not server.read and not server.write:
        yield "no tool is offered; name tools in `read` or `write`"
    for key, pattern in _rules(server):
        if not _any_matches(server, pattern, listing):
            if not _restricts(server, key, pattern):
                yield f"`{key}` has {pattern!r}, which matches no tool of the server"
        elif key not in ("read", "write") and not _any_matches(
            server, pattern, (each.listed for each in offer)
        ):
            yield f"`{key}` has {pattern!r}, which matches no tool in `read` or `write`"
    for listed in listing:
        if reason := _withheld(listed):
            yield f"{listed.name} cannot be offered: {reason}"
    for each in offer:
        yield from _doubts_of(each.tool, each.listed)


def remarks(server: ToolServerSpec, listing: Sequence[ListedTool]) -> Iterator[str]:
    """Describe what was changed in the offered tools, and resources that the seat cannot read."""
    if listing and len(listing[0].instructions) > MAX_INSTRUCTION_CHARS:
        yield f"the server's instructions were cut to {MAX_INSTRUCTION_CHARS:,} characters"
    for listed in listing:
        if not _is_named(server, listed):
            if listed.resources == "listed":
                yield f"the server has resources; add {listed.name} to `read` to offer them"
            continue
        if listed.description_chars > MAX_DESCRIPTION_CHARS:
            sizes = f"{listed.description_chars:,} to {MAX_DESCRIPTION_CHARS:,} characters"
            yield f"the description of {listed.name} was cut from {sizes}"
        if listed.changes:
            yield f"the schema of {listed.name} was fitted to models: {'; '.join(listed.changes)}"


def _doubts_of(tool: Tool, listed: ListedTool) -> Iterator[str]:
    """Yield a warning wherever the server's hints or schema contradict the company file."""
    name = listed.name
    key = tool.key_argument
    if listed.read_only is tool.writes:  # a hint was given, and it says the opposite
        key_name, says = ("write", "only reads") if tool.writes else ("read", "writes")
        yield f"{name} is in `{key_name}`, but the server's readOnlyHint says that it {says}"
    elif listed.destructive and listed.read_only is None and not tool.writes:
        yield f"{name} is in `read`, but the server's destructiveHint says that it destroys data"
    if tool.idempotent and listed.idempotent is False and not key:
        yield f"{name} is in `idempotent`, but the server's idempotentHint says that it is not"
    if key and key not in listed.parameters.get("properties", ()):
        yield f"`keys` names the argument {key!r}, which {name} does not have"


def _tool(server: ToolServerSpec, listed: ListedTool) -> Tool:
    """Build the tool that a model is offered, with every rule whose pattern matches it."""

    def matching(patterns: Iterable[str]) -> list[str]:
        return [pattern for pattern in patterns if _matches(server, pattern, listed.name)]

    key = server.keys[keyed[-1]] if (keyed := matching(server.keys)) else ""
    is_for_insiders = server.insiders is None or bool(matching(server.insiders))
    writes = bool(matching(server.write)) and not listed.resources
    is_named_exactly = listed.name in map(server.own_name, server.read) and not listed.destructive
    # Without the server's hint, a tool counts as read-only if `read` names it without a wildcard.
    is_declared_read_only = listed.read_only if listed.read_only is not None else is_named_exactly
    return Tool(
        name=full_name(server.name, listed.name),
        description=listed.description,
        parameters=listed.parameters,
        writes=writes,
        read_only=bool(listed.resources) or (is_declared_read_only and not writes),
        idempotent=bool(matching(server.idempotent)),
        insiders=is_for_insiders,
        setting=f"tools.{server.name}.insiders" if is_for_insiders else "",
        approve=bool(matching(server.approve)),
        key_argument=next((new for new, old in listed.renamed.items() if old == key), key),
        max_calls=min((server.max_calls[each] for each in matching(server.max_calls)), default=0),
        server=server.name,
        instructions=listed.instructions,
    )


def _withheld(listed: ListedTool) -> str:
    """Return why the tool cannot be offered, or ''."""
    too_large = listed.schema_bytes > MAX_SCHEMA_BYTES
    return f"its schema has over {MAX_SCHEMA_BYTES} bytes" if too_large else listed.withheld


def _is_named(server: ToolServerSpec, listed: ListedTool) -> bool:
    """Whether `read` or `write` names the tool. No wildcard matches an `unlisted` one."""
    patterns = (*server.read, *server.write)
    if listed.resources == "unlisted":
        return listed.name in (server.own_name(pattern) for pattern in patterns)
    return any(_matches(server, pattern, listed.name) for pattern in patterns)


def _rules(server: ToolServerSpec) -> Iterator[tuple[str, str]]:
    return ((key, pattern) for key in RULES for pattern in getattr(server, key) or ())


def _restricts(server: ToolServerSpec, key: str, pattern: str) -> bool:
    """Whether this rule takes rights away, so that a pattern without a match is dangerous.

    An entry of `write` does so if `read` matches it too. With `read: ["*"]`, a misspelt entry of
    `write` would leave a writing tool offered as harmless.
    """
    if key != "write":
        return key in RESTRICTING_RULES
    return any(fnmatchcase(server.own_name(pattern), server.own_name(one)) for one in server.read)


def _any_matches(server: ToolServerSpec, pattern: str, listing: Iterable[ListedTool]) -> bool:
    return any(_matches(server, pattern, listed.name) for listed in listing)


def _matches(server: ToolServerSpec, pattern: str, name: str) -> bool:
    """Whether a pattern matches the server's tool of this name.

    Only a pattern that starts with `server__` is also compared with the full name. Otherwise `git*`
    would match every tool of a server named `github`.
    """
    if fnmatchcase(name, pattern):
        return True
    own = server.own_name(pattern)
    return own != pattern and (
        fnmatchcase(name, own) or fnmatchcase(full_name(server.name, name), pattern)
    )
