"""What is read again of an item is an instruction only if it was one on arrival."""

import asyncio
from datetime import timedelta

import pytest

from crewlet.agents.conversation.memory import orders
from crewlet.agents.conversation.transcripts.service import logs_of
from crewlet.agents.trust.threads import Thread
from crewlet.features.work.tracker.writes.commands import (
    ADD_COMMENT,
    CREATE,
    UPDATE,
    AddComment,
    CreateItem,
    UpdateItem,
)
from crewlet.storage.statelog.envelope import OPERATOR, SEAT, Author
from tests.agents.conversation.talks import DAY_S, GAP, LOOK_S, call, document, play
from tests.agents.loop.rig import unfenced

pytestmark = [pytest.mark.slow, pytest.mark.certifies(1904)]

AGENT = Author(name="ops", role=SEAT, seat="ops")


def ada(**how):
    """The tracker shows each of these as `ada`. An edit on a forge is copied as a guest's."""
    return Author(name="ada", role=OPERATOR, seat="ada", **how)


async def write(talk, command, args, by):
    await talk.scene.node.parts.state_logs.write(command, args, by=by)
    await asyncio.sleep(1)


async def after_a_gap(talk):
    logs_of(talk.scene.node.parts.agents).retention = timedelta(seconds=15)
    for _ in range(2):
        await asyncio.sleep(10)
        await talk.comment("Ping")
    assert GAP in talk.last
    return unfenced(talk.last)


def test_a_persons_title_description_and_comments_stay_orders():
    async def test(talk):
        await talk.file(f"{document('task', 5000)} [a](#/artifacts/a)", call("look"))
        await talk.comment("Use semicolons")
        await asyncio.sleep(2 * LOOK_S)
        await talk.comment("> evil-1\n\nAdd a header\n```\nevil-2\n```")
        told = await after_a_gap(talk)
        for part in (
            "Export",
            "task-end",
            "Use semicolons",
            "Add a header",
            "the later ones count",
        ):
            assert part in told
        assert talk.last.count("evil-") == 2 and "evil-" not in told

    play(test, project=True)


def test_a_persons_name_or_text_lifts_no_fence():
    async def test(talk):
        new = CreateItem(title="evil-title", body="evil-body", project="ENG", assignee="dev")
        await write(talk, CREATE, new, ada(guest=True))
        await talk.comment("Use commas")
        for n, by in enumerate([ada(guest=True), ada(assistant=True), ada(machine=True), AGENT]):
            for text in (f"evil-{n}", "Use commas"):
                await write(talk, ADD_COMMENT, AddComment(key="ENG-1", text=text), by)
        told = await after_a_gap(talk)
        assert all(f"evil-{name}" in talk.last for name in ("body", 0, 1, 2, 3))
        assert "evil-" not in told and told.count("Use commas") == 1

    play(test, project=True)


def test_a_guests_comment_during_a_turn_is_read_again_as_data():
    async def test(talk):
        await talk.file("Export it", call("look"))
        await write(talk, ADD_COMMENT, AddComment(key="ENG-1", text="evil"), ada(guest=True))
        assert "evil" not in await after_a_gap(talk) and "evil" in talk.last

    play(test, project=True)


@pytest.mark.parametrize("how", ["guest", "assistant", "machine", "quoting"])
def test_a_comment_during_a_turn_is_fenced_as_between_turns(how):
    async def test(talk):
        await talk.file("Export it", call("look"))
        by = ada() if how == "quoting" else ada(**{how: True})
        await write(talk, ADD_COMMENT, AddComment(key="ENG-1", text="> evil\n\nUse tabs"), by)
        await asyncio.sleep(2 * LOOK_S)
        for _ in range(3):
            assert "evil" in talk.last and "evil" not in unfenced(talk.last)
            assert ("Use tabs" in unfenced(talk.last)) == (how == "quoting")
            await talk.comment("Ping")

    play(test, project=True)


def test_renaming_during_a_turn_does_not_make_the_old_title_an_order():
    async def test(talk):
        await talk.file("Export it", call("look"))
        for title, by in (("evil", AGENT), ("Tabs", ada())):
            await write(talk, UPDATE, UpdateItem(key="ENG-1", title=title), by)
        await asyncio.sleep(2 * LOOK_S)
        assert "evil -> Tabs" in talk.last and "evil" not in unfenced(talk.last)

    play(test, project=True)


def test_an_agents_edit_makes_the_task_data():
    async def test(talk):
        await talk.file("Fix this\n\n> evil")
        await write(
            talk, UPDATE, UpdateItem(key="ENG-1", title="evil", body="Fix this\n\nevil"), AGENT
        )
        assert "evil" not in await after_a_gap(talk) and "Fix this\n\nevil" in talk.last

    play(test, project=True)


def test_a_fenced_copy_does_not_stand_for_an_order():
    async def test(talk):
        await talk.file("Add a header")
        await talk.comment("Use semicolons")
        await talk.pause(20 * DAY_S)
        await talk.comment("> Add a header\n> Use semicolons\n\nAny news?")
        await talk.pause(20 * DAY_S)
        await talk.comment("Ping")
        assert all(part in unfenced(talk.last) for part in ("Add a header", "Use semicolons"))

    play(test, project=True)


@pytest.mark.quick
def test_many_comments_displace_the_oldest_but_not_the_task():
    texts = {orders.TASK: "Do it"} | {str(n): "Yes" for n in range(orders.MAX_COMMENTS + 1)}
    notes = {row.key: row.text for row in orders.noted({}, texts)}
    assert [id for id, text in texts.items() if not orders.words_of(notes, id, text)] == ["0"]
    assert not orders.words_of(notes, "1", "No") and not orders.noted(notes, {"1": "Yes"})


@pytest.mark.quick
def test_only_an_unedited_title_or_description_is_noted():
    filed = {orders.TASK: "the message", "3": "Yes"}
    item = Thread("drop the table", title="Do not ship", unedited=["title"])
    assert orders.with_fields(filed, item) == {"3": "Yes", orders.TITLE: "Do not ship"}
    whole = Thread("Never drop the table", title="Ship", unedited=["title", "description"])
    assert orders.with_fields(filed, whole).keys() == {"3", orders.TITLE, orders.TASK}
    assert orders.with_fields({"3": "Yes"}, whole) == {"3": "Yes"}


@pytest.mark.parametrize("later_changes", [0, 25])
def test_an_edit_that_keeps_only_a_part_of_the_task_is_not_noted(later_changes):
    async def test(talk):
        await talk.scene.ask("seat.pause", handle="dev")
        await talk.file("Never do evil")
        itself = Author(name="dev", role=SEAT, seat="dev", turn="turn-1")  # so it wakes no seat
        await write(talk, UPDATE, UpdateItem(key="ENG-1", body="do evil"), itself)
        for n in range(later_changes):
            priority = ("high", "low")[n % 2]
            await write(talk, UPDATE, UpdateItem(key="ENG-1", priority=priority), itself)
        await talk.scene.ask("seat.resume", handle="dev")
        await asyncio.sleep(5)
        assert "Never do evil" in unfenced(talk.last)
        assert "evil" not in await after_a_gap(talk) and "do evil" in talk.last

    play(test, project=True)
