"""Runs one prompt on an agent that speaks the Agent Client Protocol: `python -I acp_client.py`.

It runs under the runner and outside the sandbox, so the conversation outlives the node. It offers
the agent no files and no terminal. Its task is JSON on standard input (`acp._client`). It prints
JSON lines: the `session`, each `piece` of text, each `step`, and the `end`.
"""

import asyncio
import json
import os
import re
import sys
from pathlib import Path
from typing import Any, Final

TASK: Final[dict[str, Any]] = json.load(sys.stdin.buffer) if __name__ == "__main__" else {}
sys.path[:] = TASK.get("path", sys.path)

import acp  # noqa: E402 - after the path
from acp import schema  # noqa: E402

MAX_LINE_BYTES: Final = 64 * 1024 * 1024
MAX_ANSWER_CHARS: Final = 1024 * 1024
EXIT_WAIT_S: Final = 2.0

_TITLE: Final = re.compile(r"(?:(?:mcp[_.]+)?crewlet[_./:]+)?([\w-]+)")
"""Finds a tool's name at the start of a call's title, after a prefix like `mcp__crewlet__`."""
_ON_FILES: Final = ("read", "edit", "delete", "move", "search")
_ERRORS: Final = {
    "end_turn": "",
    "refusal": "the model refused to go on",
    "cancelled": "the agent cancelled its turn",
    "max_turn_requests": "the agent reached its limit on model requests",
    "max_tokens": "the agent reached its limit on tokens",
}
"""The error for each stop reason of the protocol. It is empty for a normal end."""


def emit(**line: object) -> None:
    print(json.dumps(line), flush=True)


def is_the_seats(call: Any) -> bool:
    """Whether the call is of one of the seat's tools, and not of the agent's own.

    The protocol does not name a call's server, but the call's title begins with the tool's name.
    """
    named = _TITLE.match(call.title or "")
    return call.kind in (None, "other") and named is not None and named[1] in TASK.get("tools", ())


def is_allowed(call: Any, access: str, folder: Path) -> bool:
    """Whether the agent may make this call.

    In a sandbox (`shell`), every tool is allowed. Otherwise only the seat's tools are, and with
    `edit` also those that act on files of the checkout.
    """
    if access == "shell" or is_the_seats(call):
        return True
    paths = [(folder / one.path).resolve() for one in call.locations or ()]
    inside = bool(paths) and all(path.is_relative_to(folder.resolve()) for path in paths)
    return access == "edit" and call.kind in _ON_FILES and inside


def text_in(call: Any) -> str:
    """Return the result of a finished call as text: its content, or else its raw output."""
    parts = []
    for one in call.content or ():
        if one.type == "diff":
            parts.append(f"{one.path}\n{one.new_text}")
        elif one.type == "content" and one.content.type == "text":
            parts.append(one.content.text)
    raw = call.raw_output
    return "\n".join(parts) or (raw if isinstance(raw, str) else json.dumps(raw) if raw else "")


class Listener:
    """The client's side of the protocol. `answer` is the text since the last tool call."""

    def __init__(self, access: str) -> None:
        self.answer = ""
        self.is_prompted = False  # a session that is loaded repeats its history first
        self._access = access
        self._calls: dict[str, Any] = {}

    async def request_permission(self, tool_call: Any, options: Any, **_: Any) -> Any:
        call = self._step(tool_call, is_asked=True)
        wanted = "allow_once" if is_allowed(call, self._access, Path.cwd()) else "reject_once"
        if (chosen := next((one for one in options if one.kind == wanted), None)) is None:
            return acp.RequestPermissionResponse(outcome=schema.DeniedOutcome(outcome="cancelled"))
        selected = schema.AllowedOutcome(outcome="selected", option_id=chosen.option_id)
        return acp.RequestPermissionResponse(outcome=selected)

    async def session_update(self, session_id: str, update: Any, **_: Any) -> None:
        kind = update.session_update if self.is_prompted else ""
        if kind == "agent_message_chunk" and update.content.type == "text":
            self.answer = (self.answer + update.content.text)[:MAX_ANSWER_CHARS]
            emit(piece=update.content.text)
        elif kind in ("tool_call", "tool_call_update"):
            self._step(update)

    def _step(self, update: Any, *, is_asked: bool = False) -> Any:
        """Merge an update into its call, print the call's progress, and return the call.

        An update has only the fields that have changed. `is_asked` means that the agent asks for
        permission to make the call.
        """
        id = update.tool_call_id
        self.answer = ""
        changed = {name: value for name, value in update if value is not None}
        call = self._calls[id] = self._calls.get(id, update).model_copy(update=changed)
        is_over = call.status in ("completed", "failed")
        if is_over:
            del self._calls[id]
        if is_the_seats(call):  # the node records it
            emit()
        elif is_asked or is_over or call.status == "in_progress":  # else it may lack arguments
            text = json.dumps(call.raw_input or {"title": call.title}, ensure_ascii=False)
            emit(step={"kind": "call", "tool": call.kind or "other", "text": text, "call": id})
            if is_over:
                status = "failed" if call.status == "failed" else "succeeded"
                emit(step={"kind": "result", "text": text_in(call), "call": id, "status": status})
        return call


def mcp_server(capabilities: Any, url: str) -> Any:
    """Describe the seat's MCP server: by URL if the agent supports that, else as a command."""
    if getattr(capabilities.mcp_capabilities, "http", False):
        return schema.HttpMcpServer(type="http", name="crewlet", url=url, headers=[])
    name = "CREWLET_MCP_SOCKET"
    socket = schema.EnvVariable(name=name, value=os.environ[name])
    command = ["-m", "crewlet", "mcp"]
    return schema.McpServerStdio(name="crewlet", command=sys.executable, args=command, env=[socket])


async def converse(agent: Any, listener: Listener, task: dict[str, Any]) -> dict[str, str]:
    """Open or load the agent's session, send the prompt, and return the `end` line's fields."""
    hello = await agent.initialize(protocol_version=acp.PROTOCOL_VERSION)
    if hello.protocol_version != acp.PROTOCOL_VERSION:
        return {"error": f"the agent speaks version {hello.protocol_version} of the protocol"}
    capabilities = hello.agent_capabilities or schema.AgentCapabilities()
    where = {"cwd": str(Path.cwd()), "mcp_servers": [mcp_server(capabilities, task["mcp_url"])]}
    if session_id := task["session"]:
        session = await agent.load_session(session_id=session_id, **where)
    else:
        session = await agent.new_session(**where)
        session_id = session.session_id
    emit(session=session_id if capabilities.load_session else "")
    for option in getattr(session, "config_options", None) or ():
        if option.category == "model" and task["model"]:
            await agent.set_config_option(option.id, session_id, task["model"])
    listener.is_prompted = True
    text = schema.TextContentBlock(type="text", text=task["text"])
    ended = await agent.prompt(session_id=session_id, prompt=[text])
    unknown = f"the agent ended its turn with the unknown reason {ended.stop_reason!r:.100}"
    return {"answer": listener.answer, "error": _ERRORS.get(ended.stop_reason, unknown)}


async def main(task: dict[str, Any]) -> int:
    """Start the agent, run the conversation, and return this process's exit code."""
    pipe = asyncio.subprocess.PIPE
    process = await asyncio.create_subprocess_exec(
        *task["agent"], stdin=pipe, stdout=pipe, limit=MAX_LINE_BYTES
    )
    assert process.stdin is not None
    listener: Any = Listener(task["access"])
    agent = acp.connect_to_agent(listener, process.stdin, process.stdout)
    code = 0
    try:
        emit(end=await converse(agent, listener, task))
    except acp.RequestError as error:
        emit(end={"error": f"{error} {json.dumps(error.data) if error.data else ''}".strip()})
    except ConnectionError:  # the agent has ended, and its standard error says why
        code = 1
    process.stdin.close()
    await asyncio.wait([asyncio.ensure_future(process.wait())], timeout=EXIT_WAIT_S)
    # If the connection was lost, exit with the agent's own code, or with 1 if that is 0 or unknown.
    return code and (abs(process.returncode or 0) or code)


if __name__ == "__main__":
    os._exit(asyncio.new_event_loop().run_until_complete(main(TASK)))
