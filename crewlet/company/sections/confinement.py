"""The keys of `workspace` that say what a seat's sandbox allows."""

import re
from collections.abc import Iterable
from typing import Final

from crewlet.company.hosts import OPEN, rules_of
from crewlet.company.key import Key
from crewlet.company.problems import Report, shown
from crewlet.company.reader import SectionValues

OWN_BRANCHES: Final = "crewlet/{seat}/*"
ALL_REFS: Final = "refs/*"
DEFAULT_MAX_PROCESSES: Final = 4096
"""The default of `processes`. It is high because threads count too, and a browser has hundreds."""

CONFINEMENT: Final = {
    "network": Key(
        shape="lines",
        instead=OPEN,
        default="[registries]",
        example="[registries, api.example.com]",
        about="The only hosts that sandboxed processes reach.",
    ),
    "read": Key(
        shape="lines",
        default="[]",
        example="[~/.rustup]",
        about="The only paths that sandboxed processes see beside the system and their own.",
    ),
    "push": Key(
        shape="lines",
        default="the seat's own branches; outside the sandbox any ref, unless the node merges",
        example='["crewlet/{seat}/*", "refs/tags/rc-*"]',
        about="The branches or refs that the seat may push. "
        "Outside the sandbox, a process could get round the limit.",
    ),
    "setup": Key(
        shape="text",
        example="npm ci",
        about="A shell command that prepares a new checkout, in the sandbox.",
    ),
    "memory_mb": Key(
        shape="integer",
        default="on Linux, half of the node's memory",
        minimum=32,
        maximum=16_000_000,
        example="4096",
        about="MiB of memory at which a sandboxed process is ended with all that it started.",
    ),
    "processes": Key(
        shape="integer",
        default=f"on Linux, {DEFAULT_MAX_PROCESSES}",
        minimum=8,
        maximum=1_000_000,
        example="1024",
        about="The same limit for the number of processes and threads.",
    ),
    "wrapper": Key(
        shape="command",
        default="`bwrap`",
        example='[./confine, "--mount={path}:{mode}"]',
        about="A command such as `docker run` that is the sandbox.",
    ),
}

_REF: Final = re.compile(r"(?!.*\.\.)[\w*][\w.+*/-]{0,200}")
"""A pattern of `push`: the name of a branch or ref without `..`, in which `*` may appear."""
_MAX_STARS: Final = 3


def check_confinement(section: SectionValues, report: Report) -> None:
    """Report malformed entries of `network`, `push`, `read` and `wrapper`."""
    for entry in section.lines("network"):
        try:
            rules_of(entry)
        except ValueError:
            forms = "`example.com`, `*.example.com:8443`, `10.1.0.0/16`, `registries` or `open`"
            report.add(*section.at("network"), f"{shown(entry)} is not a host; write {forms}")
    for entry in section.lines("push"):
        if _REF.fullmatch(entry.replace("{seat}", "s")) is None or entry.count("*") > _MAX_STARS:
            forms = f"`main`, `{OWN_BRANCHES}` or `refs/tags/v*`"
            report.add(*section.at("push"), f"{shown(entry)} is not a branch; write {forms}")
    if any(not entry.strip() or "\0" in entry for entry in section.lines("read")):
        report.add(*section.at("read"), "each entry must be a path")
    words = section.lines("wrapper")
    if words and not any("{path}" in word and "{mode}" in word for word in words[1:]):
        example = '"--volume={path}:{path}:{mode}"'
        report.add(*section.at("wrapper"), f"one argument must mount the folders, like {example}")


def may_push(patterns: Iterable[str], handle: str, ref: str) -> bool:
    """Whether one of the `push` patterns allows the seat `handle` to push `ref`, a full name.

    A pattern without `refs/` names a branch. `{seat}` stands for the handle, and `*` matches
    slashes too.
    """
    full = (one if one.startswith("refs/") else f"refs/heads/{one}" for one in patterns)
    escaped = (re.escape(one.replace("{seat}", handle)).replace(r"\*", ".*") for one in full)
    return ".." not in ref and len(ref) <= 255 and any(re.fullmatch(one, ref) for one in escaped)
