"""The preset for any agent that speaks the Agent Client Protocol (ACP).

The node starts `acp_client.py`, which runs the agent and prints the lines that are read here.
"""

import json
import sys
from collections.abc import Iterator, Sequence
from functools import partial
from importlib.util import find_spec
from pathlib import Path
from typing import Final

import msgspec

from crewlet.agents.conversation.rows import Output
from crewlet.agents.models.reply import Json
from crewlet.agents.programs.claude import CLAUDE
from crewlet.agents.programs.codex import CODEX
from crewlet.agents.programs.gemini import GEMINI
from crewlet.agents.programs.preset import Invocation, Job, Preset, Report, json_lines, text_at
from crewlet.common.extras import extra_command
from crewlet.company.sections.program import ProgramSpec
from crewlet.turns.contract.turn import Misconfigured

_VENDORS: Final = {
    "anthropic": (CLAUDE, "ANTHROPIC_API_KEY"),
    "openai": (CODEX, "OPENAI_API_KEY"),
    "gemini": (GEMINI, "GEMINI_API_KEY"),
}
"""For each `api`, the preset that describes that API, and the usual variable for its key."""


def missing() -> Misconfigured | None:
    """Return the outcome for a node that lacks the `acp` package, or None if it is installed."""
    if find_spec("acp") is not None:
        return None
    fix = f"install it on this node: {extra_command('agents')}"
    return Misconfigured("`acp` needs the package agent-client-protocol", fix)


def preset_for(spec: ProgramSpec) -> Preset:
    """Return the preset for an ACP agent. Without `api`, its requests bypass the gateway."""
    vendor, key_variable = _VENDORS.get(spec.api, (None, ""))
    url_variable = vendor.url_variable if vendor else ""
    return Preset(
        api=vendor.api if vendor else None,
        url_variable=url_variable,
        key_variable=key_variable,
        invocation=partial(_invocation, url_variable),
        client=_client,
        report=_report,
        rows=_rows,
        text_piece=lambda line: text_at(line, "piece"),
        transcript=None,
        started_session=_session,
    )


def _invocation(url_variable: str, job: Job) -> Invocation:
    urls = dict.fromkeys((url_variable, "CREWLET_MODEL_URL"), job.model_url) if url_variable else {}
    return Invocation(args=[*job.spec.acp[1:], *job.spec.args], variables=urls)


def _client(job: Job, agent: Sequence[str], text: str) -> tuple[list[str], str]:
    """Return the command line and the input of `acp_client.py`.

    It is given the node's `sys.path`, because it runs with the program's home folder.
    """
    task = {
        "path": [entry for entry in sys.path if entry.startswith("/")],
        "agent": agent,
        "session": job.session_id if job.resume else "",
        "model": job.spec.model,
        "mcp_url": job.mcp_url,
        "access": job.access,
        "tools": job.tools,
        "text": text,
    }
    return [sys.executable, "-I", str(Path(__file__).with_name("acp_client.py"))], json.dumps(task)


def _rows(line: Json) -> Iterator[Output]:
    if "step" in line:
        yield msgspec.convert(line["step"], Output)


def _session(stdout: str) -> str:
    return next(filter(None, (text_at(line, "session") for line in json_lines(stdout))), "")


def _report(stdout: str, stderr: str) -> Report | None:
    end = next((line["end"] for line in json_lines(stdout) if "end" in line), None)
    if end is None:
        return None
    answer = text_at(end, "answer")
    error = text_at(end, "error")
    return Report(answer=answer, error=error, session_id=_session(stdout))
