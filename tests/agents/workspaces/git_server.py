"""`git http-backend` behind a token, and a Git LFS server, on loopback."""

import base64
import json
import os
import subprocess
import threading
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

TOKEN = "token-of-the-repository"
BASIC = "Basic " + base64.b64encode(f"x-access-token:{TOKEN}".encode()).decode()
TRANSFER = "Bearer for-one-transfer"


class Handler(BaseHTTPRequestHandler):
    def serve(self) -> None:
        path, _, query = self.path.partition("?")
        body = self.body()
        is_transfer = "/info/lfs/objects/" in path and not path.endswith("/batch")
        # Like nginx, it refuses a request with two of these headers.
        if self.headers.get_all("Authorization") != [TRANSFER if is_transfer else BASIC]:
            self.answer(401, b"", {"WWW-Authenticate": 'Basic realm="git"'})
        elif "receive-pack" in self.path and (self.server.root / "read-only").exists():
            self.answer(403, b"Write access is not granted.", {"Content-Type": "text/plain"})
        elif is_transfer:
            oid, objects = path.rpartition("/")[2], self.server.objects
            stored = objects.setdefault(oid, body)
            self.answer(200, stored if self.command == "GET" else b"")
        elif path.endswith("/batch"):
            self.batch(json.loads(body), path.removesuffix("batch"))
        elif "/info/lfs/" in path:
            self.answer(404, b"")
        else:
            self.backend(path, query, body)

    do_GET = do_POST = do_PUT = serve

    def body(self) -> bytes:
        if self.headers["Transfer-Encoding"] != "chunked":
            return self.rfile.read(int(self.headers["Content-Length"] or 0))
        body = b""
        while size := int(self.rfile.readline(), 16):
            body += self.rfile.read(size + 2)[:-2]
        return body

    def batch(self, asked: dict, path: str) -> None:
        for one in asked["objects"]:
            href = f"http://{self.headers['Host']}{path}{one['oid']}"
            action = {"href": href, "header": {"Authorization": TRANSFER}}
            if asked["operation"] == "download" and one["oid"] not in self.server.objects:
                one["error"] = {"code": 404, "message": "Object does not exist on the server"}
            else:
                one["actions"] = {asked["operation"]: action}
        answer = json.dumps({"objects": asked["objects"]}).encode()
        self.answer(200, answer, {"Content-Type": "application/vnd.git-lfs+json"})

    def backend(self, path: str, query: str, body: bytes) -> None:
        env = {
            "PATH": os.environ["PATH"],
            "GIT_PROJECT_ROOT": str(self.server.root),
            "GIT_HTTP_EXPORT_ALL": "1",
            "GIT_PROTOCOL": self.headers["Git-Protocol"] or "",
            "REMOTE_USER": "seat",
            "REQUEST_METHOD": self.command,
            "PATH_INFO": path,
            "QUERY_STRING": query,
            "CONTENT_TYPE": self.headers["Content-Type"] or "",
            "HTTP_CONTENT_ENCODING": self.headers["Content-Encoding"] or "",
        }
        done = subprocess.run(["git", "http-backend"], input=body, env=env, capture_output=True)
        head, _, content = done.stdout.partition(b"\r\n\r\n")
        headers = dict(line.split(": ", 1) for line in head.decode().splitlines())
        self.answer(int(headers.pop("Status", "200")[:3]), content, headers)

    def answer(self, status: int, content: bytes, headers: dict | None = None) -> None:
        self.send_response(status)
        for name, value in {**(headers or {}), "Content-Length": len(content)}.items():
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(content)

    def log_message(self, *args) -> None:
        pass


@contextmanager
def serving(root):
    """Serve the repositories below `root`, and yield the server's URL."""
    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        server.root, server.objects = root, {}
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        try:
            yield f"http://127.0.0.1:{server.server_port}"
        finally:
            server.shutdown()
