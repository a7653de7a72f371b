"""Looks for a marker in all that a fleet stores, and in all that its read operations answer."""

import asyncio
import gc
import itertools
import zlib
from collections import deque
from contextlib import suppress

import msgspec

from actors.admin import Refused
from crewlet.broker.coordination.archive import TRANSCRIPTS
from crewlet.broker.coordination.store import Entry
from crewlet.broker.jetstream.backups.snapshots import our_streams
from crewlet.broker.memory.client import MemoryClient
from crewlet.errors import CrewletError
from crewlet.node.verbs import operations_of
from tests.node.operated import Operated

MARK = "zq7marker"


def has_mark(data):
    """A segment of a log is a line, and then its rows under zlib."""
    with suppress(zlib.error):
        data += zlib.decompress(data.partition(b"\n")[2])
    return MARK.encode() in data.lower()


async def in_broker(broker):
    """Return the start of each stored message with the marker, also of replaced values."""
    if isinstance(broker, MemoryClient):
        server = broker._broker
        stores = [server.shelves, server._log, server._mailboxes, server._dead_letters]
        return [one[:300] for one in _bytes_in(stores) if has_mark(one)]
    found = []
    for stream in await our_streams(broker._api):
        position = 1
        while message := await broker._api.message(stream, {"seq": position, "next_by_subj": ">"}):
            position = message.sequence + 1
            if has_mark(message.body + str(message.headers).encode()) or has_mark(message.body):
                found.append((message.subject, message.body[:300]))
    return found


_STORED = {
    "MemoryBuckets",
    "MemoryBucket",
    "Entry",
    "MemoryLog",
    "Namespace",
    "RetainedMessage",
    "MemoryMailbox",
}
_STORED |= {"UnsettledMessage", "MailboxMessage", "DeadLetter"}


def _bytes_in(roots):
    seen = {}
    while roots:
        one = roots.pop()
        if isinstance(one, bytes | str):
            yield one if isinstance(one, bytes) else one.encode()
        elif id(one) not in seen and not _has_expired(one):
            seen[id(one)] = one
            if isinstance(one, dict | list | tuple | deque) or type(one).__name__ in _STORED:
                roots += gc.get_referents(one)
                if isinstance(one, msgspec.Struct):
                    roots += msgspec.structs.astuple(one)


def _has_expired(one):
    """The memory store drops an expired write only when its key is used."""
    is_write = isinstance(one, tuple) and len(one) == 2 and isinstance(one[0], Entry)
    return is_write and one[1] <= asyncio.get_running_loop().time()


async def pieces(store, handle):
    """Return the compressed pieces of the seat's very long turns, which no search can read."""
    found = []
    place = 1
    while entry := await store.following(TRANSCRIPTS, f"{handle}.parts", place):
        found.append(entry.value)
        place = store.sequence_of(entry.revision) + 1
    return found


def in_files(data):
    """Return the files below a data folder whose bytes have the marker."""
    files = (path for path in data.rglob("*") if path.is_file())
    return [str(path.relative_to(data)) for path in files if MARK.encode() in path.read_bytes()]


async def in_answers(node, values):
    """Return the read operations that show the marker. `values` are tried for each argument."""
    operated = Operated(node)
    showing = set()
    for name, operation in operations_of(node.parts).items():
        if operation.acts or operation.follows or operation.as_turn or name in _WAITING:
            continue
        fields = msgspec.structs.fields(operation.args)
        names = [one.encode_name for one in fields if one.required or one.name == "handle"]
        for chosen in itertools.product(*(values.get(one, ["x"]) for one in names)):
            try:
                async with asyncio.timeout(30):
                    answer = await operated.ask(name, **dict(zip(names, chosen, strict=True)))
            except (Refused, CrewletError) as refusal:
                answer = str(refusal)
            if MARK in str(answer).lower():
                showing.add(name)
    return showing


_WAITING = {"request", "answer", "mcp"}
"""These send a task or wait for one. `task.show` gives the same answer."""


async def arguments_for(node, seats):
    """Return the ids of all that has happened so far, by the names of the arguments for them."""
    operated = Operated(node)
    rows = (await operated.one("history.details", limit=500))["rows"]
    events = [one["event"] for one in rows]

    def each(field):
        return sorted({one[field] for one in events if one.get(field)})

    tasks = {one["payload"]["task_id"] for one in events if "task_id" in one["payload"]}
    letters = [one["id"] for one in await operated.ask("dlq.list")]
    ids = [*each("id"), *each("turn_id"), *each("trace_id"), *each("lesson"), *tasks, *letters]
    return {
        "handle": seats,
        "id": ids,
        "turn_id": each("turn_id"),
        "run_id": each("run_id"),
        "channel": each("channel_id"),
        "conversation": ["ada", "chat:ada"],
    }
