"""A stand-in for Claude Code, or a `command:` handler, that follows a plan.

Each run takes the first step from `plan.json` and appends what it saw to `runs.jsonl`. Both are in
the folder STAND_IN. A step has `calls`, `requests` (their tokens), `sub_agents` (which ask until
they are refused), and `result` (fields of the output), `exit`, `hang` or
`killed`, and `shell` (a command). Its `requests` are the input tokens of
the requests in its transcript.
"""

import http.client
import json
import os
import signal
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

FOLDER = Path(os.environ["STAND_IN"])
RUN_USD, RUN_TOKENS = 0.25, 1000
MODEL = "priced"


def option(name):
    return sys.argv[sys.argv.index(name) + 1] if name in sys.argv else None


def post(url, body):
    host, _, path = url.removeprefix("http://").partition("/")
    client = http.client.HTTPConnection(host)
    headers = {
        "x-api-key": os.environ.get("ANTHROPIC_API_KEY", ""),
        "anthropic-version": "2023-06-01",
    }
    client.request("POST", f"/{path}", json.dumps(body), headers)
    response = client.getresponse()
    return response.status, response.read().decode()


def ask_model(tokens):
    """Return the error, or ''. The test's vendor counts the request as `tokens`."""
    messages = [{"role": "user", "content": f"{tokens} " + "x" * tokens}]
    tools = [{"name": "work", "input_schema": {"type": "object"}}]
    body = {"model": MODEL, "max_tokens": 100, "messages": messages, "tools": tools, "stream": True}
    status, text = post(os.environ["ANTHROPIC_BASE_URL"] + "/v1/messages", body)
    return "" if status == 200 else text


def until_refused(tokens):
    while not (error := ask_model(tokens)):
        pass
    return error


def listed_and_called(ask, calls):
    names = [tool["name"] for tool in ask("tools/list")["tools"]]
    results = [ask("tools/call", name=name, arguments=given) for name, given in calls]
    return names, [result["content"][0]["text"] for result in results]


def use_tools(calls):
    """Return the names of the offered tools, and the text of each call's result."""
    if config := option("--mcp-config"):
        url = json.loads(Path(config).read_text())["mcpServers"]["crewlet"]["url"]

        def over_http(method, **params):
            message = {"jsonrpc": "2.0", "id": 1, "method": method, "params": params}
            return json.loads(post(url, message)[1])["result"]

        return listed_and_called(over_http, calls)
    argv = [sys.executable, "-m", "crewlet", "mcp"]
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
    with subprocess.Popen(argv, text=True, **pipes) as mcp:

        def send(**message):
            print(json.dumps({"jsonrpc": "2.0", **message}), file=mcp.stdin, flush=True)

        def ask(method, **params):
            send(id=1, method=method, params=params)
            return json.loads(mcp.stdout.readline())["result"]

        client = {"name": "stand-in", "version": "1"}
        ask("initialize", protocolVersion="2025-06-18", capabilities={}, clientInfo=client)
        send(method="notifications/initialized")
        return listed_and_called(ask, calls)


def session_output(step):
    """Like Claude Code, keep a refused prompt too, and report the whole session's cost."""
    session = option("--resume") or option("--session-id")
    transcript = Path.home() / ".claude/projects/any" / f"{session}.jsonl"
    transcript.parent.mkdir(parents=True, exist_ok=True)
    with transcript.open("a") as file:
        print("run", json.dumps(seen["stdin"]), sep="\n", file=file)
    seen["session"] = transcript.read_text()
    runs = transcript.read_text().splitlines().count("run")
    output = {"type": "result", "result": "done", "session_id": session}
    output["total_cost_usd"] = RUN_USD * runs
    output["modelUsage"] = {"stand-in": {"inputTokens": RUN_TOKENS * runs}}
    errors = [ask_model(tokens) for tokens in step.get("requests", ())]
    with ThreadPoolExecutor() as sub_agents:
        errors += sub_agents.map(until_refused, step.get("sub_agents", ()))
    if error := next(filter(None, errors), ""):
        output |= {"is_error": True, "result": f"API Error: 400 {error}"}
    return json.dumps(output | step.get("result", {}))


step, *rest = json.loads((FOLDER / "plan.json").read_text()) or [{}]
(FOLDER / "plan.json").write_text(json.dumps(rest))
seen = {"argv": sys.argv[1:], "env": dict(os.environ), "stdin": sys.stdin.read()}
if system := option("--append-system-prompt-file"):
    seen["system"] = Path(system).read_text()
output = session_output(step) if "-p" in sys.argv else "done"
if "shell" in step:
    subprocess.run(["sh", "-c", step["shell"]], check=True, capture_output=True)
if "calls" in step:
    seen["tools"], seen["results"] = use_tools(step["calls"])
with (FOLDER / "runs.jsonl").open("a") as runs:
    print(json.dumps(seen), file=runs)
if step.get("hang"):
    signal.pause()
if step.get("killed"):
    signal.raise_signal(signal.SIGKILL)
if "exit" in step:
    sys.exit(step["exit"])
print(output)
