"""A scripted model on loopback that streams Anthropic's, OpenAI's and Gemini's protocols."""

import json
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import NamedTuple

INPUT_TOKENS, OUTPUT_TOKENS = 1000, 20


class ToolCall(NamedTuple):
    """Calls the offered tool whose name ends in `name`."""

    name: str
    arguments: dict


class Status(NamedTuple):
    """Answers this request and all later ones with an error."""

    code: int
    message: str


class VendorServer(ThreadingHTTPServer):
    """Answers requests that offer tools from `script`: a text, a ToolCall or a Status each."""

    def __init__(self):
        super().__init__(("127.0.0.1", 0), _Handler)
        self.url = f"http://127.0.0.1:{self.server_port}"
        self.script = []
        self.requests = []
        self.keys = set()
        self.delay_s = 0
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def next_step(self, request):
        if self.script and isinstance(self.script[0], Status):
            return self.script[0]
        if not request.get("tools"):
            return "a side request"
        self.requests.append(json.dumps(request))
        time.sleep(self.delay_s)
        return self.script.pop(0) if self.script else "the script has ended"


class _Handler(BaseHTTPRequestHandler):
    def log_message(self, *_):
        pass

    def do_POST(self):
        request = json.loads(self.rfile.read(int(self.headers["content-length"])))
        path = self.path.partition("?")[0].rpartition("/")[2].rpartition(":")[2]
        events = {"messages": _messages, "responses": _responses, "streamGenerateContent": _gemini}
        if path not in events:
            return self._send(404, "application/json", "{}")
        for name in ("x-api-key", "x-goog-api-key", "authorization"):
            if key := self.headers.get(name):
                self.server.keys.add(key.removeprefix("Bearer "))
        step = self.server.next_step(request)
        if isinstance(step, Status):
            error = {"type": "error", "message": step.message, "code": step.code}
            return self._send(step.code, "application/json", json.dumps({"error": error}))
        lines = [
            (f"event: {event['type']}\n" if "type" in event else "")
            + f"data: {json.dumps(event)}\n\n"
            for event in events[path](request, step, f"call_{len(self.server.requests)}")
        ]
        return self._send(200, "text/event-stream", "".join(lines))

    def _send(self, status, kind, text):
        self.send_response(status)
        self.send_header("content-type", kind)
        self.send_header("content-length", str(len(text.encode())))
        self.end_headers()
        self.wfile.write(text.encode())


def _offered(names, step):
    return next((name for name in names if name.endswith(step.name)), step.name)


def _messages(request, step, id):
    block, delta = {"type": "text", "text": ""}, {"type": "text_delta", "text": step}
    if isinstance(step, ToolCall):
        name = _offered([tool["name"] for tool in request["tools"]], step)
        block = {"type": "tool_use", "id": id, "name": name, "input": {}}
        delta = {"type": "input_json_delta", "partial_json": json.dumps(step.arguments)}
    usage = {"input_tokens": INPUT_TOKENS, "output_tokens": OUTPUT_TOKENS}
    message = {"id": f"msg_{id}", "type": "message", "role": "assistant", "content": []}
    stop = {"stop_reason": "tool_use" if isinstance(step, ToolCall) else "end_turn"}
    message |= {"model": request["model"], "usage": usage}
    return [
        {"type": "message_start", "message": message},
        {"type": "content_block_start", "index": 0, "content_block": block},
        {"type": "content_block_delta", "index": 0, "delta": delta},
        {"type": "content_block_stop", "index": 0},
        {"type": "message_delta", "delta": stop, "usage": usage},
        {"type": "message_stop"},
    ]


def _responses(request, step, id):
    item = {"type": "message", "role": "assistant"}
    item["content"] = [{"type": "output_text", "text": step}]
    if isinstance(step, ToolCall):
        names = [
            f"{outer['name']}/{inner['name']}" if inner is not outer else outer.get("name", "")
            for outer in request["tools"]
            for inner in outer.get("tools", [outer])
        ]
        space, _, name = _offered(names, step).rpartition("/")
        item = {"type": "function_call", "call_id": id, "name": name}
        item |= {"arguments": json.dumps(step.arguments), **({"namespace": space} if space else {})}
    usage = {"input_tokens": INPUT_TOKENS, "output_tokens": OUTPUT_TOKENS}
    usage["total_tokens"] = INPUT_TOKENS + OUTPUT_TOKENS
    return [
        {"type": "response.created", "response": {"id": id}},
        {"type": "response.output_item.done", "output_index": 0, "item": {"id": id, **item}},
        {"type": "response.completed", "response": {"id": id, "usage": usage}},
    ]


def _gemini(request, step, id):
    part = {"text": step}
    if isinstance(step, ToolCall):
        names = [one["name"] for tool in request["tools"] for one in tool["functionDeclarations"]]
        part = {"functionCall": {"name": _offered(names, step), "args": step.arguments}}
    usage = {"promptTokenCount": INPUT_TOKENS, "candidatesTokenCount": OUTPUT_TOKENS}
    usage["totalTokenCount"] = INPUT_TOKENS + OUTPUT_TOKENS
    candidate = {"content": {"role": "model", "parts": [part]}, "finishReason": "STOP"}
    return [{"candidates": [candidate], "usageMetadata": usage}]
