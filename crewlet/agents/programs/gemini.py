"""The preset for Gemini CLI: how to start it, and how to read its output."""

import json
import re
from collections.abc import Iterator
from typing import Final

from crewlet.agents.conversation.rows import Output
from crewlet.agents.gateway import providers
from crewlet.agents.gateway.model import escaped
from crewlet.agents.models.reply import Json, Usage, count_at
from crewlet.agents.programs.preset import (
    NOT_SENT,
    Invocation,
    Job,
    Preset,
    Report,
    call_row,
    hooks_for,
    json_lines,
    result_row,
    status_in,
    text_at,
)

_APPROVAL: Final = {"none": "default", "edit": "auto_edit", "shell": "yolo"}
"""Gemini CLI's `--approval-mode` for each `access`."""
_HOOK: Final = "AfterTool"
_NO_KEY: Final = re.compile(r".*must specify the GEMINI_API_KEY.*")


def _invocation(job: Job) -> Invocation:
    args = [
        *("--output-format", "stream-json", "--skip-trust"),
        *("--resume" if job.resume else "--session-id", job.session_id),
        *("--allowed-mcp-server-names", "crewlet", "--approval-mode", _APPROVAL[job.access]),
        *(("--model", job.spec.model) if job.spec.model else ()),
        *job.spec.args,
        *("-p", ""),
    ]
    server = {"httpUrl": job.mcp_url}
    settings = {
        "general": {"enableAutoUpdate": False, "maxAttempts": 2},
        # It would load the nearest `.env` above its folder, which may be the company's.
        "advanced": {"ignoreLocalEnv": True},
        "privacy": {"usageStatisticsEnabled": False},
        "security": {"auth": {"selectedType": "gemini-api-key"}},
        "tools": {"allowed": ["run_shell_command(git)"] if job.access == "edit" else []},
        "mcpServers": {"crewlet": {**server, "trust": True}},
        **hooks_for(_HOOK, job.notes_command),
    }
    endpoint = {"GOOGLE_GEMINI_BASE_URL": job.model_url}
    return Invocation(
        args=args,
        variables={"GEMINI_CLI_NO_RELAUNCH": "1", **endpoint},  # one process instead of two
        files={
            ".gemini/settings.json": json.dumps(settings),
            ".gemini/GEMINI.md": escaped(job.system),
        },
    )


def _text_piece(line: Json) -> str:
    return text_at(line, "content") if line.get("role") == "assistant" else ""


def _rows(line: Json) -> Iterator[Output]:
    name = text_at(line, "tool_name")
    id = text_at(line, "tool_id")
    if line.get("type") == "tool_use" and not name.startswith("mcp_crewlet_"):
        yield call_row(name, line.get("parameters"), id)
    elif line.get("type") == "tool_result":
        text = text_at(line, "error", "message") or text_at(line, "output")
        yield result_row(text, id, failed=line.get("status") == "error")


def _report(stdout: str, stderr: str) -> Report | None:
    """Read the run's result from its output. Returns None if it has printed no result.

    The answer is the model's text after its last call. If Gemini CLI stops a run by itself, it
    still reports `success`. Such a run is recognised by a warning at its end, or by having
    neither a text nor a tool's result.
    """
    result = None
    session_id = ""
    error = ""
    pieces: list[str] = []
    text_has_ended = False
    ends_at_result = False
    for line in json_lines(stdout):
        if piece := _text_piece(line):
            pieces = [] if text_has_ended else pieces
            pieces.append(piece)
            error = ""
            ends_at_result = False
        text_has_ended = not piece
        match line.get("type"):
            case "init":
                session_id = text_at(line, "session_id")
            case "tool_result":
                pieces = []
                ends_at_result = True
            case "error":
                error = text_at(line, "message")
            case "result":
                result = line
    if result is None:
        return Report(error=matched[0]) if (matched := _NO_KEY.search(stderr)) else None
    stats = result.get("stats")
    models = stats.get("models") if isinstance(stats, dict) else None
    models = models if isinstance(models, dict) else {}
    read = count_at(stats, "input_tokens")
    whole = count_at(stats, "total_tokens")
    has_failed = result.get("status") != "success"
    gave_up = bool(error) and not has_failed
    if has_failed:
        unnamed = f"the run has the status {result.get('status')!r:.100}"
        error = text_at(result, "error", "message") or error or unnamed
    elif not (error or pieces or ends_at_result):
        error = NOT_SENT
    return Report(
        answer="" if error else "".join(pieces),
        session_id=session_id,
        model=max(models, key=lambda name: count_at(models[name], "total_tokens"), default=""),
        usage=Usage(read, max(0, whole - read), count_at(stats, "cached")),  # with its thoughts
        error=error,
        status=status_in(error),
        gave_up=gave_up,
        ends_at_result=ends_at_result,
    )


def _keeps_failed_run(report: Report) -> bool:
    """Whether Gemini CLI has kept this failed run in its session.

    It keeps a run that the vendor's error has ended, and removes one that was cancelled.
    """
    return bool(report.status) and not (report.at_limit or report.gave_up)


GEMINI: Final = Preset(
    api=providers.GEMINI,
    url_variable="GOOGLE_GEMINI_BASE_URL",
    key_variable="GEMINI_API_KEY",
    invocation=_invocation,
    report=_report,
    rows=_rows,
    text_piece=_text_piece,
    escaped=escaped,
    takes_system=lambda spec: True,
    hook_event=_HOOK,
    transcript=lambda session_id: f".gemini/tmp/*/chats/session-*{session_id[:8]}.json*",
    instruction_files=("AGENTS.md",),
    own_instructions=("GEMINI.md",),
    keeps_failed_run=_keeps_failed_run,
)
