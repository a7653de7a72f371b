"""Helpers of the programs: polling, HTTP, and comparison with what the release printed.

This module imports nothing of crewlet.
"""

import asyncio
import http.client
import json
import sys
import time
from pathlib import Path
from urllib.parse import urlsplit

FILES = Path(__file__).parent / "files"
RECORDED = Path(__file__).parents[1] / "recorded"
DEADLINE_S = 60.0

GONE = ()
"""The subjects and facts that an ordered break has removed. The changelog has the step of each."""


async def until(condition, within_s=DEADLINE_S):
    """Poll `condition` on the running loop, in real or virtual time, and return its value."""
    async with asyncio.timeout(within_s):
        while not (value := condition()):
            await asyncio.sleep(0.01)
    return value


def poll(condition):
    """`until` for code that runs outside a loop."""
    deadline = time.monotonic() + DEADLINE_S
    while not (value := condition()):
        assert time.monotonic() < deadline, f"still false after {DEADLINE_S} s"
        time.sleep(0.02)
    return value


class raises:
    """Assert that the block raises `kind`; the exception is kept in `error`."""

    def __init__(self, kind):
        self.kind = kind

    def __enter__(self):
        return self

    def __exit__(self, kind, error, traceback):
        assert error is not None, f"{self.kind.__name__} was not raised"
        self.error = error
        return isinstance(error, self.kind)


async def request(url, method, path, body=None, headers=None):
    """Send one HTTP request from a thread; return the status and the JSON body."""

    def send():
        connection = http.client.HTTPConnection(urlsplit(url).netloc, timeout=DEADLINE_S)
        try:
            connection.request(method, path, body, headers or {})
            response = connection.getresponse()
            assert response.getheader("Content-Type").startswith("application/json")
            return response.status, json.load(response)
        finally:
            connection.close()

    return await asyncio.to_thread(send)


def leaves(value, path=""):
    """Yield (path, value) for a JSON value and all inside it. List items share one path."""
    yield path or ".", value
    if isinstance(value, dict):
        for key, inner in value.items():
            yield from leaves(inner, f"{path}.{key}")
    elif isinstance(value, list):
        for inner in value:
            yield from leaves(inner, f"{path}[]")


def fields(value):
    """The names and types in a JSON value, such as `[].handle: str`."""
    names = {type(None): "null", dict: "object", list: "array"}
    found = {f"{path}: {names.get(type(one), type(one).__name__)}" for path, one in leaves(value)}
    return sorted(found)


def missing(recorded, found):
    """The recorded facts that `found` lacks. Both map a subject to a list of facts."""
    return [
        f"{subject}: {fact}"
        for subject, facts in recorded.items()
        for fact in facts
        if fact not in found.get(subject, ()) and {subject, fact}.isdisjoint(GONE)
    ]


def load(name):
    return json.loads((RECORDED / f"{name}.json").read_text())


def save(name, value):
    (RECORDED / f"{name}.json").write_text(json.dumps(value, indent=1, sort_keys=True) + "\n")


def compare(name, found):
    """Assert that `found` has every fact that the release had. `--record` stores it instead."""
    if "--record" in sys.orig_argv:
        save(name, found)
        return
    lost = missing(load(name), found)
    assert not lost, "the release had these, and this code does not:\n" + "\n".join(lost)
