"""Runs llama.cpp behind a proxy that records each exchange, and repairs calls written as text.

SmolLM3 often leaves out `<tool_call>` and chatters after the call's JSON. The proxy stops it there
and returns a proper call, as a better server would. crewlet and the bare loop both get this help.
"""

import json
import os
import socket
import subprocess
import threading
import time
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import httpx2

from tests.real.parts import FOLDER, is_installed, need, program
from tests.real.test_llama_cpp import is_up

END_OF_CALL = "}}\n\n"
OPTIONS = (
    "--jinja -c 8192 -np 1 -b 256 --temp 0 --cache-ram 1000 --device none -fit off --no-warmup"
)


@contextmanager
def llama(model, threads, log):
    """Yield the server's URL."""
    with socket.create_server(("127.0.0.1", 0)) as free:
        port = free.getsockname()[1]
    command = [program("llama.cpp", "llama-server"), "-m", need(model) / "model.gguf"]
    command += f"{OPTIONS} -t {threads} --host 127.0.0.1 --port {port}".split()
    command += ["--chat-template-file", Path(__file__).with_name(f"{model}.jinja")]
    command += ["-fa", "off"]  # on a CPU, flash attention took nine tenths of the time
    env = dict(os.environ)
    if is_installed("kernels"):
        env["LD_PRELOAD"] = str(FOLDER / "kernels/libggml-cpu.so.0")
    with (
        log.open("wb") as out,
        subprocess.Popen(command, env=env, stdout=out, stderr=out) as server,
    ):
        try:
            while not is_up(port):
                assert server.poll() is None, log.read_text()
                time.sleep(0.5)
            yield f"http://127.0.0.1:{port}"
        finally:
            server.kill()


def repair(choice, call_id):
    text = (choice["message"].get("content") or "").strip()
    try:
        call = json.JSONDecoder().raw_decode(text + "}}")[0]
        function = {"name": call["name"], "arguments": json.dumps(call["arguments"])}
    except ValueError, KeyError, TypeError:
        return
    calls = [{"id": call_id, "type": "function", "function": function}]
    choice["message"].update(content="", tool_calls=calls)
    choice["finish_reason"] = "tool_calls"


@contextmanager
def proxy(url, record, *, raw):
    """Yield the base URL for a client that asks for whole answers."""
    client = httpx2.Client(base_url=url, timeout=None, trust_env=False)

    class Proxy(BaseHTTPRequestHandler):
        def do_POST(self):
            request = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
            response = client.post(self.path, json=request | {"stop": [] if raw else [END_OF_CALL]})
            answer = response.json()
            with record.open("a") as file:
                print(json.dumps({"request": request, "answer": answer}), file=file)
            if response.is_success and not raw:
                repair(answer["choices"][0], f"call{len(request['messages'])}")
            self.answer(response.status_code, json.dumps(answer).encode())

        def do_GET(self):
            response = client.get(self.path)
            self.answer(response.status_code, response.content)

        def answer(self, status, body):
            self.send_response(status)
            self.send_header("Content-Type", "application/json")
            self.end_headers()
            self.wfile.write(body)

        def log_message(self, *_):
            pass

    with client, ThreadingHTTPServer(("127.0.0.1", 0), Proxy) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield f"http://127.0.0.1:{server.server_port}/v1"
        finally:
            server.shutdown()
