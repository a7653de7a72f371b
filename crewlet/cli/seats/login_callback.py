"""Receives the browser at the end of an OAuth login, or the address that a person pastes."""

import os
import queue
import threading
import webbrowser
from contextlib import suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Final, Self
from urllib.parse import parse_qsl

import click

from crewlet.cli.common.exits import Failed

WAIT_S: Final = 600.0


class Callback:
    """Listens on loopback from its creation until the block ends. Port 0 takes a free one."""

    def __init__(self, port: int) -> None:
        self._state = ""
        self._urls: queue.SimpleQueue[str] = queue.SimpleQueue()
        callback = self

        class Handler(BaseHTTPRequestHandler):
            timeout = 10

            def do_GET(self) -> None:
                url = f"http://127.0.0.1:{callback.port}{self.path}"
                ours = callback._is_this_login(url)
                self.send_response(200 if ours else 404)
                self.send_header("Content-Type", "text/plain")
                self.end_headers()
                if ours:
                    with suppress(OSError):
                        self.wfile.write(b"You can close this page. The terminal shows the result.")
                    callback._urls.put(url)

            def log_message(self, format: str, *args: object) -> None:
                """Log nothing, because the request holds the login's secret code."""

        try:
            self._server = ThreadingHTTPServer(("127.0.0.1", port), Handler)
        except OSError as error:
            raise Failed(f"cannot listen on port {port}: {error.strerror}; change --port") from None
        self.port = self._server.server_port

    def __enter__(self) -> Self:
        threading.Thread(target=self._server.serve_forever, args=(0.05,), daemon=True).start()
        return self

    def __exit__(self, *error: object) -> None:
        self._server.shutdown()
        self._server.server_close()

    def wait(self, state: str, open_url: str) -> str:
        """Return the callback URL with this OAuth `state`, from the browser or pasted by the user.

        On a desktop, `open_url` is opened in the browser first. Raises Failed after WAIT_S.
        """
        self._state = state
        threading.Thread(target=self._read_pasted, daemon=True).start()
        # Without a desktop, a text browser would take the terminal over.
        if open_url and any(map(os.environ.get, ("DISPLAY", "WAYLAND_DISPLAY", "BROWSER"))):
            threading.Thread(target=webbrowser.open, args=(open_url,), daemon=True).start()
        try:
            return self._urls.get(timeout=WAIT_S)
        except queue.Empty:
            raise Failed(f"the login did not end within {WAIT_S:.0f} s; start it again") from None

    def _is_this_login(self, url: str) -> bool:
        return ("state", self._state) in parse_qsl(url.partition("?")[2])

    def _read_pasted(self) -> None:
        # Not sys.stdin: a thread that holds its lock aborts the interpreter at its exit.
        with suppress(OSError), open(0, "rb", buffering=0, closefd=False) as lines:
            for line in lines:
                if self._is_this_login(url := line.decode(errors="replace").strip()):
                    self._urls.put(url)
                elif url:
                    click.echo("crewlet: that address is not the end of this login", err=True)
