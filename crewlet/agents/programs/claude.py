"""The preset for Claude Code: how to start it, and how to read its output."""

import json
from collections.abc import Iterator
from typing import Final

from crewlet.agents.conversation.rows import Output
from crewlet.agents.gateway import providers
from crewlet.agents.models.answers.finish import finish_of
from crewlet.agents.models.reply import Json, Usage, count_at
from crewlet.agents.programs.preset import (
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
from crewlet.company.sections.program import ProgramSpec

_TOOLS: Final = "Bash,Edit,Glob,Grep,Read,Write"
_SERVERS: Final = ".claude/crewlet-mcp.json"
"""The file with the MCP settings.

They contain the gateway's secret URL, so they cannot be an argument, which other users can read.
"""

_SYSTEM: Final = ".claude/crewlet-system.txt"
_HOOKS: Final = ".claude/crewlet-hooks.json"
_HOOK: Final = "PostToolUse"

_ALLOWED: Final = {"none": "", "edit": ",Bash(git *)", "shell": ",Bash"}
"""What each `access` adds to `--allowedTools`."""
_LIMIT: Final = "CLAUDE_CODE_MAX_OUTPUT_TOKENS"
_CACHE: Final = ("cacheReadInputTokens", "cacheCreationInputTokens")
_VARIABLES: Final = {
    # Without these two, Claude Code may start before the seat's tools are listed, or hide them.
    "ENABLE_TOOL_SEARCH": "false",
    "MCP_CONNECTION_NONBLOCKING": "false",
    "CLAUDE_CODE_DISABLE_ATTACHMENTS": "1",  # or `@path` in a message would attach that file
    "CLAUDE_CODE_DISABLE_BACKGROUND_TASKS": "1",  # or the process would outlive its answer
    "CLAUDE_CODE_DISABLE_AUTO_MEMORY": "1",  # the seat has its own, for all conversations
    "DISABLE_AUTOUPDATER": "1",
    "CLAUDE_CODE_DISABLE_NONESSENTIAL_TRAFFIC": "1",
    "CLAUDE_CODE_MAX_RETRIES": "2",  # the node waits out a longer outage
}


def _invocation(job: Job) -> Invocation:
    server = {"type": "http", "url": job.mcp_url}
    args = [
        *("-p", "--output-format", "stream-json", "--verbose"),
        *("--resume" if job.resume else "--session-id", job.session_id),
        *("--mcp-config", str(job.home / _SERVERS), "--strict-mcp-config"),
        *("--tools", "" if job.access == "none" else _TOOLS),
        *("--allowedTools", "mcp__crewlet" + _ALLOWED[job.access]),
        *("--permission-mode", "acceptEdits", "--permission-prompts", "none"),
        *("--setting-sources", "user"),  # a repository's settings could add hooks and permissions
        *("--settings", str(job.home / _HOOKS)),
        *(("--append-system-prompt-file", str(job.home / _SYSTEM)) if job.system else ()),
        *("--max-budget-usd", f"{job.max_cost_usd:.6f}"),
        *(("--model", job.spec.model) if job.spec.model else ()),
        *job.spec.args,
    ]
    variables = _VARIABLES | {"ANTHROPIC_BASE_URL": job.model_url}
    if _LIMIT not in job.spec.pass_env:
        variables[_LIMIT] = "32000"  # its own 128,000 would reserve dollars for each request
    return Invocation(
        args=args,
        variables=variables,
        files={
            _SERVERS: json.dumps({"mcpServers": {"crewlet": server}}),
            _HOOKS: json.dumps(hooks_for(_HOOK, job.notes_command)),
            _SYSTEM: job.system,
        },
    )


def _takes_system(spec: ProgramSpec) -> bool:
    """Whether the node may append to the system text.

    Claude Code appends only one text, and the seat's `args` may already give one.
    """
    return not any(arg.startswith("--append-system-prompt") for arg in spec.args)


def _rows(line: Json) -> Iterator[Output]:
    """Turn one JSON line of Claude Code's output into rows: texts, calls and their results."""
    message = line.get("message")
    for block in _blocks(message.get("content") if isinstance(message, dict) else None):
        match line.get("type"), block.get("type"):
            case "assistant", "text":
                yield Output(kind="text", text=text_at(block, "text").strip())
            case "assistant", "tool_use" if not text_at(block, "name").startswith("mcp__crewlet__"):
                yield call_row(text_at(block, "name"), block.get("input"), text_at(block, "id"))
            case "user", "tool_result":
                parts = (text_at(one, "text") for one in _blocks(block.get("content")))
                text = text_at(block, "content") or "\n".join(parts)
                id = block.get("tool_use_id")
                yield result_row(text, str(id), failed=bool(block.get("is_error")))


def _blocks(content: object) -> list[Json]:
    return [one for one in content if isinstance(one, dict)] if isinstance(content, list) else []


def _lacks_tools(stdout: str) -> bool:
    """Whether Claude Code has started without the seat's MCP server.

    It waits only 30 s for a server, and cannot be told to require one.
    """
    init = next((line for line in json_lines(stdout) if line.get("subtype") == "init"), {})
    servers = _blocks(init.get("mcp_servers"))
    return any(one.get("name") == "crewlet" and one.get("status") != "connected" for one in servers)


def _sign_of_unfinished_run(result: Json) -> str:
    """Return what shows that the run did not finish, although `is_error` is unset; or ''."""
    for field, good in (("subtype", "success"), ("terminal_reason", "completed")):
        if result.get(field) not in (None, good):
            return f"its {field} is {result[field]!r:.100}"
    stop = text_at(result, "stop_reason")
    return "" if finish_of(stop) == "whole" else f"its stop_reason is {stop!r:.100}"


def _report(stdout: str, stderr: str) -> Report | None:
    """Read the run's result from its output. Returns None if it has printed no result."""
    result = next((line for line in json_lines(stdout) if line.get("type") == "result"), None)
    if result is None:
        return None
    text = text_at(result, "result")
    error = ""
    if result.get("is_error"):
        errors = result.get("errors")
        listed = "; ".join(map(str, errors)) if isinstance(errors, list) else ""
        text, error = "", text or listed or text_at(result, "subtype") or "an unnamed error"
    elif ending := _sign_of_unfinished_run(result):
        text, error = "", f"the run did not finish: {ending}"
    cost = result.get("total_cost_usd")
    models = result.get("modelUsage")
    models = models if isinstance(models, dict) else {}

    def tokens(*names: str) -> int:
        return sum(count_at(model, name) for model in models.values() for name in names)

    read = tokens("inputTokens", *_CACHE)
    return Report(
        answer=text,
        session_id=text_at(result, "session_id"),
        model=max(models, key=lambda name: count_at(models[name], "outputTokens"), default=""),
        usage=Usage(read, tokens("outputTokens"), *map(tokens, _CACHE)),
        cost_usd=float(cost) if isinstance(cost, int | float) else None,
        error=error,
        status=count_at(result, "api_error_status") or status_in(error),
        at_limit=result.get("subtype") == "error_max_budget_usd",
    )


CLAUDE: Final = Preset(
    api=providers.ANTHROPIC,
    url_variable="ANTHROPIC_BASE_URL",
    own_route=tuple(f"CLAUDE_CODE_USE_{name}" for name in ("BEDROCK", "VERTEX", "FOUNDRY")),
    key_variable="ANTHROPIC_API_KEY",
    bearer_variable="ANTHROPIC_AUTH_TOKEN",
    subscription_variable="CLAUDE_CODE_OAUTH_TOKEN",
    other_keys={"CLAUDE_CODE_OAUTH_TOKEN": "CLAUDE_CODE_OAUTH_TOKEN"},
    invocation=_invocation,
    report=_report,
    rows=_rows,
    takes_system=_takes_system,
    hook_event=_HOOK,
    transcript=lambda session_id: f".claude/projects/*/*{session_id}.jsonl",
    lacks_tools=_lacks_tools,
    instruction_files=("CLAUDE.md", ".claude/CLAUDE.md", "AGENTS.md"),
    session_usage=True,
    keeps_failed_run=lambda report: True,
)
