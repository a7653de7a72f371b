"""Reads the `tools` of a company, a unit or a role, and joins them with the inherited ones."""

from __future__ import annotations

import re
from collections.abc import Iterator
from fnmatch import fnmatchcase
from itertools import product
from typing import Final

from msgspec import structs

from crewlet.company.environment import has_reference
from crewlet.company.problems import Report, nearest, shown
from crewlet.company.read_integrations import url_fault
from crewlet.company.reader import SectionValues
from crewlet.company.secret import Secret
from crewlet.company.tools import (
    PATTERN_LISTS,
    TOOL_SERVER,
    ServerAddress,
    ToolServers,
    ToolServerSpec,
)
from crewlet.redaction import MIN_LENGTH

LONGEST_NAME: Final = 32

_NAMES: Final = {
    "env": re.compile(r"[A-Za-z_][A-Za-z0-9_]*"),
    "headers": re.compile(r"[A-Za-z0-9][A-Za-z0-9_-]*"),
}
_WILDCARD: Final = re.compile(r"[*?\[]")
_SECRET_NAME: Final = re.compile(r"(?i)(secret|token|password|authorization|api[_-]?key)$")
_PUBLIC: Final = frozenset(
    {"HOME", "LANG", "LC_ALL", "LOGNAME", "PATH", "PWD", "SHELL", "TMPDIR", "TZ", "USER"}
)
"""Variables whose values are not treated as secrets, because handlers need them too."""


def read_tools(record: SectionValues, report: Report, inherited: ToolServers) -> ToolServers:
    """Return `inherited` with the `tools` of a company, unit or role applied, sorted by name."""
    if not record.has("tools"):
        return inherited
    servers = {server.name: server for server in inherited}
    for name, entry in record.named("tools").items():
        if not entry.removed:
            servers[name] = _server(name, entry, servers.get(name), report)
        elif servers.pop(name, None) is None:
            hint = nearest(name, [server.name for server in inherited])
            report.add(entry.mark, entry.path, f"no server {name!r} is inherited here{hint}")
    return tuple(servers[name] for name in sorted(servers))


def warn_of_rules(company: SectionValues, report: Report) -> None:
    """Warn of a name in `approve` or `insiders` that no `read` or `write` of the file matches.

    A typing mistake there would leave the intended tool unguarded.
    """
    entries = list(_all_entries(company))
    offered: dict[str, set[str]] = {}
    for name, entry in entries:
        offered.setdefault(name, set()).update(entry.lines("read"), entry.lines("write"))
    for (name, entry), key in product(entries, ("approve", "insiders")):
        for rule in entry.lines(key):
            if not any(_may_overlap(rule, pattern) for pattern in offered[name]):
                hint = nearest(rule, sorted(offered[name]))
                problem = f"{shown(rule)} matches no tool in `read` or `write`{hint}"
                report.warn(*entry.at(key), problem)


def _may_overlap(first: str, second: str) -> bool:
    if _WILDCARD.search(first) and _WILDCARD.search(second):
        return True
    return fnmatchcase(first, second) or fnmatchcase(second, first)


def _all_entries(record: SectionValues) -> Iterator[tuple[str, SectionValues]]:
    yield from record.named("tools").items()
    for inner in (*record.records("roles"), *record.records("units")):
        yield from _all_entries(inner)


def _server(
    name: str, entry: SectionValues, inherited: ToolServerSpec | None, report: Report
) -> ToolServerSpec:
    if inherited is None:
        _check_new(name, entry, report)
    outer = inherited or ToolServerSpec(name=name)
    lists = {
        key: tuple(dict.fromkeys((*getattr(outer, key), *entry.lines(key))))
        for key in PATTERN_LISTS
    }
    keys, max_calls = _entries(entry, "keys"), _entries(entry, "max_calls")
    return structs.replace(
        outer,
        address=_address(entry, outer.address, report),
        secrets=(*outer.secrets, *_secrets(entry)),
        keys={**outer.keys, **{tool: keys.line(tool) for tool in keys.values}},
        max_calls={
            **outer.max_calls,
            **{tool: int(max_calls.number(tool, 0)) for tool in max_calls.values},
        },
        max_tools=int(entry.number("max_tools", outer.max_tools)),
        shared=entry.flag("shared", outer.shared),
        timeout_s=float(entry.number("timeout_s", outer.timeout_s)),
        start_timeout_s=float(entry.number("start_timeout_s", outer.start_timeout_s)),
        idle_s=float(entry.number("idle_s", outer.idle_s)),
        **lists,
    )


def _check_new(name: str, entry: SectionValues, report: Report) -> None:
    if not entry.has("command") and not entry.has("url"):
        problem = f"no server {name!r} is inherited here, so `command` or `url` is needed"
        report.add(entry.mark, entry.path, problem)
    if "__" in name or len(name) > LONGEST_NAME:
        problem = (
            f"a server's name has at most {LONGEST_NAME} characters and no '__', "
            "because its tools are named `server__tool`"
        )
        report.add(entry.mark, entry.path, problem)


def _address(entry: SectionValues, outer: ServerAddress, report: Report) -> ServerAddress:
    if entry.has("command") and entry.has("url"):
        report.add(entry.mark, entry.path, "write either `command` or `url`, not both")
        return outer
    if "command" in entry.values:
        if not entry.lines("command"):
            report.add(*entry.at("command"), "the command is empty; its first word is the program")
        outer = ServerAddress(command=entry.lines("command"), env=outer.env)
    if url := entry.line("url"):
        if fault := url_fault(url.partition("?")[0], TOOL_SERVER["url"].example):
            report.add(*entry.at("url"), f"{entry.written('url')} {fault}")
        outer = ServerAddress(url=url, headers=outer.headers)
    if outer.url and entry.has("env"):
        report.add(*entry.at("env"), "a server with a `url` has no `env`; use `headers`")
    if outer.command and entry.has("headers"):
        report.add(*entry.at("headers"), "a server with a `command` has no `headers`; use `env`")
    env = {**dict(outer.env), **_values(entry, "env", report)}
    headers = {**dict(outer.headers), **_values(entry, "headers", report)}
    return structs.replace(
        outer, env=tuple(sorted(env.items())), headers=tuple(sorted(headers.items()))
    )


def _values(entry: SectionValues, key: str, report: Report) -> dict[str, Secret]:
    """Read `env` or `headers`. Header names are lower-cased, because HTTP ignores their case."""
    entries, values = _entries(entry, key), {}
    for name in entries.values:
        value = entries.line(name)
        if _NAMES[key].fullmatch(name) is None:
            report.add(*entries.at(name), f"{shown(name)} is not a valid name in `{key}`")
        elif value and _SECRET_NAME.search(name) and not has_reference(entries.typed[name]):
            report.add(
                *entries.at(name),
                "a secret must not be written into the file; put it into an environment "
                "variable and write ${NAME} here",
            )
        elif key == "headers" and not (value.isascii() and value.isprintable()):
            report.add(*entries.at(name), "a header's value must be printable ASCII")
        elif key == "headers":
            values[name.lower()] = Secret(value.strip())
        else:
            values[name] = Secret(value)
    return values


def _secrets(entry: SectionValues) -> list[Secret]:
    """A short value such as `1` is no secret: it would also match unrelated text."""
    variables = {**_entries(entry, "env").variables, **_entries(entry, "headers").variables}
    return [
        value
        for name, value in variables.items()
        if name not in _PUBLIC and len(value.reveal()) >= MIN_LENGTH
    ]


def _entries(entry: SectionValues, key: str) -> SectionValues:
    return entry.record(key) or SectionValues(entry.mark, entry.path)
