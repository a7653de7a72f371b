"""Reads the nodes' copies: their digests while they run, and the final history."""

import asyncio
import contextlib
import time
from pathlib import Path
from typing import Any
from urllib.parse import urlencode

import apsw

from crewlet.storage.statelog import schema
from crewlet.storage.statelog.position import Offset
from tests.chaos.state_logs.fleet import LOGS, PEOPLE, LogFleet, NotSent
from tests.chaos.state_logs.seen import Effect, Seen, Woken, offset_of

SAMPLE_S = 4.0


async def sample_forever(fleet: LogFleet, seen: Seen) -> None:
    while True:
        await asyncio.sleep(SAMPLE_S)
        await sample(fleet, seen)


async def sample(fleet: LogFleet, seen: Seen) -> bool:
    """Record the digests of copies at equal positions. True if all copies were at one position."""
    together = True
    for log in LOGS:
        files = {node.name: node.data / "state" / f"{log}.db" for node in fleet.nodes}
        found = await asyncio.to_thread(_digests, files)
        seen.digests += [(log, offset, digests) for offset, digests in found.items()]
        together &= any(len(digests) == len(files) for digests in found.values())
    return together


def _digests(files: dict[str, Path]) -> dict[Offset, dict[str, str]]:
    at: dict[Offset, dict[str, apsw.Connection]] = {}
    with contextlib.ExitStack() as stack:
        for node, path in files.items():
            with contextlib.suppress(apsw.Error):  # the file is lost, new or locked
                db = apsw.Connection(str(path), flags=apsw.SQLITE_OPEN_READONLY)
                stack.callback(db.close)
                db.execute("BEGIN")
                for offset in db.execute("SELECT generation, seq FROM log_checkpoint").fetchall():
                    at.setdefault(offset, {})[node] = db
        return {
            offset: {node: schema.digest(db) for node, db in same.items()}
            for offset, same in at.items()
            if len(same) > 1
        }


def read_turns(fleet: LogFleet, seen: Seen) -> None:
    """Take what the handlers recorded, and the turns that the broker's ledger accepted."""
    seen.completed = {row.turn for row in fleet.recorded.completed}
    seen.woken = [
        Woken(x["turn"], x["seat"], offset_of(x["trigger"]), offset_of(x["seen"]), x["assignee"])
        for node in fleet.nodes
        for x in node.lines()
    ]


async def read_history(fleet: LogFleet, seen: Seen, objects: list[str]) -> None:
    """Read every change through the API."""
    for key in objects:
        kind, path = key.split()
        if kind in ("body", "journal"):
            seen.effects += await _revisions(fleet, key, kind, path)
    texts = await _comments(fleet, next(k.split()[1] for k in objects if k.startswith("comments")))
    page: dict[str, Any] = {"more": True, "next": ""}
    while page["more"]:
        page = await _get(fleet, "/work/changes", since=page["next"], limit=500)
        for entry in page["changes"]:
            field, new, offset = entry["field"], entry["new"], offset_of(entry["position"])
            path = f"/work/{entry['key']}"
            if field == "created":
                seen.item_keys.append(entry["key"])
            if field in ("created", "title"):
                seen.effects.append(Effect("tracker", offset, new, f"title {path}", new))
            elif field == "comment":
                number = int(new)
                key = f"comments {path}"
                seen.effects.append(Effect("tracker", offset, texts[number], key, number))
            elif field == "assignee":
                tag = f"{'take' if new else 'release'} by {entry['by']}"
                key = f"assignee {path}"
                seen.effects.append(
                    Effect("tracker", offset, tag if key in objects else "", key, new)
                )


async def _revisions(fleet: LogFleet, key: str, kind: str, path: str) -> list[Effect]:
    effects, before = [], None
    while True:
        page = await _get(fleet, f"{path}/revisions", before=before)
        for one in page["revisions"]:
            value = one["note"] if kind == "body" else (one["version"] - 1 or None)
            effects.append(Effect("pages", offset_of(one["position"]), one["note"], key, value))
        if (before := page["next"]) is None:
            return effects


async def _comments(fleet: LogFleet, path: str) -> dict[int, str]:
    texts: dict[int, str] = {}
    while found := (await _get(fleet, path, comments_before=min(texts, default=0)))["comments"]:
        texts |= {comment["number"]: comment["text"] for comment in found}
    return texts


async def _get(fleet: LogFleet, path: str, **query: object) -> dict[str, Any]:
    given = {name: value for name, value in query.items() if value}
    line = f"GET {path}?{urlencode(given | {'read_level': 'linearizable'})}"
    deadline, answer = time.monotonic() + 60, {}
    while time.monotonic() < deadline:
        with contextlib.suppress(NotSent):
            status, answer = await fleet.http(fleet.nodes[0], PEOPLE[0], line)
            if status == 200:
                return answer
        await asyncio.sleep(0.5)
    raise AssertionError(f"{line} was not served: {answer}")
