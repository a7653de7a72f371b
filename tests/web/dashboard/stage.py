"""One component of the dashboard in a browser, with a test's answers in place of a node.

No answer comes late and nothing changes by itself, so these tests are cheap and have no race.
"""

import contextlib
import json
import mimetypes
import threading
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import urlsplit

from crewlet.common.display_names import WORDS
from crewlet.web.api import static
from tests.web.dashboard.browser import DESKTOP, WAIT_MS

PAGE = b"""<!doctype html>
<link rel="stylesheet" href="static/styles/tokens.css">
<link rel="stylesheet" href="static/styles/style.css">
<main><div class="page" id="view"></div><div id="dialogs"></div></main><div id="frame"></div>"""

SHOW = """async ([file, name, props]) => {
  const { h, render } = await import("./static/lib.js");
  const { session } = await import("./static/api.js");
  if (session.get().state !== "in") {
    session.set({ state: "in", role: "operator", person: "ada" });
    (await import("./static/domains.js")).hasMerges.set(true);
    render(h((await import("./static/components.js")).Notices), document.getElementById("frame"));
  }
  const View = file && (await import(`./static/${file}.js`))[name];
  render(View && h(View, props), document.getElementById("view"));
}"""

RESET = """async () => {
  (await import("./static/api.js")).session.set({ state: "out" });
  const { render } = await import("./static/lib.js");
  for (const id of ["view", "frame"]) render(null, document.getElementById(id));
  (await import("./static/drafts.js")).dropDrafts();
}"""


class Stage:
    """`answers` has a body, or a status and a body, for a request such as `GET /reviews`.

    A list of them is used up in order, and its last one stays. A write without an answer succeeds.
    `writes` has the request, the body and the `If-Match` of each."""

    def __init__(self) -> None:
        self.answers, self.writes, self.errors = {}, [], []

    def open(self, browser, url: str) -> None:
        self.page = browser.new_page(viewport=DESKTOP)
        self.page.set_default_timeout(WAIT_MS)
        self.page.on("pageerror", lambda error: self.errors.append(str(error)))
        self.page.goto(url)
        self.dialog = self.page.get_by_role("dialog")

    def show(self, file: str | None, name: str = "", **props) -> None:
        """Render an export of a file, or with None nothing, in place of the last one."""
        self.page.evaluate(SHOW, [file, name, props])

    def call(self, file: str, name: str, *args):
        run = "async ([file, name, args]) => (await import(`./static/${file}.js`))[name](...args)"
        return self.page.evaluate(run, [file, name, list(args)])

    def change(self, request: str, answer) -> None:
        """Give a new answer, and have the page read its data again."""
        self.answers[request] = answer
        self.call("api", "refresh")

    def reset(self) -> None:
        self.page.evaluate(RESET)
        self.page.keyboard.press("Escape")  # or letters still count as text
        self.answers, self.writes, self.errors = {}, [], []

    def answer(self, method: str, path: str, body: dict, version: str) -> tuple[int, object]:
        request = f"{method} {path}"
        if body.pop("op_id", None):
            self.writes.append((request, body, version.strip('"')))
        missing = (404, {"message": request}) if method == "GET" else {"rows": [{"note": ""}]}
        found = self.answers.get(request, missing)
        if isinstance(found, list):
            found = found.pop(0) if len(found) > 1 else found[0]
        return found if isinstance(found, tuple) else (200, found)


def _handler_of(stage: Stage):
    class Handler(BaseHTTPRequestHandler):
        def serve(self) -> None:
            status, content, kind = self.content(urlsplit(self.path).path)
            self.send_response(status)
            self.send_header("Content-Type", kind)
            self.end_headers()
            with contextlib.suppress(ConnectionError):  # the page has closed
                self.wfile.write(content)

        def content(self, path: str) -> tuple[int, bytes, str]:
            if path == "/":
                return 200, PAGE, "text/html"
            if path == "/static/words.json":
                return 200, json.dumps(WORDS).encode(), "application/json"
            if path.startswith("/static/"):
                file = static.ROOT / path.removeprefix("/static/")
                return 200, file.read_bytes(), mimetypes.guess_file_type(file)[0] or "text/plain"
            body = json.loads(self.rfile.read(int(self.headers["Content-Length"] or 0)) or "{}")
            status, answer = stage.answer(self.command, path, body, self.headers["If-Match"] or "")
            return status, json.dumps(answer).encode(), "application/json"

        do_GET = do_POST = do_PATCH = serve

        def log_message(self, *args) -> None:
            """A failed test shows what matters."""

    return Handler


class _Server(ThreadingHTTPServer):
    request_queue_size = 64  # the browser asks for many scripts at once


@contextlib.contextmanager
def staged(browser) -> Iterator[Stage]:
    stage = Stage()
    with _Server(("127.0.0.1", 0), _handler_of(stage)) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        try:
            stage.open(browser, f"http://127.0.0.1:{server.server_port}/")
            yield stage
            stage.page.close()
        finally:
            server.shutdown()
