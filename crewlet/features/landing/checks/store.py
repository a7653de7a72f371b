"""Reads and conditionally writes the rows of landings.

| Key | Value |
|---|---|
| `branch.ID` | the row |
| `open.HANDLE.ID` | nothing; it lists the row for the seat's lander |
| `item.ITEM.ID` | the row as the item last had it, because a branch may go on for other items |
| `unmerged.HANDLE.ID` | an `Unmerged`; it lists passed work that no item looks after |
| `help.NAME.ID` | nothing; it lists work that a colleague has asked for on an item |
| `searched.HANDLE` | when the seat's rows were searched for such work that has no note |
| `merged.DAY.ID.HEAD` | the row at a merge, without its files |

A key that lists a row is written before it, so a crash leaves at most a needless key.
"""

from __future__ import annotations

import asyncio
from datetime import UTC, datetime, timedelta
from typing import Final

import msgspec
from msgspec import Struct
from msgspec.structs import replace

from crewlet.agents.conversation.log_store import digest_of
from crewlet.broker.coordination.archive import discard
from crewlet.broker.coordination.store import LANDINGS, MERGES, Entry, Store
from crewlet.errors import StoreUnavailable
from crewlet.events.ids import named_id
from crewlet.features.landing.checks.machine import stored
from crewlet.features.landing.checks.machine.row import ENDED, Landing

KEPT: Final = timedelta(seconds=MERGES.age_s or 0)

_WITHOUT_ITEM: Final = replace(LANDINGS, age_s=MERGES.age_s)


class Unmerged(Struct, frozen=True):
    """Lists the row `id`. `at` is its `left_at` if it `is_left`, and else the time of its pass."""

    id: str
    seat: str
    at: datetime
    is_left: bool


class LandingStore:
    """Any node may read. Methods raise StoreUnavailable."""

    def __init__(self, store: Store) -> None:
        self._store = store

    async def read(self, id: str) -> tuple[Landing | None, int]:
        """Also return the revision for `write`."""
        entry = await self._store.get(LANDINGS, f"branch.{id}")
        return (None, 0) if entry is None else (_decoded(entry), entry.revision)

    async def get(self, id: str) -> Landing | None:
        return (await self.read(id))[0]

    async def listed(self, seat: str = "") -> list[str]:
        """The ids of the rows that may be open."""
        entries = await self._store.list(LANDINGS, f"open.{seat}." if seat else "open.")
        return list(dict.fromkeys(entry.key.rpartition(".")[2] for entry in entries))

    async def open(self, seat: str = "") -> list[Landing]:
        """The open rows of one seat, or of all."""
        rows = await asyncio.gather(*map(self.get, await self.listed(seat)))
        return [row for row in rows if row and row.is_open and seat in ("", row.seat)]

    async def of_item(self, item_id: str) -> list[Landing]:
        """An item's rows, open or ended. The latest change comes first."""
        rows = []
        for copy in map(_decoded, await self._store.list(LANDINGS, _item_prefix(item_id))):
            row = await self.get(copy.id)
            rows.append(row if row and item_id in _ids(row) else copy)
        return sorted(rows, key=lambda row: row.changed_at, reverse=True)

    async def help_for(self, key: str) -> list[Landing]:
        """The rows of the work that colleagues were asked for, by the item's key or their task."""
        entries = await self._store.list(LANDINGS, _help_prefix(key))
        rows = [await self.get(entry.key.rpartition(".")[2]) for entry in entries]
        return [row for row in rows if row is not None]

    async def note_asked(self, key: str, id: str) -> None:
        """List the row for `asked_on`, whether or not its work is ever offered."""
        await self._store.put(_WITHOUT_ITEM, _help_prefix(f"asked {key}") + id, b"{}")

    async def asked_on(self, key: str) -> list[Landing]:
        """The rows of all work that colleagues were asked for on an item. One may be repeated."""
        return await self.help_for(key) + await self.help_for(f"asked {key}")

    async def merged_since(self, since: datetime, until: datetime) -> list[Landing]:
        """The merges of that time, oldest first. `changed_at` is the time of each."""
        since = max(since, until - KEPT)
        moments = (since + timedelta(days=days) for days in range((until - since).days + 1))
        days = sorted({*map(_day_prefix, moments), _day_prefix(until)})
        rows = [_decoded(one) for day in days for one in await self._store.list(MERGES, day)]
        within = (row for row in rows if since <= row.changed_at <= until)
        return sorted(within, key=lambda row: row.changed_at)

    async def unmerged(self, seat: str = "") -> list[Unmerged]:
        """The notes of one seat, or of all. A row may have gone on since its note."""
        entries = await self._store.list(LANDINGS, f"unmerged.{seat}." if seat else "unmerged.")
        return [msgspec.json.decode(entry.value, type=Unmerged) for entry in entries]

    async def search(self, seat: str) -> list[Landing]:
        """All rows of a seat. It reads those of every seat, so it is slow."""
        rows = map(_decoded, await self._store.list(LANDINGS, "branch."))
        return [row for row in rows if row.seat == seat]

    async def unmerged_tasks(self) -> list[str]:
        """The event ids of the tasks whose work is not merged. Their cancels still count."""
        rows = map(_decoded, await self._store.list(LANDINGS, "branch."))
        return [named_id(row.seat, id) for row in rows for id in row.tasks]

    async def first_search(self, seat: str) -> datetime | None:
        entry = await self._store.get(LANDINGS, f"searched.{seat}")
        return None if entry is None else msgspec.json.decode(entry.value, type=datetime)

    async def note_search(self, seat: str, at: datetime) -> None:
        await self._store.put(LANDINGS, f"searched.{seat}", msgspec.json.encode(at))

    async def write(self, old: Landing | None, new: Landing, revision: int) -> int:
        """Return the new revision. Raises Conflict if the row has changed since `revision`."""
        if new.is_open and not (old and old.is_open and old.seat == new.seat):
            await self._store.put(LANDINGS, f"open.{new.seat}.{new.id}", b"{}")
        await self._copy_for_items(old, new)
        await self._list_unmerged(old, new)
        await self._list_help(old, new)
        key = f"branch.{new.id}"
        value = stored.encode(new)
        may_expire = _may_expire(new)
        bucket = _WITHOUT_ITEM if may_expire else LANDINGS
        if old is None:
            return await self._store.create(bucket, key, value)
        written = await self._store.update(bucket, key, value, revision)
        # The log keeps earlier values, and one of them would be the row once this has expired.
        if not new.is_open or (may_expire and not _may_expire(old)):
            await discard(self._store, LANDINGS, key, revision)
        if old.is_unmerged and not new.is_unmerged:
            await self._discard(f"unmerged.{old.seat}.{old.id}")
        return written

    async def _list_unmerged(self, old: Landing | None, new: Landing) -> None:
        listed = (old.unmerged, old.left_at) if old and old.is_unmerged else None
        if new.is_unmerged and listed != (new.unmerged, new.left_at):
            note = Unmerged(new.id, new.seat, new.left_at or new.changed_at, bool(new.left_at))
            key = f"unmerged.{new.seat}.{new.id}"
            await self._store.put(_WITHOUT_ITEM, key, msgspec.json.encode(note))

    async def _list_help(self, old: Landing | None, new: Landing) -> None:
        listed = old and (old.helps, old.source.conversation, old.state)
        if new.helps and listed != (new.helps, new.source.conversation, new.state):
            for name in (new.helps, new.source.conversation):
                await self._store.put(_WITHOUT_ITEM, _help_prefix(name) + new.id, b"{}")

    async def _copy_for_items(self, old: Landing | None, new: Landing) -> None:
        before = set() if old is None else _ids(old)
        for item_id in before ^ _ids(new):
            copy = new
            if old is not None and item_id in before:
                copy = old if old.state in ENDED else replace(old, state="withdrawn")
            key = _item_prefix(item_id) + new.id
            await self._store.put(LANDINGS, key, stored.encode(copy))

    async def unlist(self, seat: str, id: str) -> None:
        await self._discard(f"open.{seat}.{id}")

    async def _discard(self, key: str) -> None:
        if entry := await self._store.get(LANDINGS, key):
            await discard(self._store, LANDINGS, entry.key, entry.revision)

    async def unlist_all(self, seat: str) -> None:
        """For a retired seat. Its rows stay, for the next assignee of each item."""
        for id in await self.listed(seat):
            await self.unlist(seat, id)

    async def purge(self, item_id: str) -> None:
        """A branch that is also for other items keeps its row."""
        for entry in await self._store.list(LANDINGS, _item_prefix(item_id)):
            row, revision = await self.read(_decoded(entry).id)
            if row is not None and _ids(row) == {item_id}:
                await self._erase(f"branch.{row.id}", revision)
            await self._erase(entry.key, entry.revision)

    async def _erase(self, key: str, revision: int) -> None:
        """The tombstone outlasts a kill of the broker, which may bring the values back."""
        await self._store.delete(LANDINGS, key)
        await discard(self._store, LANDINGS, key, revision)

    async def add_merge(self, row: Landing) -> None:
        check = row.check and replace(row.check, output="")
        work = replace(row.work, commits=(), files=(), check=check)
        value = stored.encode(replace(row, work=work, answer="", description="", effects=()))
        await self._store.put(MERGES, f"{_day_prefix(row.changed_at)}{row.id}.{row.head}", value)


def is_held_in_chat(row: Landing) -> bool:
    """A chat's next task goes on with its branch, so a hold must last as long as that work."""
    is_in_chat = row.chat or row.source.origin.conversation_identity
    is_held = row.has_edits and (row.needs_person or row.said or row.has_outsider)
    return bool(is_in_chat and is_held)


def _may_expire(row: Landing) -> bool:
    return not (row.items or row.state in ("waiting", "approved") or is_held_in_chat(row))


def _ids(row: Landing) -> set[str]:
    return {item.id for item in row.items}


def _item_prefix(item_id: str) -> str:
    return f"item.{digest_of(item_id.encode())}."


def _help_prefix(key: str) -> str:
    return f"help.{digest_of(key.encode())}."


def _day_prefix(moment: datetime) -> str:
    return f"merged.{moment.astimezone(UTC):%Y%m%d}."


def _decoded(entry: Entry) -> Landing:
    try:
        return stored.decode(entry.value)
    except msgspec.MsgspecError as error:
        why = f"cannot read the landing {entry.key} ({error}); a later version may have written it"
        raise StoreUnavailable(why) from None
