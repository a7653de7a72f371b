"""Reads and validates a `handler` block: `python`, `command`, `openai`, `agent` or `program`."""

from __future__ import annotations

import re
from collections.abc import Iterable
from typing import Final

import msgspec

from crewlet.company.agent import AGENT, AgentSpec
from crewlet.company.endpoint import (
    BASE_URL,
    OPENAI,
    OWN_FIELDS,
    REASONING_TIMEOUT_S,
    REQUEST_TIMEOUT_S,
    ROUNDS,
    ModelEndpoint,
)
from crewlet.company.model import HandlerSpec
from crewlet.company.problems import Report, nearest, shown
from crewlet.company.program import MAX_COST_USD, PROGRAM, RESERVE_TOKENS, ProgramSpec
from crewlet.company.read_integrations import url_fault
from crewlet.company.reader import SectionValues
from crewlet.company.secret import Secret

KINDS: Final = ("python", "command", "openai", "agent", "program")

_PYTHON: Final = re.compile(r"[A-Za-z_]\w*(\.[A-Za-z_]\w*)*:[A-Za-z_]\w*(\.[A-Za-z_]\w*)*")
_VARIABLE: Final = re.compile(r"[A-Za-z_][A-Za-z0-9_]*")
_KEY: Final = re.compile(r"[!-~]+")


def read_handler(record: SectionValues, report: Report) -> HandlerSpec | None:
    """Return the handler of a role or of the company, or None if it has no `handler` key."""
    handler = record.record("handler")
    if handler is None:
        return None
    python, command = handler.line("python"), handler.lines("command")
    stated = [kind for kind in KINDS if handler.has(kind)]
    if len(stated) != 1:
        found = " and ".join(f"`{kind}`" for kind in stated) or "none"
        kinds = ", ".join(f"`{kind}`" for kind in KINDS[:-1]) + f" and `{KINDS[-1]}`"
        report.add(handler.mark, handler.path, f"exactly one of {kinds} is needed; found {found}")
    elif python and _PYTHON.fullmatch(python) is None:
        report.add(
            *handler.at("python"),
            f"{handler.written('python')} names no function; write `module:function`",
        )
    elif handler.has("command") and not command and "command" in handler.values:
        report.add(*handler.at("command"), "the command is empty; its first word is the program")
    endpoint, agent = handler.record("openai"), handler.record("agent")
    timeout_s = handler.number("timeout_s", HandlerSpec().timeout_s)
    return HandlerSpec(
        python=python,
        command=command,
        openai=None if endpoint is None else read_endpoint(endpoint, report),
        agent=None if agent is None else _agent(agent, report),
        program=_program(handler, report),
        timeout_s=float(timeout_s),
    )


def _program(handler: SectionValues, report: Report) -> ProgramSpec | None:
    if not handler.has("program"):
        for name in filter(handler.has, PROGRAM):
            report.add(*handler.at(name), f"`{name}` belongs to `program`{_where(handler, name)}")
        return None
    url, key = _access(handler, report)
    for name in handler.lines("pass_env"):
        if _VARIABLE.fullmatch(name) is None:
            problem = "a list of variable names is needed here, without `$` and without values"
            report.add(*handler.at("pass_env"), problem)
    return ProgramSpec(
        name=handler.line("program"),
        model=handler.line("model"),
        key=key,
        base_url=url,
        system=handler.line("system").strip(),
        executable=handler.line("executable"),
        args=handler.lines("args"),
        pass_env=handler.lines("pass_env"),
        max_cost_usd=float(handler.number("max_cost_usd", MAX_COST_USD)),
        reserve_tokens=int(handler.number("reserve_tokens", RESERVE_TOKENS)),
    )


def _where(handler: SectionValues, name: str) -> str:
    """Name the section in which a misplaced key is valid, as the end of a message."""
    for kind, keys in (("openai", OPENAI), ("agent", AGENT)):
        if handler.has(kind) and name in keys:
            return f"; indent it below `{kind}`"
    return ""


def check_agent_models(
    company: SectionValues, roles: Iterable[SectionValues], report: Report
) -> None:
    """Report each name in an `agent.models` that the company's `models` lacks."""
    known = company.named("models")
    for record in (company, *roles):
        handler = record.record("handler")
        agent = None if handler is None else handler.record("agent")
        if agent is None:
            continue
        for name in agent.lines("models"):
            if name not in known:
                hint = nearest(name, known) or "; define it under `models:`"
                report.add(*agent.at("models"), f"no model is called {shown(name)}{hint}")


def _agent(record: SectionValues, report: Report) -> AgentSpec:
    models = record.lines("models")
    if not models and "models" in record.values:
        report.add(*record.at("models"), "the list is empty; name one of the company's `models`")
    return AgentSpec(
        models=tuple(dict.fromkeys(models)),
        system=record.line("system").strip(),
        rounds=int(record.number("rounds", 0)),
        max_tokens=int(record.number("max_tokens", 0)),
        max_cost_usd=float(record.number("max_cost_usd", 0)),
    )


def _access(record: SectionValues, report: Report) -> tuple[str, Secret | None]:
    """Return `base_url` and `key`, and report their faults."""
    url, key = record.line("base_url"), record.secret("key")
    if url and (fault := url_fault(url, BASE_URL)):
        report.add(*record.at("base_url"), f"{record.written('base_url')} {fault}")
    if key is not None and _KEY.fullmatch(key.reveal()) is None:
        report.add(*record.at("key"), "the API key must be printable ASCII without spaces")
    return url, key


def read_endpoint(record: SectionValues, report: Report) -> ModelEndpoint:
    url, key = _access(record, report)
    temperature = float(record.number("temperature", 0)) if record.has("temperature") else None
    timeout_s = REASONING_TIMEOUT_S if record.has("reasoning_effort") else REQUEST_TIMEOUT_S
    return ModelEndpoint(
        model=record.line("model"),
        base_url=url or BASE_URL,
        key=key,
        system=record.line("system").strip(),
        temperature=temperature,
        request_timeout_s=float(record.number("request_timeout_s", timeout_s)),
        rounds=int(record.number("rounds", ROUNDS)),
        api="responses" if record.line("api") == "responses" else "chat",
        tools=record.flag("tools", True),
        reasoning_effort=record.line("reasoning_effort"),
        max_completion_tokens=int(record.number("max_completion_tokens", 0)) or None,
        extra_body=_extra_body(record, report),
    )


def _extra_body(record: SectionValues, report: Report) -> str:
    text = record.line("extra_body").strip()
    try:
        fields = msgspec.json.decode(text or "{}", type=dict[str, object])
    except (msgspec.MsgspecError, UnicodeError, RecursionError):
        example = """'{"top_p": 0.9}'"""
        report.add(*record.at("extra_body"), f"a JSON object is needed here, such as {example}")
        return ""
    if taken := [name for name in OWN_FIELDS if name in fields]:
        report.add(*record.at("extra_body"), f"crewlet sets `{taken[0]}` itself; leave it out")
    return text
