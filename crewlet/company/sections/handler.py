"""`handler`: what runs a seat's turns. A role's handler replaces the company's."""

import re
from typing import Final

from msgspec import Struct

from crewlet.company.key import Key
from crewlet.company.problems import Report
from crewlet.company.reader import SectionValues
from crewlet.company.section import CompanySection, Field
from crewlet.company.sections.agent import AGENT, AgentSpec, check_agent_models, read_agent
from crewlet.company.sections.endpoint import OPENAI, ModelEndpoint, read_endpoint
from crewlet.company.sections.program import ACP, PROGRAM, ProgramSpec, read_program

KINDS: Final = ("python", "command", "openai", "agent", "program")
_PYTHON: Final = re.compile(r"[A-Za-z_]\w*(\.[A-Za-z_]\w*)*:[A-Za-z_]\w*(\.[A-Za-z_]\w*)*")


TURN_TIMEOUT_S: Final = 1800.0
"""Default time limit of a turn, in seconds. It equals the ack window of a mailbox."""

RUN_TIMEOUT_S: Final = 4 * 3600.0
MAX_RUN_S: Final = 24 * 3600.0
"""The default and the longest time limit of a detached program."""


class HandlerSpec(Struct, frozen=True, kw_only=True):
    """A seat's handler. Exactly one of `python`, `command`, `openai`, `agent`, `program` is set.

    `python` is a `module:function`. `command` is an argument list, never a shell line. A turn fails
    if it takes longer than `timeout_s` seconds.
    """

    python: str = ""
    command: tuple[str, ...] = ()
    openai: ModelEndpoint | None = None
    agent: AgentSpec | None = None
    program: ProgramSpec | None = None
    timeout_s: float = TURN_TIMEOUT_S


_HANDLER: Final = {
    "python": Key(
        example="crewlet.demo.handler:work", about="A Python function, as `module:function`."
    ),
    "command": Key(
        shape="command",
        example="[python, work.py]",
        about="A program and its arguments; a text is split at spaces, no shell is involved.",
    ),
    "openai": Key(
        shape="table", of="openai", about="A model behind an OpenAI-compatible endpoint."
    ),
    "agent": Key(shape="table", of="agent", about="An agent that uses the company's `models`."),
    **PROGRAM,
    "timeout_s": Key(
        shape="number",
        default="1800; for a detached `program`, 14400",
        minimum=0.01,
        maximum=MAX_RUN_S,
        example="300",
        about="Time limit of one turn, in seconds. Above 1800 only for a detached `program`.",
    ),
}


def read_handler(record: SectionValues, report: Report) -> HandlerSpec | None:
    """Return the handler of a role or of the company, or None if it has no `handler` key."""
    handler = record.record("handler")
    if handler is None:
        return None
    python = handler.line("python")
    command = handler.lines("command")
    stated = [kind for kind in KINDS if handler.has(kind)]
    if len(stated) != 1:
        stated_text = " and ".join(f"`{kind}`" for kind in stated) or "none"
        kinds = ", ".join(f"`{kind}`" for kind in KINDS[:-1]) + f" and `{KINDS[-1]}`"
        report.add(
            handler.location, handler.path, f"exactly one of {kinds} is needed; found {stated_text}"
        )
    elif python and _PYTHON.fullmatch(python) is None:
        report.add(
            *handler.at("python"),
            f"{handler.written('python')} names no function; write `module:function`",
        )
    elif handler.has("command") and not command and "command" in handler.values:
        report.add(*handler.at("command"), "the command is empty; its first word is the program")
    endpoint = handler.record("openai")
    agent = handler.record("agent")
    for name in () if handler.has("program") else filter(handler.has, PROGRAM):
        report.add(*handler.at(name), f"`{name}` belongs to `program`{_indent_hint(handler, name)}")
    detached = handler.has("program") and handler.flag("detach", default=True)
    if not detached and handler.number("timeout_s", 0) > TURN_TIMEOUT_S:
        problem = (
            "a number from 0.01 to 1800 is needed here; only a detached `program` may take more"
        )
        report.add(*handler.at("timeout_s"), problem)
    return handler.onto(
        HandlerSpec(timeout_s=RUN_TIMEOUT_S if detached else TURN_TIMEOUT_S),
        openai=None if endpoint is None else read_endpoint(endpoint, report),
        agent=None if agent is None else read_agent(agent, report),
        program=read_program(handler, report) if handler.has("program") else None,
    )


def _indent_hint(handler: SectionValues, name: str) -> str:
    """Name the section in which a misplaced key is valid, as the end of a message."""
    for kind, keys in (("openai", OPENAI), ("agent", AGENT)):
        if handler.has(kind) and name in keys:
            return f"; indent it below `{kind}`"
    return ""


def _company_handler(company: SectionValues, report: Report) -> HandlerSpec | None:
    check_agent_models(company, report)
    return read_handler(company, report)


SECTION: Final = CompanySection(
    tables={
        "company": {
            "handler": Key(shape="table", of="handler", about="Default handler of all agents."),
        },
        "role": {
            "handler": Key(
                shape="table", of="handler", default="the company's", about="Runs the seat's turns."
            ),
        },
        "handler": _HANDLER,
        "openai": OPENAI,
        "agent": AGENT,
        "program": ACP,
    },
    fields={"handler": Field(lambda company, seats: _company_handler(company, seats.report))},
)
