"""Relays an operator's MCP client to the node, and connects again after the node's restart."""

import json
import os
import select
import selectors
import socket
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import Any, Final

from actors.syscalls import short_address
from crewlet.cli.common.exits import REFUSED, Failed
from crewlet.cli.common.node_client import ask
from crewlet.cli.seats.mcp_pipe import CHUNK_BYTES

MAX_LINE_BYTES: Final = 8 * 1024 * 1024
"""The node's limit for a request."""

LOST: Final = "the node stopped before it answered; a call that writes may have taken effect"

_HANDSHAKE: Final = ("initialize", "notifications/initialized")
_INTERNAL_ERROR: Final = -32603


class Relay:
    """Passes JSON-RPC lines between standard input and output and the node's socket.

    The client sees one session, even across a restart of the node. While there is no node, each
    request is answered with an error that says why.
    """

    def __init__(self, data: Path) -> None:
        self._data = data
        self._selector = selectors.PollSelector()  # epoll refuses a file as standard input
        self._node: socket.socket | None = None
        self._request: Iterator[bytes] | None = None
        self._handshake: dict[str, bytes] = {}  # the client's opening lines, by method
        self._open: dict[str, dict[str, Any]] = {}  # unanswered requests, by their id as JSON
        self._from_client = bytearray()
        self._from_node = bytearray()

    def run(self) -> None:
        """Relay until the client closes its end. Raises Failed if there is no node at first."""
        self._connect()
        self._selector.register(0, selectors.EVENT_READ)
        with suppress(BrokenPipeError):
            while self._selector.get_map():
                for key, _ in self._selector.select()[:1]:
                    self._read_client() if key.fd == 0 else self._read_node()

    def _connect(self) -> None:
        # The node keeps the socket for as long as this request is open.
        self._request = ask(self._data, "mcp", follow=True)
        node = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
        try:
            with short_address(json.loads(next(self._request))["socket"]) as address:
                node.connect(address)
            self._repeat_handshake(node)
        except BaseException as error:
            node.close()
            if isinstance(error, OSError | StopIteration):
                raise Failed(f"the node on {self._data} is stopping; try again", REFUSED) from None
            raise
        self._node = node
        self._selector.register(node, selectors.EVENT_READ)

    def _repeat_handshake(self, node: socket.socket) -> None:
        """Replay the client's handshake to a restarted node.

        The node's answer is dropped, because the client got one from the earlier node.
        """
        for method, line in self._handshake.items():
            node.sendall(line)
            if method == "initialize":
                with node.makefile("rb", buffering=0) as answers:
                    answers.readline()

    def _read_client(self) -> None:
        if not (data := os.read(0, CHUNK_BYTES)):
            self._selector.unregister(0)
            if self._node is not None:
                with suppress(OSError):
                    self._node.shutdown(socket.SHUT_WR)
        for line in _lines(self._from_client, data):
            self._send(line)
        if len(self._from_client) > MAX_LINE_BYTES:
            raise Failed(f"the client sent a request of more than {MAX_LINE_BYTES >> 20} MiB")

    def _send(self, line: bytes) -> None:
        """Pass one line of the client to the node. A request first reconnects, if necessary."""
        message = _decoded(line)
        method = message.get("method")
        try:
            if self._node is None and "id" in message:
                self._connect()
        except Failed as error:
            _refuse(message, str(error))
            return
        if method in _HANDSHAKE:
            self._handshake[method] = line
        if method and "id" in message:
            self._open[json.dumps(message["id"])] = {"id": message["id"], "method": method}
        elif method == "notifications/cancelled" and isinstance(message.get("params"), dict):
            self._open.pop(json.dumps(message["params"].get("requestId")), None)
        # Answers are read meanwhile, or a node that waits to write them would stop reading.
        while line and self._node is not None:
            readable, writable, _ = select.select([self._node], [self._node], [])
            if readable:
                self._read_node()
            elif writable:
                with suppress(OSError):  # the next read reports a closed connection
                    line = line[self._node.send(line, socket.MSG_DONTWAIT) :]

    def _read_node(self) -> None:
        """Pass the node's lines to the client. If the node has gone, fail the open requests."""
        assert self._node is not None
        data = b""
        with suppress(ConnectionError):
            data = self._node.recv(CHUNK_BYTES)
        for line in _lines(self._from_node, data):
            self._open.pop(json.dumps(_decoded(line).get("id")), None)
            _write(line)
        if not data:
            self._selector.unregister(self._node)
            self._node.close()
            self._node = self._request = None
            self._from_node.clear()
            # Descriptor 0 is standard input. It is registered until the client closes it.
            while self._open and 0 in self._selector.get_map():
                _refuse(self._open.popitem()[1], LOST)


def _lines(buffer: bytearray, data: bytes) -> list[bytes]:
    """Add to the buffer, and take its whole lines out."""
    buffer += data
    if b"\n" not in data:
        return []
    *whole, buffer[:] = buffer.split(b"\n")
    return [bytes(line) + b"\n" for line in whole]


def _decoded(line: bytes) -> dict[str, Any]:
    with suppress(ValueError, RecursionError):
        if isinstance(message := json.loads(line), dict):
            return message
    return {}


def _refuse(request: dict[str, Any], reason: str) -> None:
    """Answer the client's request with the error `reason`.

    For a tool call it is a result with `isError`, so that the client shows it to its model.
    """
    answer: dict[str, Any] = {"error": {"code": _INTERNAL_ERROR, "message": reason}}
    if request.get("method") == "tools/call":
        content = [{"type": "text", "text": reason}]
        answer = {"result": {"content": content, "isError": True, "resultType": "complete"}}
    _write(json.dumps({"jsonrpc": "2.0", "id": request["id"], **answer}).encode() + b"\n")


def _write(data: bytes) -> None:
    while data:
        data = data[os.write(1, data) :]
