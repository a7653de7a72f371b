"""Handlers of all three kinds on one node: functions, a command, and a model behind a mock."""

import asyncio
import json
import os
import threading
from datetime import UTC, datetime
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

from support import compare, fields, until

import crewlet
from crewlet import Abandon, Ack, Answered, Defer, Nak, Suspend, Unavailable, logs
from crewlet.broker.memory import MemoryBroker
from crewlet.company import HandlerSpec, parse_company
from crewlet.events import decode
from crewlet.handlers import build_handler, wrap
from crewlet.turn import Conversation, SeatView, Turn, TurnEvent

SCRIPT = """\
cat > "$CREWLET_SEAT.stdin"
env > "$CREWLET_SEAT.env"
echo "  the answer  "
"""
COMPANY = """
name: Acme
roles:
  - {name: Asker, handle: asker}
  - {name: Builder, handle: builder}
  - {name: Demo, handle: demo, handler: {python: "crewlet.demo.handler:work"}}
  - {name: Script, handle: script, goal: Run, handler: {command: [sh, work.sh], timeout_s: 50}}
  - name: Model
    handle: model
    handler:
      openai: {base_url: "${MODEL_URL}", model: tiny, key: "${MODEL_KEY}", system: Be brief.}
"""


def a_turn(text="hello"):
    event = TurnEvent(id="e1", type="task_assigned", timestamp=datetime.now(UTC), body=text)
    seat = SeatView(handle="dev", name="Developer")
    return Turn(turn_id="t1", seat=seat, company="A", conversation=Conversation(), events=(event,))


async def functions():
    for outcome in (
        Ack("done"),
        Answered("done", ("slack:C9:1.2",)),
        Nak("no"),
        Defer("later", retry_after_s=60),
        Unavailable("503", retry_after_s=60),
        Suspend("run-1"),
        Abandon("harmful"),
    ):
        assert await wrap(lambda turn, outcome=outcome: outcome)(a_turn()) == outcome
    assert await wrap(lambda turn: None)(a_turn()) == Ack()
    assert await wrap(lambda turn: turn.text.upper(), timeout_s=600)(a_turn()) == Ack("HELLO")
    assert isinstance(await wrap(lambda turn: 1 / 0)(a_turn()), Nak)

    async def endless(turn):
        await asyncio.Event().wait()

    late = await wrap(endless, timeout_s=0.01)(a_turn())
    assert isinstance(late, Nak) and late.reason == "timeout after 0.01 s"


async def commands():
    def run(script):
        return build_handler(HandlerSpec(command=("sh", "-c", script)))(a_turn())

    assert await run("echo fine") == Ack("fine")
    for code, kind in ((69, Unavailable), (75, Defer), (1, Nak), (2, Nak)):
        outcome = await run(f"echo first >&2; echo the reason >&2; exit {code}")
        assert type(outcome) is kind and "the reason" in outcome.reason, outcome
    for stated, outcome in (
        ({"type": "ack"}, Ack("printed")),
        ({"type": "ack", "answer": "stated"}, Ack("stated")),
        ({"type": "answered", "shown": ["m"]}, Answered("printed", ("m",))),
        ({"type": "nak", "reason": "r"}, Nak("r")),
        ({"type": "defer", "reason": "r", "retry_after_s": 9}, Defer("r", 9)),
        ({"type": "unavailable", "reason": "429", "retry_after_s": 60}, Unavailable("429", 60)),
        ({"type": "abandon", "reason": "r"}, Abandon("r")),
        ({"type": "suspend", "run_id": "b"}, Suspend("b")),
    ):
        script = f"echo printed; echo '{json.dumps(stated)}' > \"$CREWLET_OUTCOME\""
        assert await run(script) == outcome
    assert isinstance(await run('echo nonsense > "$CREWLET_OUTCOME"'), Nak)


class Model(BaseHTTPRequestHandler):
    """A chat completions endpoint that gives the prepared replies in order."""

    replies, requests = [], []

    def do_POST(self):
        body = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        self.requests.append((self.path, self.headers["Authorization"], body))
        status, message = self.replies.pop(0)
        choice = {"message": {"role": "assistant", **message}, "finish_reason": "stop"}
        reply = json.dumps({"choices": [choice]}).encode()
        self.send_response(status)
        self.send_header("Retry-After", "42")
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(reply)))
        self.end_headers()
        self.wfile.write(reply)

    def log_message(self, *args):
        pass


async def model(company):
    handler = build_handler(company.seat("model").handler)
    call = {"name": "reply", "arguments": json.dumps({"text": "by tool"})}
    Model.replies += [
        (200, {"content": None, "tool_calls": [{"id": "c", "type": "function", "function": call}]}),
        (429, {}),
        (400, {}),
        (200, {"content": None, "refusal": "I decline"}),
    ]
    assert await handler(a_turn()) == Ack("by tool")
    outage = await handler(a_turn())
    assert isinstance(outage, Unavailable) and outage.retry_after_s == 42
    assert isinstance(await handler(a_turn()), Nak)
    assert isinstance(await handler(a_turn()), Abandon)


async def my_turn(turn):
    event = turn.events[0]
    turn.checkpoint()
    if event.type != "task_assigned":
        return f"{event.type}: {turn.text}"
    if turn.seat.handle == "builder":
        return Suspend("build-1")
    assert "script" in [seat.handle for seat in turn.colleagues()]
    return await turn.ask("script", "What is it?")


async def on_a_node(company):
    Path("work.sh").write_text(SCRIPT)
    broker, answers = MemoryBroker().client("node-0"), {}
    node = crewlet.Node(company, turn=my_turn, broker=broker, data="d", folder=Path(), web=False)
    async with node:
        node.on_answer(answers.__setitem__)

        async def answer(handle, text):
            await node.send(handle, text, sender="ann")
            return await until(lambda: answers.pop(handle, None))

        assert await answer("demo", "hello")
        assert await answer("script", "hello") == "the answer"
        stdin = json.loads(Path("script.stdin").read_text())
        assert (stdin["company"], stdin["seat"]["goal"], stdin["timeout_s"]) == ("Acme", "Run", 50)
        assert (stdin["attempt"], stdin["headroom"]) == (1, 24)
        assert (stdin["events"][0]["body"], stdin["events"][0]["sender"]) == ("hello", "ann")
        env = dict(line.partition("=")[::2] for line in Path("script.env").read_text().split("\n"))
        assert (env["CREWLET_SEAT"], env["CREWLET_TURN_ID"]) == ("script", stdin["turn_id"])
        assert Path(env["CREWLET_DATA"]).samefile("d") and env["CREWLET_OUTCOME"]
        assert env["TRACEPARENT"] == stdin["traceparent"] and env["PLAIN"] == "kept"
        assert "MODEL_KEY" not in env and "CREWLET_MY_TOKEN" not in env

        Model.replies.append((200, {"content": "plain text"}))
        assert await answer("model", "Count to three") == "plain text"
        path, authorization, body = Model.requests[-1]
        assert (path, authorization) == ("/v1/chat/completions", "Bearer key-of-the-mock")
        assert body["model"] == "tiny" and "Be brief." in body["messages"][0]["content"]
        assert "Count to three" in body["messages"][-1]["content"]
        assert {"reply", "a2a_ask"} <= {tool["function"]["name"] for tool in body["tools"]}

        await node.send("asker", "ask")
        await until(lambda: answers.get("asker", "").startswith("a2a_message"))
        assert "the answer" in answers["asker"]

        suspended = []
        await broker.subscribe(
            "crewlet.events.sandbox_run_started", lambda topic, body: suspended.append(decode(body))
        )
        await node.send("builder", "build")
        await until(lambda: suspended)
        await node.runs.completed("builder", "build-1", "all green")
        await until(lambda: answers.get("builder", "").startswith("sandbox_run_completed"))
        assert "all green" in answers["builder"]
    compare("handlers", {"stdin of a command": fields(stdin)})


async def main():
    with ThreadingHTTPServer(("127.0.0.1", 0), Model) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        os.environ.update(
            MODEL_URL=f"http://127.0.0.1:{server.server_port}/v1",
            MODEL_KEY="key-of-the-mock",
            NO_PROXY="127.0.0.1",
            no_proxy="127.0.0.1",
            CREWLET_MY_TOKEN="hidden",
            PLAIN="kept",
        )
        company = parse_company(COMPANY)
        await functions()
        await commands()
        await model(company)
        await on_a_node(company)
        server.shutdown()


logs.configure()
asyncio.run(main())
