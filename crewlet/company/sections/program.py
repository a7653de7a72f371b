"""`program` and the keys beside it in a `handler` block: an agent program of a vendor."""

import re
from fnmatch import fnmatchcase
from typing import Final
from urllib.parse import urlsplit

from msgspec import Struct

from crewlet.company.key import Key
from crewlet.company.problems import Report
from crewlet.company.reader import SectionValues
from crewlet.company.secret import Secret
from crewlet.company.sections.endpoint import check_access

PACKAGES: Final = {
    "claude": "@anthropic-ai/claude-code",
    "codex": "@openai/codex",
    "gemini": "@google/gemini-cli",
}
"""The npm package of each program."""

PROGRAMS: Final = tuple(PACKAGES)
_FAMILIES: Final = ("fable", "opus", "sonnet", "haiku", "pro", "flash", "flash-lite")
"""Aliases that stand for one family of models, unlike an alias such as `auto`."""
MAX_COST_USD: Final = 5.0
RESERVE_TOKENS: Final = 500_000
STALL_S: Final = 900.0
ORPHAN_TIMEOUT_S: Final = 900.0


class ProgramSpec(Struct, frozen=True, kw_only=True):
    """One of PROGRAMS, or `acp` for the agent whose command is `acp`.

    Without `key`, the vendor's usual variable of the node is used.
    """

    name: str
    model: str = ""
    key: Secret | None = None
    base_url: str = ""
    system: str = ""
    executable: str = ""
    args: tuple[str, ...] = ()
    pass_env: tuple[str, ...] = ()
    max_cost_usd: float = MAX_COST_USD
    reserve_tokens: int = RESERVE_TOKENS
    other_models: tuple[str, ...] = ()
    acp: tuple[str, ...] = ()
    api: str = ""
    detach: bool = True
    stall_s: float = STALL_S
    orphan_timeout_s: float = ORPHAN_TIMEOUT_S
    other_fields: tuple[str, ...] = ()

    @property
    def command(self) -> tuple[str]:
        """The program's executable, without arguments."""
        return (self.acp[0] if self.acp else self.executable or self.name,)

    @property
    def has_one_model(self) -> bool:
        """Whether `model` names a model or a family. Other aliases let the program choose."""
        model = self.model.partition("[")[0]
        return model in _FAMILIES or bool(re.search(r"\d", model) and not model.startswith("auto"))

    def names_model(self, asked: str) -> bool:
        """Whether `model` or `other_models` allows the model `asked`.

        An alias, which has no digit, allows every name that contains it: `sonnet` allows
        `claude-sonnet-5-5`. A full name allows itself, with or without a date at its end. A suffix
        such as `[1m]` in `model` is ignored.
        """
        model = self.model.partition("[")[0]
        is_alias = model and not re.search(r"\d", model)
        if (
            (model in asked)
            if is_alias
            else re.fullmatch(rf"{re.escape(model)}(-[\d-]{{8,}})?", asked)
        ):
            return True
        return any(fnmatchcase(asked, pattern) for pattern in self.other_models)


ACP: Final = {
    "acp": Key(
        shape="command",
        required=True,
        example="[gemini, --acp]",
        about="An agent that speaks the Agent Client Protocol, and its arguments.",
    ),
    "api": Key(
        choices=("anthropic", "openai", "gemini"),
        default="none; the agent reaches its models by itself",
        example="gemini",
        about="The API of its models, which the gateway then serves and meters. "
        "Only you know it; without it, `workspace.network` must list the provider.",
    ),
}

PROGRAM: Final = {
    "program": Key(
        shape="table",
        choices=PROGRAMS,
        of="program",
        example="claude",
        about="An agent program of a vendor, or the keys of `program`.",
    ),
    "model": Key(default="the program's", example="sonnet", about="The program's model."),
    "other_models": Key(
        shape="lines",
        default="none with `model` in the sandbox, else any",
        example='["claude-haiku-*"]',
        about="The models that the program may use beside `model`. "
        "Without `model`, the program chooses, and `max_cost_usd` limits it.",
    ),
    "other_fields": Key(
        shape="lines",
        example="[service_tier]",
        about="Further fields that its model requests may have in the sandbox.",
    ),
    "key": Key(
        shape="secret",
        default="the vendor's usual variable, unless `base_url` names another machine",
        example="${FIXER_API_KEY}",
        about="The program's API key; must come from an environment variable.",
    ),
    "base_url": Key(
        default="the vendor's",
        example="http://127.0.0.1:4000",
        about="Base URL of the program's model endpoint.",
    ),
    "system": Key(
        shape="text",
        example="Run the tests before you commit",
        about="Text placed before the role's description that the program reads.",
    ),
    "executable": Key(
        default="the program's name, on the PATH",
        example="./node_modules/.bin/claude",
        about="The program's file.",
    ),
    "args": Key(
        shape="lines", example="[--effort, high]", about="Further arguments of the program."
    ),
    "pass_env": Key(
        shape="lines",
        example="[GH_TOKEN]",
        about="Names of further variables of the node that the program gets.",
    ),
    "max_cost_usd": Key(
        shape="number",
        default=f"{MAX_COST_USD:g}",
        minimum=0.01,
        maximum=10_000,
        example="2",
        about="USD after which one run of the program may make no further request.",
    ),
    "reserve_tokens": Key(
        shape="integer",
        default=str(RESERVE_TOKENS),
        minimum=1,
        maximum=1_000_000_000,
        example="100000",
        about="A run starts only if the budgets have room for a part of these tokens.",
    ),
    "detach": Key(
        shape="flag",
        default="true",
        example="false",
        about="Whether the program outlives a restart of its node. "
        "Meanwhile its requests to models, tools and hosts wait.",
    ),
    "stall_s": Key(
        shape="number",
        default=f"{STALL_S:g}",
        minimum=0.01,
        maximum=86_400,
        example="3600",
        about="Seconds without output or a request after which `run_stalled` is raised.",
    ),
    "orphan_timeout_s": Key(
        shape="number",
        default=f"{ORPHAN_TIMEOUT_S:g}",
        minimum=0.01,
        maximum=86_400,
        example="120",
        about="Seconds for which a detached program waits for its node.",
    ),
}


_VARIABLE: Final = re.compile(r"[A-Za-z_][A-Za-z0-9_]*")
_VENDORS: Final = re.compile(r"ANTHROPIC|CLAUDE|OPENAI|CODEX|GEMINI")
_HOSTS_OF_USUAL_KEYS: Final = (
    *("api.anthropic.com", "api.openai.com", "generativelanguage.googleapis.com"),
    *("localhost", "127.0.0.1", "::1"),
)


def takes_usual_key(base_url: str) -> bool:
    """Whether a key from a vendor's usual variable may go there: to a vendor or this machine."""
    try:
        return not base_url or urlsplit(base_url).hostname in _HOSTS_OF_USUAL_KEYS
    except ValueError:
        return False


def read_program(handler: SectionValues, report: Report) -> ProgramSpec:
    """Read a `handler` whose `program` is a vendor's name, or a table with an `acp` command."""
    check_access(handler, report)
    is_keyless = not handler.has("key") and not any(map(_VENDORS.match, handler.lines("pass_env")))
    has_vendor = not handler.record("program") or handler.block("program").has("api")
    if has_vendor and is_keyless and not takes_usual_key(handler.line("base_url")):
        problem = "this host does not get the vendor's usual variable; write `key: ${NAME}`"
        report.warn(*handler.at("base_url"), problem)
    for name in handler.lines("pass_env"):
        if _VARIABLE.fullmatch(name) is None:
            problem = "a list of variable names is needed here, without `$` and without values"
            report.add(*handler.at("pass_env"), problem)
    if (agent := handler.record("program")) is None:
        return handler.onto(ProgramSpec(name=handler.line("program")))
    if agent.has("acp") and agent.values.get("acp", ("",)) == ():
        report.add(*agent.at("acp"), "the command is empty; its first word is the program")
    if handler.has("executable"):
        report.add(*handler.at("executable"), "the first word of `acp` is the program's file")
    for name in () if agent.has("api") else filter(handler.has, ("key", "base_url")):
        report.add(*handler.at(name), f"`{name}` needs `api` beside `acp`")
    return handler.onto(ProgramSpec(name="acp", acp=agent.lines("acp"), api=agent.line("api")))
