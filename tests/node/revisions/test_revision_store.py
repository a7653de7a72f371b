"""The revision store: one revision is active, none is lost and concurrent applies conflict."""

from datetime import UTC, datetime
from pathlib import Path

import pytest

from crewlet.broker.coordination.store import CONFIG, Conflict, Store
from crewlet.company import parse_company
from crewlet.errors import StoreUnavailable
from crewlet.node.revisions.revision import Revision, revision_of
from crewlet.node.revisions.store import MAX_REVISIONS, Revisions
from tests.broker.coordination.stores import both, run

NOW = datetime(2026, 3, 1, tzinfo=UTC)


def after(last: Revision | None, goal: str, by: str = "ann") -> Revision:
    text = f"name: T\nroles:\n  - {{name: Dev, goal: {goal}}}\n"
    return revision_of(parse_company(text), after=last, by=by, at=NOW)


@pytest.mark.real
@both
def test_numbers_rise_and_all_are_kept(kind: str, tmp_path: Path):
    async def play(one: Store, other: Store) -> None:
        here, there = Revisions(one), Revisions(other)
        assert await here.active() is None and await here.all() == []
        made: list[Revision] = []
        for goal in ("one", "two", "three"):
            active = await there.active()
            made.append(after(made[-1] if made else None, goal))
            await there.activate(made[-1], active)
        assert [each.number for each in made] == [1, 2, 3]
        seen = await here.active()
        assert seen is not None and seen.revision == made[-1]
        assert await here.all() == made

    run(kind, tmp_path, play)


@pytest.mark.real
@both
def test_the_second_of_two_concurrent_applies_gets_a_conflict(kind: str, tmp_path: Path):
    async def play(one: Store, other: Store) -> None:
        here, there = Revisions(one), Revisions(other)
        await here.activate(after(None, "one"), None)
        with pytest.raises(Conflict):
            await there.activate(after(None, "other"), None)
        active = await here.active()
        assert active is not None
        mine, theirs = after(active.revision, "mine"), after(active.revision, "theirs", "bob")
        await here.activate(mine, active)
        with pytest.raises(Conflict):
            await there.activate(theirs, active)
        assert [each.number for each in await there.all()] == [1, 2]
        assert (await there.all())[-1] == mine

    run(kind, tmp_path, play)


@pytest.mark.real
@both
def test_an_interrupted_apply_leaves_no_visible_change(kind: str, tmp_path: Path):
    """The active revision was copied to the past but not replaced."""

    async def play(one: Store, other: Store) -> None:
        here = Revisions(one)
        first = after(None, "one")
        await here.activate(first, None)
        active = await here.active()
        assert active is not None
        with pytest.raises(Conflict):
            await here.activate(after(first, "two"), type(active)(first, active.stored + 1000))
        assert await Revisions(other).all() == [first]
        await here.activate(after(first, "two"), active)
        assert [each.number for each in await here.all()] == [1, 2]

    run(kind, tmp_path, play)


@pytest.mark.real
@both
def test_an_unreadable_revision_is_unknown_and_not_absent(kind: str, tmp_path: Path):
    async def play(one: Store, other: Store) -> None:
        await one.put(CONFIG, "active", b'{"number": 1, "and": "no more"}')
        with pytest.raises(StoreUnavailable, match="config/active cannot be read"):
            await Revisions(other).active()

    run(kind, tmp_path, play)


def test_the_oldest_revisions_are_deleted(tmp_path: Path):
    async def play(one: Store, other: Store) -> None:
        here = Revisions(one)
        for number in range(MAX_REVISIONS + 5):
            active = await here.active()
            await here.activate(after(active and active.revision, f"g{number}"), active)
        kept = await here.all()
        assert kept[-1].number == MAX_REVISIONS + 5 and kept[0].number == 6
        assert len(kept) == MAX_REVISIONS

    run("memory", tmp_path, play)
