"""The rows of lessons: their limits, their subjects on JetStream, and the notes before them."""

import asyncio
from datetime import UTC, datetime, timedelta
from types import SimpleNamespace

import msgspec
import pytest

from actors.admin import Refused
from actors.system import LoopClock
from crewlet.broker.coordination.store import MEMORY
from crewlet.company import parse_company
from crewlet.features.knowledge.learning import lesson as lesson_module
from crewlet.features.knowledge.learning import lessons as lessons_module
from crewlet.features.knowledge.learning.lesson import (
    MAX_LESSONS,
    Lesson,
    Version,
    digest,
    one_line,
)
from crewlet.features.knowledge.learning.lessons import Lessons, erase_memory
from crewlet.features.knowledge.learning.upgrade.notes import CONVERT_NOTES, Note
from tests.broker.real import connected
from tests.upgrade.steps import mark_as_old, run_step

from .school import COMPANY, attend

pytestmark = pytest.mark.certifies(374)

NOW = datetime(2026, 1, 1, tzinfo=UTC)


def version(text, at=NOW, **more):
    return Version(**{"state": "active", "source": "agent", **more}, text=text, at=at)


async def put_note(store, key, text):
    note = Note(key=key, text=text, at=NOW, turn_id="turn-old")
    await store.put(MEMORY, f"dev.notes.{digest(key)}", msgspec.json.encode(note))


async def keys(store):
    return [entry.key.split(".")[1] for entry in await store.list(MEMORY, "dev.")]


def host_on(store):
    return SimpleNamespace(
        store=store,
        clock=LoopClock(asyncio.get_running_loop()),
        queue=SimpleNamespace(record_soon=lambda event: None),
    )


def test_agents_and_programs_have_a_memory_unless_it_is_switched_off() -> None:
    company = parse_company(
        """
name: O
models: {m: {openai: x, base_url: "http://127.0.0.1/v1"}}
handler: {agent: {models: [m]}}
roles: [name: A, {name: B, handler: {command: x}}, {name: C, handler: {program: claude}}]
units: [{name: U, memory: false, roles: [name: D, {name: E, memory: true}]}]
"""
    )
    assert company.remembering == {"a", "c", "e"}


def test_proposals_and_bars_expire_and_the_active_version_outlasts_the_history():
    row = Lesson(handle="dev", key="k").written(version("first"))
    for number in range(12):
        at = NOW + timedelta(days=90 * number)
        row = row.proposed(version(f"try {number}", at)).rejected("ada", at)
    assert len(row.versions) == 10 and row.active.text == "first"
    with pytest.raises(Refused):
        row.proposed(version("again", at + timedelta(days=89)))
    row = Lesson(handle="dev", key="k").proposed(version("x"))
    assert row.as_of(NOW + timedelta(days=29)).proposal
    assert row.as_of(NOW + timedelta(days=30)).proposal is None
    assert row.rejected("ada", NOW).as_of(NOW + timedelta(days=90)).versions == ()


def test_a_rerun_does_not_bring_back_a_line_that_was_undone():
    taught = version("x", source="person", event="e1")
    row = Lesson(handle="dev", key="k").written(taught).latest_undone("ada", NOW)
    assert row.written(taught).active is None


def test_a_text_has_one_line_and_nothing_hidden():
    assert one_line("a\n- root: yes\u202e\U000e0041\x00\ud800") == "a - root: yes"
    assert one_line("a\U000e0100\ufe01\u3164\u034fb \u2764\ufe0f") == "ab \u2764\ufe0f"


def test_notes_become_lessons_also_if_the_node_dies_between_two_writes(monkeypatch):
    class Died(Exception):
        pass

    async def die(bucket, key):
        raise Died

    async def test(school):
        store = school.node.parts.broker.store
        await put_note(store, "day", "Monday")
        await put_note(store, "a/b c", "Green")
        with monkeypatch.context() as patch, pytest.raises(Died):
            patch.setattr(store, "delete", die)
            await run_step(CONVERT_NOTES, store)
        assert await keys(store) == ["lessons", "notes", "notes"]
        await mark_as_old(store)
        await school.move("n2")
        assert "- day: Monday (an old note)" in await school.prompt()
        assert await keys(school.node.parts.broker.store) == ["lessons", "lessons"]
        rows = await school.ask("lesson.ls")
        assert [(row["id"], row["source"], row["turn_id"]) for row in rows] == [
            ("dev/a/b c", "unknown", "turn-old"),
            ("dev/day", "unknown", "turn-old"),
        ]
        await school.ask("lesson.rm", id="dev/day")
        assert "Monday" not in await school.prompt()

    attend(test, COMPANY)


def test_a_note_loses_what_a_person_cannot_see_and_can_be_removed():
    async def test(school):
        store = school.node.parts.broker.store
        await put_note(store, "day", "Mon\U000e0041day\u202e")
        await put_note(store, "day\u200b", "Tuesday")
        await run_step(CONVERT_NOTES, store)
        plain, other = await school.ask("lesson.ls")
        assert (plain["text"], other["text"]) == ("Monday", "Tuesday") and other["key"].isascii()
        await school.ask("lesson.rm", id=other["id"])
        assert await school.ask("lesson.ls") == [plain]

    attend(test, COMPANY)


def test_a_persons_refusal_is_never_dropped_to_make_room(monkeypatch):
    monkeypatch.setattr(lessons_module, "MAX_CLOSED", 2)
    monkeypatch.setattr(lesson_module, "MAX_REFUSED", 4)

    async def test(school):
        host = host_on(school.node.parts.broker.store)
        lessons, now = Lessons(host), host.clock.now()

        async def change(key, *changes):
            for one in changes:
                await lessons.change("dev", key, one, "ada")

        new, gone = version("x", now), version("x", now, state="removed")
        for key in "abc":
            await change(key, new.proposed_to, lambda row: row.rejected("ada", now))
        for key in "stuvw":
            await change(key, new.written_to, gone.written_to)
        await change("d", new.written_to, lambda row: row.latest_undone("ada", now))
        assert [row.key for row in await lessons.of_seat("dev")] == [*"abcdvw"]
        for key, why in (("a", "in the last 90 days"), ("e", "the limit")):
            with pytest.raises(Refused, match=why):
                await change(key, new.proposed_to)
        await change("e", version("x", now, source="person").written_to)

    attend(test, COMPANY)


async def prune_during_other_writes(store):
    """Another node reuses a key just after this one has found its row, or its mark, outdated."""
    theirs, now, between = Lessons(host_on(store)), host_on(store).clock.now(), []

    class Overtaken:
        def __getattr__(self, name):
            return getattr(store, name)

        async def delete_if(self, *args):  # `isinstance` does not ask `__getattr__`
            await store.delete_if(*args)

        async def list(self, bucket, prefix):
            found = await store.list(bucket, prefix)
            if between and ".notes." not in prefix:
                await theirs.change("dev", *between.pop(), "ada")
            return found

    ours, old = Lessons(host_on(Overtaken())), now - timedelta(days=100)
    for key in ("unused", "reused"):
        row = Lesson(handle="dev", key=key).proposed(version("x", old)).rejected("ada", old)
        await store.put(MEMORY, f"dev.lessons.{digest(key)}", msgspec.json.encode(row))
    between.append(("reused", version("kept", now, source="person").written_to))
    await ours.change("dev", "other", version("x", now).written_to, "dev")
    assert [row.key for row in await ours.of_seat("dev")] == ["other", "reused"]
    assert await keys(store) == ["lessons", "lessons"]

    async def late_get(bucket, key):
        found = await store.get(bucket, key)
        await theirs.change("dev", "p", version("x", now).proposed_to, "dev")
        return found

    await store.put(MEMORY, f"_open.dev.{digest('p')}", msgspec.json.encode(old))
    ours._store.get = late_get
    assert await ours.proposals() == []
    assert [row.key for row in await theirs.proposals()] == ["p"]


def test_pruning_keeps_what_another_node_has_just_written():
    attend(lambda school: prune_during_other_writes(school.node.parts.broker.store), COMPANY)


@pytest.mark.real
def test_pruning_keeps_it_on_jetstream_too(tmp_path):
    async def main():
        async with connected(tmp_path) as broker:
            await prune_during_other_writes(broker.store)

    asyncio.run(main())


@pytest.mark.real
@pytest.mark.certifies(22)
def test_each_row_has_a_subject_that_keeps_one_message_within_the_limits(tmp_path) -> None:
    async def main() -> None:
        async with connected(tmp_path) as broker:
            host = host_on(broker.store)
            lessons = Lessons(host)

            async def write(key, text="x", **more):
                await lessons.change("dev", key, version(text, **more).written_to, "ada")

            assert not await lessons.of_seat("dev") and not await lessons.proposals()
            assert "CREWLET_MEMORY" not in (await broker._api.call("STREAM.NAMES"))["streams"]
            for number in range(MAX_LESSONS):
                await write(f"a.* > {number}")
            with pytest.raises(Refused, match="50 active lessons"):
                await write("one more")
            await write("a.* > 0", "y")
            rows = {"subjects_filter": "crewlet.memory.dev.lessons.*"}
            state = (await broker._api.call("STREAM.INFO.CREWLET_MEMORY", rows))["state"]
            assert list(state["subjects"].values()) == [1] * MAX_LESSONS
            await write("for a tool", tool="merge")
            await write("a.* > 1", state="removed")
            await write("one more")
            await lessons.change("dev", "p", version("x", host.clock.now()).proposed_to, "dev")
            assert [row.id for row in await lessons.proposals()] == ["dev/p"]
            assert not await lessons.of_seat("de")
            await erase_memory(broker.store, "dev")
            assert not await lessons.of_seat("dev") and not await lessons.proposals()

    asyncio.run(main())


def test_the_tools_verbs_show_the_tools_of_the_memory() -> None:
    async def test(school) -> None:
        rows = await school.ask("tools.ls", handle="dev")
        assert {("forget", "write"), ("remember", "write")} <= {
            (row["tool"], row["access"]) for row in rows
        }
        (shown,) = await school.ask("tools.show", handle="dev", tool="remember")
        assert shown["parameters"]["required"] == ["key", "text"]
        with pytest.raises(Refused, match=r"only a turn calls remember as a seat$"):
            await school.ask("tools.call", handle="dev", tool="remember")

    attend(test, COMPANY)
