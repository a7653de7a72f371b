"""The preset for Codex CLI: how to start it, and how to read its output."""

import json
from collections.abc import Iterator
from typing import Final

from msgspec import structs

from crewlet.agents.conversation.rows import Output
from crewlet.agents.gateway import providers
from crewlet.agents.models.reply import Json, Usage, count_at
from crewlet.agents.programs.preset import (
    Invocation,
    Job,
    Preset,
    Report,
    call_row,
    json_lines,
    result_row,
    status_in,
    text_at,
)

# Codex's `sandbox_mode` for each `access`. With `shell` it runs in crewlet's sandbox, inside which
# it cannot start its own.
_SANDBOX: Final = {"none": "read-only", "edit": "workspace-write", "shell": "danger-full-access"}

_QUESTIONS: Final = (
    "No user reads or answers your messages while you work. To ask a person, call `ask_person` of "
    "the MCP server `crewlet`, and no other tool."
)
"""An instruction for the model.

Some models come with a tool that sends messages to the user, and no setting removes it.
"""

_ARGUMENTS: Final = {
    "command_execution": ("command",),
    "file_change": ("changes",),
    "mcp_tool_call": ("server", "tool", "arguments"),
    "web_search": ("query",),
}
"""The types of Codex's output items that are tool calls, each with its argument fields."""


def _invocation(job: Job) -> Invocation:
    args = [
        *(("exec", "resume") if job.resume else ("exec",)),
        *("--json", "--skip-git-repo-check"),
        *(("--model", job.spec.model) if job.spec.model else ()),
        *job.spec.args,
        *((job.session_id,) if job.resume else ()),
        "-",
    ]
    return Invocation(
        args=args,
        variables={"CODEX_HOME": str(job.home / ".codex")},
        files={".codex/config.toml": "\n".join(_settings(job)) + "\n"},
    )


def _settings(job: Job) -> Iterator[str]:
    """Yield the lines of Codex's `config.toml`."""
    yield f'sandbox_mode = "{_SANDBOX[job.access]}"'
    yield 'approval_policy = "never"'
    yield 'web_search = "disabled"'
    yield "check_for_update_on_startup = false"
    yield "allow_login_shell = false"  # /etc/profile would replace the PATH
    yield "analytics.enabled = false"
    # Hide only the API key from Codex's commands. Its default filter would also hide variables that
    # the user has listed in `pass_env`.
    yield "shell_environment_policy.ignore_default_excludes = true"
    yield 'shell_environment_policy.exclude = ["CODEX_API_KEY"]'
    yield "features.unbounded_connection_retries = false"  # the node waits out an outage
    yield "features.plugins = false"  # or each start would fetch their lists from three hosts
    yield "tools.experimental_request_user_input.enabled = false"
    yield f"developer_instructions = {_toml(_QUESTIONS)}"
    if job.access == "none":
        yield "features.shell_tool = false"
    if job.access == "edit":
        # Its own sandbox protects `.git` and closes the network, so git could not commit or push.
        yield f"sandbox_workspace_write.writable_roots = {_toml(list(map(str, job.git_folders)))}"
        yield "sandbox_workspace_write.network_access = true"
    yield 'model_provider = "crewlet"'
    yield "[model_providers.crewlet]"
    yield 'name = "crewlet"'
    yield f"base_url = {_toml(job.model_url)}"
    yield 'env_key = "CODEX_API_KEY"'
    yield "request_max_retries = 1"
    yield "stream_max_retries = 1"
    yield "[mcp_servers.crewlet]"
    yield f"url = {_toml(job.mcp_url)}"
    yield "required = true"
    # Otherwise the model must search for the seat's tools, and call them from a script.
    yield 'omit_tools_from = ["deferred", "code_mode"]'
    yield 'default_tools_approval_mode = "approve"'
    yield "startup_timeout_sec = 60"
    yield "tool_timeout_sec = 1800"  # the node limits each call itself


def _toml(value: object) -> str:
    """Return a string or a list of strings as TOML, which writes them as JSON does."""
    return json.dumps(value, ensure_ascii=False)


def _rows(line: Json) -> Iterator[Output]:
    """Turn one JSON line of Codex's output into rows: a text, or a call and its result."""
    item = line.get("item")
    is_over = line.get("type") == "item.completed"
    if not isinstance(item, dict):
        return
    kind = text_at(item, "type")
    id = text_at(item, "id")
    if kind == "agent_message" and is_over:
        yield Output(kind="text", text=text_at(item, "text").strip())
    elif kind in _ARGUMENTS and item.get("server") != "crewlet":
        yield call_row(kind, {name: item.get(name) for name in _ARGUMENTS[kind]}, id)
        if is_over:
            failed = item.get("status") in ("failed", "declined")
            yield result_row(text_at(item, "aggregated_output"), id, failed=failed)


def _report(stdout: str, stderr: str) -> Report | None:
    """Read the result of a run from its output. Returns None if Codex's turn has not ended."""
    report = Report()
    ended = False
    answers: list[str] = []
    for line in json_lines(stdout):
        match line.get("type"):
            case "thread.started":
                report = structs.replace(report, session_id=text_at(line, "thread_id"))
            case "item.completed" if text_at(line, "item", "type") == "agent_message":
                text = text_at(line, "item", "text")
                report = structs.replace(report, answer="\n\n".join([*answers, text]))
                # Newer models also answer while they work, and do not repeat that at the end.
                if text_at(line, "item", "phase") == "final_answer":
                    answers.append(text)
            case "item.started" | "item.completed" if text_at(line, "item", "type") in _ARGUMENTS:
                # Other words before a call only say what the model is about to do.
                report = structs.replace(report, answer="\n\n".join(answers))
            case "turn.completed":
                report = structs.replace(report, usage=_usage(line))
                ended = True
            case "turn.failed":
                error = text_at(line, "error", "message") or "an unnamed error"
                report = structs.replace(report, error=error, status=status_in(error))
                ended = True
    return report if ended else None


def _usage(found: object) -> Usage:
    names = ("input_tokens", "output_tokens", "cached_input_tokens", "cache_write_input_tokens")
    return Usage(*(count_at(found, "usage", name) for name in names))


def _started_session(stdout: str) -> str:
    started = (line for line in json_lines(stdout) if line.get("type") == "thread.started")
    return text_at(next(started, None), "thread_id")


CODEX: Final = Preset(
    api=providers.OPENAI,
    url_variable="OPENAI_BASE_URL",
    key_variable="CODEX_API_KEY",
    other_keys={"OPENAI_API_KEY": "CODEX_API_KEY"},
    invocation=_invocation,
    report=_report,
    rows=_rows,
    transcript=lambda session_id: f".codex/sessions/*/*/*/rollout-*{session_id}.jsonl*",
    started_session=_started_session,
    own_instructions=("AGENTS.override.md", "AGENTS.md"),
    session_usage=True,
    keeps_failed_run=lambda report: True,
)
