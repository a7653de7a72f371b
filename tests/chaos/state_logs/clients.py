"""Clients that read and write through the HTTP API, and record every answer.

Each object is one field of an item or page:

| object     | value                | writes                                 |
|------------|----------------------|----------------------------------------|
| `title`    | an item's title      | read-modify-write with If-Match, set   |
| `assignee` | an item's assignee   | take, release                          |
| `comments` | their number         | comment                                |
| `body`     | a page's text        | read-modify-write with If-Match        |
| `journal`  | a page's added lines | append                                 |
"""

import asyncio
import itertools
import math
import random
import time
from datetime import UTC, datetime
from typing import Any
from urllib.parse import urlencode

from msgspec.structs import replace

from crewlet.storage.statelog.operation_id import new_op_id
from crewlet.storage.statelog.position import Position
from crewlet.storage.statelog.refusals import READ_REFUSALS, WRITE_REFUSALS
from crewlet.testing.statelog.history import Call, Scalar
from tests.chaos.processes import NodeProcess
from tests.chaos.state_logs.fleet import PEOPLE, LogFleet, NotSent
from tests.chaos.state_logs.seen import Read, Seen, Write, offset_of

LEVELS = ("linearizable", "linearizable", "session", "stale", "consistent_prefix")
OBJECTS = ("title", "title", "assignee", "comments", "body", "journal")
PAUSE_S = 0.3
SETTLE_S = 240.0

REJECTIONS = ("version_mismatch", "taken")
USED = "op_used"
"""An earlier attempt was rejected, and its answer was lost."""
NOT_RUN = ("not_sent", "too_many", "store_unavailable")
"""Answers of the listener to a request that it did not pass on."""


def value_of(kind: str, answer: dict[str, Any]) -> Scalar:
    if kind == "comments":
        return answer["comment_count"] or None
    return (answer["body"].count("+") or None) if kind == "journal" else answer[kind]


class Clients:
    """One client for each person; two use each node. `paths` maps each object to its URL."""

    def __init__(self, fleet: LogFleet, seen: Seen, seed: int) -> None:
        self.fleet, self.seen = fleet, seen
        self.paths: dict[str, str] = {}
        self.latest: dict[str, Position] = {}
        self.assigning = True
        self.numbers = itertools.count(1)
        self.all = [Client(self, n, random.Random(f"{seed} {n}")) for n in range(len(PEOPLE))]
        self._tasks: list[asyncio.Task[None]] = []
        self._ending = False

    async def start(self) -> None:
        for number, kind in enumerate(OBJECTS):
            await self.all[0].create_object(kind, number)
        self._tasks = [asyncio.create_task(self._run(client)) for client in self.all]

    async def _run(self, client: Client) -> None:
        while not self._ending:
            await client.step()
            await asyncio.sleep(client.rng.uniform(0, 2 * PAUSE_S))

    async def burst(self, rng: random.Random) -> None:
        """Have all clients write one object, and return while the writes are under way."""
        key = rng.choice(list(self.paths))
        self._tasks += [asyncio.create_task(client.change(key)) for client in self.all]
        await asyncio.sleep(rng.uniform(0.005, 0.06))

    async def finish(self) -> None:
        """Wait until each client has settled its last write."""
        self._ending = True
        await asyncio.gather(*self._tasks)

    def cancel(self) -> None:
        for task in self._tasks:
            task.cancel()


class Client:
    def __init__(self, clients: Clients, number: int, rng: random.Random) -> None:
        self.rng = rng
        self._clients, self._fleet, self._seen = clients, clients.fleet, clients.seen
        self._person = PEOPLE[number]
        self._home = self._fleet.nodes[number % len(self._fleet.nodes)]

    @property
    def _node(self) -> NodeProcess:
        """The client's own node, or any node while that one is down."""
        return self._home if self._fleet.port(self._home) else self.rng.choice(self._fleet.nodes)

    async def create_object(self, kind: str, number: int) -> None:
        answer, tag = {}, f"object-{number}"
        while answer.get("outcome") != "applied":
            if kind in ("body", "journal"):
                body = {"space": "eng", "title": tag, "body": tag, "note": tag}
                answer = await self._write("object", tag, "POST /pages", body)
            else:
                answer = await self._write("object", tag, "POST /work", {"title": tag})
        path = f"/pages/{answer['id']}" if "id" in answer else f"/work/{answer['key']}"
        self._clients.paths[key := f"{kind} {path}"] = path
        if kind in ("title", "body"):
            self._seen.calls.append(Call(key=key, action="set", value=tag, began=0, ended=0))

    async def step(self) -> None:
        key, draw = self.rng.choice(list(self._clients.paths)), self.rng.random()
        if draw < 0.55:
            await self.read(key, self.rng.choice(LEVELS))
        elif draw < 0.65:
            await self._create(f"w{next(self._clients.numbers)}")
        else:
            await self.change(key)

    async def change(self, key: str) -> None:
        rng, tag, (kind, path) = self.rng, f"w{next(self._clients.numbers)}", key.split()
        if kind == "assignee":
            await self._take(key, path, release=rng.random() < 0.4)
        elif kind == "comments":
            add = Call(key=key, action="add", value=1, began=0)
            await self._write("comment", tag, f"POST {path}/comments", {"text": tag}, add)
        elif kind == "journal":
            add = Call(key=key, action="add", value=1, began=0)
            await self._write("append", tag, f"PATCH {path}", {"append": "+", "note": tag}, add)
        elif kind == "title" and rng.random() < 0.2:
            call = Call(key=key, action="set", value=tag, began=0)
            await self._write("set", tag, f"PATCH {path}", {"title": tag}, call)
        elif answer := await self.read(key, rng.choice(LEVELS)):
            swap = Call(key=key, action="swap", expected=answer[kind], value=tag, began=0)
            body = {kind: tag} | ({"note": tag} if kind == "body" else {})
            await self._write("if_match", tag, f"PATCH {path}", body, swap, answer["version"])

    async def _create(self, tag: str) -> None:
        if self._clients.assigning and self.rng.random() < 0.6:
            seat = self.rng.choice(self._fleet.seats)
            await self._write("assign", tag, "POST /work", {"title": tag, "assignee": seat})
        else:
            await self._write("create", tag, "POST /work", {"title": tag})

    async def _take(self, key: str, path: str, *, release: bool) -> None:
        if release:
            call, body = Call(key=key, action="set", began=0), {"assignee": None}
        else:
            call, body = Call(key=key, action="swap", value=self._person, began=0), {"take": True}
        kind = "release" if release else "take"
        await self._write(kind, f"{kind} by {self._person}", f"PATCH {path}", body, call)

    # -- reads ------------------------------------------------------------------------

    async def read(self, key: str, level: str, node: NodeProcess | None = None) -> dict[str, Any]:
        """Return the answer; it is empty if the read was not served."""
        node, (kind, path) = node or self._node, key.split()
        log, query = _log_of(path), {"read_level": level}
        at_least = None
        if level == "session" or self.rng.random() < 0.3:
            at_least = self._clients.latest[log]
            query["min_position"] = str(at_least)
        began = time.monotonic()
        word, answer = await self._send(node, f"GET {path}?{urlencode(query)}")
        self._seen.answers[f"read {level if word == 'served' else word}"] += 1
        if word != "served":
            if word not in (*READ_REFUSALS, *NOT_RUN, "no_answer"):
                self._seen.surprises.append(f"a read of {key} on {node.name} got {answer}")
            return {}
        value = value_of(kind, answer)
        self._seen.reads.append(
            Read(
                log=log,
                key=key,
                value=value,
                asked=level,
                level=answer["level"],
                offset=offset_of(answer["position"]),
                at_least=at_least and at_least.offset,
                began=began,
                through=node.name,
                node=answer["node"],
            )
        )
        if answer["level"] == "linearizable":
            read = Call(key=key, action="read", value=value, began=began, node=node.name)
            self._seen.calls.append(replace(read, ended=time.monotonic()))
        return answer

    # -- writes -----------------------------------------------------------------------

    async def _write(
        self,
        kind: str,
        tag: str,
        line: str,
        body: dict[str, Any],
        call: Call | None = None,
        if_match: int = 0,
    ) -> dict[str, Any]:
        """Write, and repeat through other nodes while the outcome is not known.

        One applied write in ten is repeated too, as if its response had been lost."""
        op_id = new_op_id(datetime.now(UTC), self.rng)
        write = Write(log=_log_of(line), kind=kind, tag=tag, op_id=op_id)
        self._seen.writes.append(write)
        node, unsure, again = self._node, False, self.rng.random() < 0.1
        deadline = time.monotonic() + SETTLE_S
        while True:
            began = time.monotonic()
            word, answer = await self._send(node, line, body | {"op_id": op_id}, if_match)
            self._note(write, word, answer, node)
            if call is not None:
                attempt = replace(call, began=began, op_id=op_id, node=node.name)
                self._seen.calls.append(_ended(attempt, word))
            if word in ("unchanged", USED, *REJECTIONS) or (word == "applied" and not again):
                break
            if word in (*WRITE_REFUSALS, *NOT_RUN) and not unsure:
                break
            if began > deadline:
                self._seen.surprises.append(f"not settled within {SETTLE_S:g} s: {write}")
                return {}
            if word != "applied":
                await asyncio.sleep(PAUSE_S)
            unsure, again = True, again and word != "applied"
            node = self.rng.choice([other for other in self._fleet.nodes if other is not node])
        # A request that a stopped node has not read yet can run after a later one was rejected.
        if not write.offsets and not any(one.startswith("no_answer") for one in write.attempts):
            write.outcome = "no_effect"
        return answer

    def _note(self, write: Write, word: str, answer: dict[str, Any], node: NodeProcess) -> None:
        write.attempts.append(f"{word} on {node.name}")
        self._seen.answers[f"write {word}"] += 1
        if word == "applied":
            position = Position.parse(answer["position"])
            write.outcome, write.acked = "applied", write.acked or time.monotonic()
            write.offsets.append(position.offset)
            latest = self._clients.latest
            latest[write.log] = max(position, latest.get(write.log, position))
        elif word not in (*_OPEN, "unchanged", USED, *REJECTIONS, *WRITE_REFUSALS, *NOT_RUN):
            self._seen.surprises.append(f"{write.tag} on {node.name} got {answer}")

    async def _send(
        self, node: NodeProcess, line: str, body: Any = None, if_match: int = 0
    ) -> tuple[str, dict[str, Any]]:
        """Return the answer, and one word for it."""
        try:
            status, answer = await self._fleet.http(node, self._person, line, body, if_match)
        except NotSent:
            return "not_sent", {}
        if not status:
            return "no_answer", {}
        return answer["error"] if status >= 400 else answer.get("outcome", "served"), answer


_OPEN = ("pending", "unknown", "no_answer")


def _ended(call: Call, word: str) -> Call:
    """An attempt as the checker takes it. A take of one's own item is a swap that found a value."""
    if word == "applied" or (word == "unchanged" and call.action == "set"):
        outcome = "done"
    elif word in ("unchanged", *REJECTIONS):
        outcome = "rejected"
    elif word in (USED, *WRITE_REFUSALS, *NOT_RUN):
        outcome = "refused"
    else:
        return replace(call, outcome="unknown", ended=math.inf)
    return replace(call, outcome=outcome, ended=time.monotonic())


def _log_of(path: str) -> str:
    return "pages" if "/pages" in path else "tracker"
