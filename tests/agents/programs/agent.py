"""A stand-in that works as Claude Code does: it asks its model, and runs the tools that it names.

It prints Claude Code's `stream-json`, runs the hook of `--settings` after a command, and repeats a
failed request twice. With `--acp` it speaks the Agent Client Protocol instead.
"""

import http.client
import json
import os
import subprocess
import sys
from pathlib import Path

BASH = {"name": "Bash", "input_schema": {"type": "object"}}
SERVER = "mcp__crewlet__"


def option(name):
    return sys.argv[sys.argv.index(name) + 1] if name in sys.argv else None


def emit(**line):
    print(json.dumps(line), flush=True)


def post(url, body, tries=3):
    host, _, path = url.removeprefix("http://").partition("/")
    client = http.client.HTTPConnection(host)
    try:
        client.request("POST", f"/{path}", json.dumps(body), {"anthropic-version": "2023-06-01"})
        response = client.getresponse()
        text = response.read().decode()
    except OSError, http.client.HTTPException:
        if tries == 1:
            raise
        return post(url, body, tries - 1)
    if response.status != 200:
        raise RuntimeError(f"API Error: {response.status} {text}")
    return json.loads(text.rpartition("data: ")[2] if text.startswith(": ") else text)


def rpc(url, method, **params):
    return post(url, {"jsonrpc": "2.0", "id": 1, "method": method, "params": params}, 1)["result"]


def shell(line):
    pipes = {"stdin": subprocess.DEVNULL, "stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}
    done = subprocess.run(["bash", "-c", line], text=True, **pipes)
    return done.stdout, done.returncode != 0


def converse(messages, mcp, on_block, run):
    """Return the last text. `run` runs the model's command."""
    listed = rpc(mcp, "tools/list")["tools"]
    tools = [BASH, *({**BASH, "name": SERVER + one["name"]} for one in listed)]
    while True:
        body = {"model": "priced", "max_tokens": 100, "messages": messages, "tools": tools}
        content = post(os.environ["ANTHROPIC_BASE_URL"] + "/v1/messages", body)["content"]
        messages.append({"role": "assistant", "content": content})
        results = []
        for block in content:
            on_block("assistant", block)
            if block["type"] != "tool_use":
                continue
            if block["name"] == "Bash":
                text, failed = run(block)
            else:
                name = block["name"].removeprefix(SERVER)
                result = rpc(mcp, "tools/call", name=name, arguments=block["input"])
                text, failed = "\n".join(one["text"] for one in result["content"]), False
            result = {"type": "tool_result", "tool_use_id": block["id"], "is_error": failed}
            results.append(result | {"content": text or "no output"})
            on_block("user", results[-1])
        if not results:
            return content[-1]["text"]
        messages.append({"role": "user", "content": results})


def session_file(id):
    file = Path.home() / ".claude/projects/any" / f"{id}.jsonl"
    file.parent.mkdir(parents=True, exist_ok=True)
    return file


def in_session(id, text, *how):
    file = session_file(id)
    messages = json.loads(file.read_text()) if file.exists() else []
    messages.append({"role": "user", "content": text})
    answer = converse(messages, *how)
    file.write_text(json.dumps(messages))
    return answer


def as_claude():
    mcp = json.loads(Path(option("--mcp-config")).read_text())["mcpServers"]["crewlet"]["url"]
    hook = json.loads(Path(option("--settings")).read_text())["hooks"]["PostToolUse"][0]["hooks"][0]
    session = option("--resume") or option("--session-id")

    def run(block):
        text, failed = shell(block["input"]["command"])
        added = json.loads(shell(hook["command"])[0]).get("hookSpecificOutput", {})
        return text + added.get("additionalContext", ""), failed

    def show(role, block):
        emit(type=role, message={"content": [block]})

    try:
        answer = in_session(session, sys.stdin.read(), mcp, show, run)
    except RuntimeError as error:
        emit(type="result", is_error=True, result=str(error), session_id=session)
    else:
        emit(type="result", result=answer, session_id=session)


def as_acp_agent():
    def update(kind, /, **fields):
        params = {"sessionId": "s:1", "update": {"sessionUpdate": kind, **fields}}
        emit(jsonrpc="2.0", method="session/update", params=params)

    def show(role, block):
        for word in block["text"].splitlines(True) if block["type"] == "text" else ():
            update("agent_message_chunk", content={"type": "text", "text": word})

    def run(block):
        call = {"toolCallId": block["id"], "title": "Run", "kind": "execute"}
        update("tool_call", **call, status="pending", rawInput=block["input"])
        kinds = ("allow_always", "allow_once", "reject_once")
        options = [{"optionId": kind, "name": kind, "kind": kind} for kind in kinds]
        params = {"sessionId": "s:1", "toolCall": {"toolCallId": block["id"]}, "options": options}
        emit(jsonrpc="2.0", id="may", method="session/request_permission", params=params)
        text, failed = "not allowed", True
        if json.loads(sys.stdin.readline())["result"]["outcome"]["optionId"] == "allow_once":
            update("tool_call_update", toolCallId=block["id"], status="in_progress")
            text, failed = shell(block["input"]["command"])
        content = [{"type": "content", "content": {"type": "text", "text": text}}]
        status = "failed" if failed else "completed"
        update("tool_call_update", toolCallId=block["id"], status=status, content=content)
        return text, failed

    while line := sys.stdin.readline():
        request = json.loads(line)
        params, result = request["params"], {}
        if request["method"] == "initialize":
            able = {"loadSession": True, "mcpCapabilities": {"http": True}}
            result = {"protocolVersion": 1, "agentCapabilities": able}
        elif request["method"] == "session/new":
            mcp, result = params["mcpServers"][0]["url"], {"sessionId": "s:1"}
            session_file("s:1").unlink(missing_ok=True)
        elif request["method"] == "session/load":
            mcp = params["mcpServers"][0]["url"]
            show("assistant", {"type": "text", "text": "an answer from before"})
        elif "ANTHROPIC_BASE_URL" not in os.environ:
            error = {"code": -32000, "message": "Authentication required"}
            emit(jsonrpc="2.0", id=request["id"], error=error)
            continue
        else:
            in_session(params["sessionId"], params["prompt"][0]["text"], mcp, show, run)
            result = {"stopReason": "end_turn"}
        emit(jsonrpc="2.0", id=request["id"], result=result)


as_acp_agent() if "--acp" in sys.argv else as_claude()
