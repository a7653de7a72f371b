"""A caller gets the answer that follows a colleague's reply."""

import asyncio
import json
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from crewlet import Client, Node
from crewlet.company import parse_company

COMPANY = """
name: Acme
models:
  main: {openai: tiny, base_url: "http://127.0.0.1:PORT/v1"}
roles:
  - {name: Lead, handler: {agent: {models: [main]}}}
  - {name: Clerk, handler: {command: [echo, "Shelf 4711"]}}
"""


def next_message(messages):
    if "Shelf 4711" in json.dumps(messages):
        return {"content": "It is on shelf 4711."}
    if messages[-1]["role"] == "tool":
        return {"content": "I have asked."}
    arguments = json.dumps({"handle": "clerk", "brief": "Where is the toner?"})
    function = {"name": "a2a_ask", "arguments": arguments}
    return {"tool_calls": [{"id": "call_1", "type": "function", "function": function}]}


class Model(BaseHTTPRequestHandler):
    def do_POST(self):
        request = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        message = {"role": "assistant", **next_message(request["messages"])}
        reason = "tool_calls" if "tool_calls" in message else "stop"
        body = json.dumps({"choices": [{"index": 0, "message": message, "finish_reason": reason}]})
        self.send_response(200)
        self.send_header("Content-Type", "application/json")
        self.end_headers()
        self.wfile.write(body.encode())

    def log_message(self, *_):
        pass


def call():
    client = Client("data")
    for _ in range(2):
        answer = client.request("lead", "Find the toner", id="toner", timeout_s=60)
        assert type(answer) is str and answer == "It is on shelf 4711.", answer


async def main():
    model = ThreadingHTTPServer(("127.0.0.1", 0), Model)
    threading.Thread(target=model.serve_forever, daemon=True).start()
    company = parse_company(COMPANY.replace("PORT", str(model.server_port)))
    async with Node(company, data="data", web=False) as node:
        assert await node.request("lead", "Find the toner", timeout_s=60) == "It is on shelf 4711."
        await asyncio.to_thread(call)


asyncio.run(main())
