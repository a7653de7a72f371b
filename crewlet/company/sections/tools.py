"""`tools`: the MCP servers of a seat. An inner level adds to the inherited ones."""

import re
from collections.abc import Mapping
from fnmatch import fnmatchcase
from itertools import product
from typing import Final, Literal

from msgspec import Struct, field, structs

from crewlet.common.redaction import MIN_LENGTH, is_setting, suggests_secret
from crewlet.company.environment import has_reference, referenced
from crewlet.company.key import Key
from crewlet.company.origins import origin_of, origins_in
from crewlet.company.problems import Report, nearest, shown
from crewlet.company.reader import SectionValues
from crewlet.company.scalars import url_fault
from crewlet.company.secret import Masked, Secret
from crewlet.company.section import CompanySection, levels
from crewlet.company.sections.tool_oauth import TOOL_OAUTH, OAuthSpec, read_oauth, unencrypted

PATTERN_LISTS: Final = ("read", "write", "insiders", "approve", "idempotent")
RULES: Final = (*PATTERN_LISTS, "keys", "max_calls")
"""The keys whose values name tools."""
RESTRICTING_RULES: Final = ("insiders", "approve", "keys", "max_calls")
"""The rules that guard a tool. A misspelt name in one of them leaves the tool unguarded."""

TOOLS: Final = Key(
    shape="named",
    of="tools",
    removable=True,
    about="MCP servers by name, added to the inherited ones; `NAME: none` removes one.",
)

_TEXT: Final = Key(shape="line", about="", may_be_empty=True)


def _patterns(example: str, about: str) -> Key:
    return Key(shape="lines", example=example, about=about)


def _seconds(default: int, example: int, about: str) -> Key:
    return Key(
        shape="number",
        default=str(default),
        minimum=0.01,
        maximum=86_400,
        example=str(example),
        about=about,
    )


TOOL_SERVER: Final = {
    "command": Key(
        shape="command",
        example="[uvx, mcp-server-git]",
        about="A program that speaks MCP on stdin and stdout; no shell is involved.",
    ),
    "env": Key(
        shape="mapping",
        item=_TEXT,
        example="{LOG_LEVEL: error}",
        about="Environment of the command, beside `PATH`, `HOME` and the network settings.",
    ),
    "cwd": Key(
        shape="line",
        choices=("own", "company"),
        example="own",
        about="Whether the command runs in a folder of its own or in the company file's.",
    ),
    "url": Key(
        shape="line",
        example="https://api.githubcopilot.com/mcp/",
        about="A server that speaks streamable HTTP or SSE, in place of `command`.",
    ),
    "headers": Key(
        shape="mapping",
        item=Key(shape="line", about="", may_be_empty=True, takes_app=True),
        example="{X-MCP-Toolsets: issues}",
        about="Headers of each request to `url`.",
    ),
    "oauth": Key(
        shape="table",
        of="oauth",
        example="{grant: login}",
        about="OAuth for `url`, in place of a fixed token in `headers`.",
    ),
    "protocol": Key(
        shape="line",
        choices=("auto", "initialize", "sse"),
        default="auto",
        example="initialize",
        about="`initialize` is MCP before 2026-07-28, and `sse` its first HTTP transport.",
    ),
    "read": _patterns("[get_*, list_*]", "Offered tools that have no effect."),
    "write": _patterns("[add_comment]", "Offered tools that have an effect; wins over `read`."),
    "insiders": Key(
        shape="lines",
        default="all tools",
        example="[merge_*]",
        about="Tools that an outsider's turn does not get. `[]` opens the whole server to it.",
    ),
    "approve": _patterns(
        "[merge_*]",
        "Tools whose every call a person must approve. "
        "None by default, because no tool writes unless `write` names it.",
    ),
    "idempotent": _patterns("[set_label]", "Writing tools that are safe to call again."),
    "keys": Key(
        shape="mapping",
        item=Key(shape="line", about=""),
        example="{charge: idempotency_key}",
        about="For each tool, the argument that receives an idempotency key.",
    ),
    "max_calls": Key(
        shape="mapping",
        item=Key(shape="integer", about="", minimum=1, maximum=10_000),
        example="{add_comment: 2}",
        about="For each tool, the most calls in one turn.",
    ),
    "max_tools": Key(
        shape="integer",
        default="100",
        minimum=1,
        maximum=2000,
        example="120",
        about="The most tools that `read` and `write` may match.",
    ),
    "shared": Key(
        shape="flag",
        default="false",
        example="true",
        about="Whether seats with the same command and environment use one process.",
    ),
    "per": Key(
        shape="line",
        choices=("seat", "conversation"),
        default="seat",
        example="conversation",
        about="`conversation` gives each conversation its own server, in its checkout if any.",
    ),
    "timeout_s": _seconds(60, 300, "Seconds that a call may take without a report of progress."),
    "max_timeout_s": _seconds(600, 1800, "Seconds that a call may take with reports of progress."),
    "start_timeout_s": _seconds(60, 120, "Time limit to start and list the tools, in seconds."),
    "idle_s": _seconds(300, 30, "Seconds without a call after which the server is stopped."),
}


class ServerAddress(Struct, frozen=True, kw_only=True):
    """How to reach a server, and as whom. Exactly one of `command` and `url` is set."""

    command: tuple[str, ...] = ()
    env: tuple[tuple[str, Secret], ...] = ()
    cwd: Literal["", "own", "company"] = ""
    url: str = ""
    headers: tuple[tuple[str, Secret], ...] = ()
    oauth: OAuthSpec | None = None
    protocol: Literal["auto", "initialize", "sse"] = "auto"


class ToolServerSpec(Struct, frozen=True, kw_only=True):
    """One MCP server of a seat, after inheritance. Tools are named by patterns with `*` and `?`.

    `secrets` holds the secrets among the variables that `env` and `headers` refer to.
    `insiders` is None if the file leaves the key out, and the whole server is then for insiders.
    """

    name: str
    address: ServerAddress = field(default_factory=ServerAddress)
    secrets: tuple[Secret, ...] = ()
    read: tuple[str, ...] = ()
    write: tuple[str, ...] = ()
    insiders: tuple[str, ...] | None = None
    approve: tuple[str, ...] = ()
    idempotent: tuple[str, ...] = ()
    keys: Mapping[str, str] = field(default_factory=dict)
    max_calls: Mapping[str, int] = field(default_factory=dict)
    max_tools: int = 100
    shared: bool = False
    per: Literal["seat", "conversation"] = "seat"
    timeout_s: float = 60.0
    max_timeout_s: float = 600.0
    start_timeout_s: float = 60.0
    idle_s: float = 300.0

    def own_name(self, pattern: str) -> str:
        """Return a rule's pattern without the `server__` that printed names have."""
        return pattern.removeprefix(f"{self.name}__")

    def may_write(self, pattern: str) -> bool:
        """Whether a tool that a rule's pattern names may be in `write`."""
        return any(_may_overlap(self.own_name(pattern), self.own_name(one)) for one in self.write)


type ToolServers = tuple[ToolServerSpec, ...]


LONGEST_NAME: Final = 32

_NAMES: Final = {
    "env": re.compile(r"[A-Za-z_][A-Za-z0-9_]*"),
    "headers": re.compile(r"[A-Za-z0-9][A-Za-z0-9_-]*"),
}

_NEEDS: Final = {
    "env": ("command", "; use `headers`"),
    "cwd": ("command", ""),
    "headers": ("url", "; use `env`"),
    "oauth": ("url", "; use `env`"),
}
"""The keys that fit only one kind of server, with the advice for the other kind."""

_WILDCARD: Final = re.compile(r"[*?\[]")
_SECRET_NAME: Final = re.compile(r"(?i)(secret|token|password|authorization|api[_-]?key)$")
_HAS_PASSWORD: Final = re.compile(r"://[^/]*:[^/]*@")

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
            report.add(entry.location, entry.path, f"no server {name!r} is inherited here{hint}")
    return tuple(servers[name] for name in sorted(servers))


def warn_of_rules(company: SectionValues, report: Report) -> None:
    """Warn of a restricting rule, such as `approve`, that matches nothing in `read` or `write`.

    It is only a warning, because only the running server knows its tools. If the rule then proves
    to be a typing mistake, the seat is held.
    """
    entries = [entry for level, _ in levels(company) for entry in level.named("tools").items()]
    offered: dict[str, set[str]] = {}
    for name, entry in entries:
        patterns = (*entry.lines("read"), *entry.lines("write"))
        offered.setdefault(name, set()).update(map(ToolServerSpec(name=name).own_name, patterns))
    for (name, entry), key in product(entries, RESTRICTING_RULES):
        for rule in entry.lines(key) if key in PATTERN_LISTS else _entries(entry, key).values:
            tool_pattern = ToolServerSpec(name=name).own_name(rule)
            if not any(_may_overlap(tool_pattern, pattern) for pattern in offered[name]):
                hint = nearest(tool_pattern, sorted(offered[name]))
                problem = f"{shown(rule)} matches no tool in `read` or `write`{hint}"
                report.warn(*entry.at(key), problem)


def _may_overlap(first: str, second: str) -> bool:
    """Whether some tool name may match both patterns. Two with wildcards are assumed to."""
    if _WILDCARD.search(first) and _WILDCARD.search(second):
        return True
    return fnmatchcase(first, second) or fnmatchcase(second, first)


def _server(
    name: str, entry: SectionValues, inherited: ToolServerSpec | None, report: Report
) -> ToolServerSpec:
    """Return one server: the inherited one, if any, with this level's entry applied.

    Lists and mappings add to the inherited ones. Other keys replace them.
    """
    if inherited is None:
        _check_new(name, entry, report)
    outer = inherited or ToolServerSpec(name=name)
    lists = {
        key: tuple(dict.fromkeys((*(getattr(outer, key) or ()), *entry.lines(key))))
        for key in PATTERN_LISTS
        if key in entry.values
    }
    keys = _entries(entry, "keys")
    max_calls = _entries(entry, "max_calls")
    spec = entry.onto(
        outer,
        address=_address(entry, outer, report),
        secrets=(*outer.secrets, *_secrets(entry)),
        keys={**outer.keys, **{tool: keys.line(tool) for tool in keys.values}},
        max_calls={
            **outer.max_calls,
            **{tool: int(max_calls.number(tool, 0)) for tool in max_calls.values},
        },
        **lists,
    )
    if spec.shared and spec.per == "conversation" and (entry.has("shared") or entry.has("per")):
        problem = "a server with `per: conversation` belongs to one seat; write `shared: false`"
        report.add(entry.location, entry.path, problem)
    return spec


def _check_new(name: str, entry: SectionValues, report: Report) -> None:
    if not entry.has("command") and not entry.has("url"):
        problem = f"no server {name!r} is inherited here, so `command` or `url` is needed"
        report.add(entry.location, entry.path, problem)
    if "__" in name or len(name) > LONGEST_NAME:
        problem = (
            f"a server's name has at most {LONGEST_NAME} characters and no '__', "
            "because its tools are named `server__tool`"
        )
        report.add(entry.location, entry.path, problem)


def _address(entry: SectionValues, server: ToolServerSpec, report: Report) -> ServerAddress:
    """Return the inherited address with the entry's keys applied.

    A new `command` drops an inherited `url` with its headers, and a new `url` drops an inherited
    `command` with its environment. Another host gets none of the inherited secrets.
    """
    outer = _without_foreign_secrets(entry, server, report)
    if entry.has("command") and entry.has("url"):
        report.add(entry.location, entry.path, "write either `command` or `url`, not both")
        return outer
    if "command" in entry.values:
        if not entry.lines("command"):
            report.add(*entry.at("command"), "the command is empty; its first word is the program")
        outer = ServerAddress(command=entry.lines("command"), env=outer.env, cwd=outer.cwd)
    if url := entry.line("url"):
        if fault := url_fault(url.partition("?")[0], TOOL_SERVER["url"].example):
            report.add(*entry.at("url"), f"{entry.written('url')} {fault}")
        outer = ServerAddress(url=url, headers=outer.headers, oauth=outer.oauth)
    env = {**dict(outer.env), **_values(entry, "env", report)}
    headers = {**dict(outer.headers), **_values(entry, "headers", report)}
    address = entry.onto(
        outer,
        command=outer.command,
        env=tuple(sorted(env.items())),
        url=outer.url,
        headers=tuple(sorted(headers.items())),
        oauth=read_oauth(entry, outer.oauth, report),
    )
    _check_transport(entry, address, report)
    return address


def _without_foreign_secrets(
    entry: SectionValues, server: ToolServerSpec, report: Report
) -> ServerAddress:
    """Return the inherited address, without its secrets if the entry replaces its host.

    A command's host is one that its words or its variables name. A host that is only added, such as
    a proxy, replaces none.
    """
    outer = server.address
    if url := entry.line("url"):
        if not outer.url or origin_of(url) == origin_of(outer.url):
            return outer
        is_restated = entry.has("headers") or entry.has("oauth")
        lost = [] if is_restated else [key for key in ("headers", "oauth") if getattr(outer, key)]
        kept = structs.replace(outer, headers=(), oauth=None)
    else:
        stated_env = _entries(entry, "env")
        old_env = {name: value.reveal() for name, value in outer.env}
        new_env = old_env | {name: stated_env.line(name) for name in stated_env.values}
        old = origins_in(outer.command, old_env)
        new = origins_in(entry.lines("command") or outer.command, new_env)
        if not (old - new and new - old):
            return outer
        secrets = [secret.reveal() for secret in server.secrets]
        dropped = {
            name
            for name, value in old_env.items()
            if suggests_secret(name) or any(secret in value for secret in secrets)
        }
        lost = sorted(dropped - stated_env.values.keys())
        kept = structs.replace(outer, env=tuple(one for one in outer.env if one[0] not in dropped))
    if lost:
        names = " and ".join(f"`{name}`" for name in lost)
        problem = f"this is another host, so it does not inherit {names}; write that here too"
        report.warn(entry.location, entry.path, f"{problem}, with an empty value if it needs none")
    return kept


def _check_transport(entry: SectionValues, address: ServerAddress, report: Report) -> None:
    for key, (needs, instead) in _NEEDS.items():
        other = "command" if needs == "url" else "url"
        if entry.has(key) and getattr(address, other):
            report.add(*entry.at(key), f"a server with a `{other}` has no `{key}`{instead}")
    if address.command and entry.line("protocol") == "sse":
        report.add(*entry.at("protocol"), "`sse` needs a `url`")
    if address.url and address.oauth and any(map(entry.has, ("url", "headers", "oauth"))):
        if "authorization" in dict(address.headers):
            report.add(
                entry.location, entry.path, "write either `oauth` or the header Authorization"
            )
        if not url_fault(address.url.partition("?")[0], "") and (why := unencrypted(address.url)):
            report.add(*entry.at("url"), f"with `oauth`, the `url` {why}")


def _values(entry: SectionValues, key: str, report: Report) -> dict[str, Secret]:
    """Read `env` or `headers`. Header names are lower-cased, because HTTP ignores their case."""
    entries = _entries(entry, key)
    values: dict[str, Secret] = {}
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
            values[name.lower()] = Masked(value.strip())
        else:
            values[name] = Masked(value)
    return values


def _secrets(entry: SectionValues) -> list[Secret]:
    """Return the values of the variables in `env` and `headers` that count as secrets.

    A setting such as `production` does not, nor a short value such as `1`: hiding it would also
    hide unrelated text.
    """
    blocks = (_entries(entry, "env"), _entries(entry, "headers"))
    # Even a plain word is a secret in `Authorization: Bearer ${NAME}`, or as a URL's password.
    as_secrets = {
        name
        for block in blocks
        for key, typed in block.typed.items()
        for name in referenced(typed)
        if suggests_secret(key) or _HAS_PASSWORD.search(block.line(key))
    }
    return [
        value
        for block in blocks
        for name, value in block.variables.items()
        if name not in _PUBLIC
        and len(value.reveal()) >= MIN_LENGTH
        and (name in as_secrets or not is_setting(name, value.reveal()))
    ]


def _entries(entry: SectionValues, key: str) -> SectionValues:
    return entry.record(key) or SectionValues(entry.location, entry.path)


SECTION: Final = CompanySection(
    inherited={"tools": TOOLS}, tables={"tools": TOOL_SERVER, "oauth": TOOL_OAUTH}
)
