"""What on an item holds its work, read from the tracker of a node whose seats are paused."""

from asyncio import sleep
from datetime import datetime, timedelta
from functools import partial
from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest
from msgspec.structs import replace

from actors.system import run_virtual
from crewlet.features.delegation.a2a.store import ChannelStore
from crewlet.features.landing.checks.lineage.ancestors import Ancestors
from crewlet.features.landing.checks.lineage.read_cache import ReadCache
from crewlet.features.landing.checks.lineage.reader import consent_from, read_consent
from crewlet.features.landing.checks.machine import sentences
from crewlet.features.landing.checks.machine.acts import Act
from crewlet.features.landing.checks.machine.landing import HandledComment, Hold, Item, Pass
from crewlet.features.landing.checks.merging.moves import moves_of
from crewlet.features.landing.checks.people.holds import HoldFinder
from crewlet.features.landing.checks.people.items import ItemWriter
from crewlet.features.landing.checks.people.tracker_reader import TrackerReader
from crewlet.features.work.tracker.lookup import note_id
from crewlet.features.work.tracker.queries import ItemHistory, start_of
from crewlet.features.work.tracker.schema import position_text
from crewlet.sources.native import POSITION, TRACKER
from tests.features.landing.checks.exploration import SOURCE
from tests.features.landing.checks.test_controller import controller_of, in_shop
from tests.features.work.wakes.scene import ADA, ROOT, seat
from tests.guards.merging.rows import PASSED, PULL, REQUEST, UNCLAIMED, YES, at

DEV, LEAD, OPS = (replace(seat(name), turn="t1") for name in ("dev", "lead", "ops"))


class Fresh:
    """A `HoldFinder` reads each record once, so each call gets a new one."""

    def __init__(self, host):
        self._host = host

    def __getattr__(self, name):
        return getattr(HoldFinder(self._host, "dev", exact=True), name)


class Board:
    """`row` is passed work for the newest item. Writes to that item return their position."""

    def __init__(self, team):
        self.team, self.host, self.count = team, controller_of(team).host, 0
        self.holds = Fresh(self.host)

    async def words(self, landing):
        return [
            one.position for one in (await read_consent(self.host, landing, exact=True)).objections
        ]

    async def new(self, **fields):
        await self.team.new(wait_s=0, **{"assignee": "dev", **fields})
        self.count += 1
        self.key = f"ENG-{self.count}"
        item = Item(self.key, (await self.team.item(self.key)).id, "done", await self.position())
        now = self.host.clock.now()
        source = replace(SOURCE, conversation=f"tracker:{self.key}")
        self.landing = replace(
            PASSED, last_turn=source, items=(item,), passed=Pass(at=now, shown_at=now)
        )
        return self.landing

    async def position(self):
        return start_of((await self.holds.record(self.key)).changes[-1].position)

    async def say(self, by, text, **fields):
        await self.team.comment(text, self.key, by, wait_s=0, **fields)
        return await self.position()

    async def set(self, by, **fields):
        await self.team.set(self.key, by, wait_s=0, **fields)
        return await self.position()

    async def note(self, position):
        """A running turn has got these words."""
        facts = {"turn_id": "t", "node": "n1", "at": self.host.clock.now(), "fence": None}
        await self.host.ledger.record("dev", [note_id(position)], **facts)


def turn_on(key, *events):
    conversation = SimpleNamespace(conversation_identity=f"tracker:{key}")
    return SimpleNamespace(conversation=conversation, events=events)


def on_board(test):
    async def main(team):
        for handle in ("dev", "lead", "ops"):
            await team.first.ask("seat.pause", handle=handle)
        board = Board(team)
        await test(board, board.holds)

    in_shop(main)


def test_no_work_is_merged_for_an_item_that_no_longer_asks_for_it():
    async def test(board, holds):
        for change in ({"state": "dropped"}, {"assignee": "ops"}):
            landing = await board.new()
            assert await holds.lost_items(landing) == ()
            await board.set(ADA, **change)
            assert await holds.lost_items(landing) == (board.key,)
        await board.new()
        purged = replace(landing, items=(Item(board.key, "earlier"), Item("ENG-9", "gone", "done")))
        assert await holds.lost_items(purged) == (board.key, "ENG-9")
        assert await holds.finished_goals(purged) == ()

    on_board(test)


def test_the_reads_before_a_merge_are_never_stale():
    async def test(board, holds):
        landing, logs = await board.new(), board.host.state_logs
        spy = AsyncMock(wraps=logs.read)
        spied = SimpleNamespace(read=spy, domains=logs.domains)
        host = SimpleNamespace(
            state_logs=spied,
            store=board.host.store,
            company=board.host.company,
        )
        holds = HoldFinder(host, "dev", exact=True)
        for read in (
            holds.lost_items,
            holds.finished_goals,
            holds.why_needs_person,
            holds.hold_on_items,
        ):
            await read(landing)
        assert spy.called and all(one.kwargs == {"surface": "seat"} for one in spy.await_args_list)

    on_board(test)


def test_a_decision_reads_its_item_once(monkeypatch):
    async def test(board, holds):
        await board.new(assignee="lead")
        landing = await board.new(parent="ENG-1")
        await board.say(ADA, "Wait")
        spy = AsyncMock(wraps=board.host.state_logs.read)
        monkeypatch.setattr(board.host.state_logs, "read", spy)
        holds = HoldFinder(board.host, "dev", exact=True)
        await holds.reads.read_items(landing)
        assert not (await holds.lost_items(landing) or await holds.why_needs_person(landing))
        assert not await moves_of(holds.reads, landing)
        assert (
            await holds.hold_on_items(landing)
            and (await consent_from(holds.reads, landing)).objections
        )
        exact = [one for one in spy.await_args_list if one.kwargs == {"surface": "seat"}]
        assert [one.args[0].name for one in exact] == ["dossier"]

    on_board(test)


def test_auto_merges_no_work_for_an_outsider_or_a_dropped_goal():
    async def test(board, holds):
        goal = await board.new(by=replace(LEAD, outsider=True))
        assert await holds.why_needs_person(goal) == sentences.filed_for_outsider("ENG-1")
        landing = await board.new(parent="ENG-1")
        await board.team.set("ENG-1", ADA, wait_s=0, state="dropped")
        assert (await read_consent(board.host, landing, exact=True)).act_that_voids(YES).by == "ada"
        node = ItemWriter(board.host.state_logs, "dev", "", outsider=False)
        for answer, doubt in [("no", sentences.goal_dropped("ENG-2", "ENG-1")), ("yes", "")]:
            await node.ask("ENG-2", "ada", "Go on?", "")
            await board.say(ADA, answer, answers=(await holds.item("ENG-2")).questions[-1].comment)
            assert await holds.why_needs_person(landing) == doubt

    on_board(test)


def test_an_agent_cannot_finish_a_goal_by_closing_its_parts_itself():
    async def test(board, holds):
        goal = await board.new()
        for by, state, finished in [
            (seat("dev"), "done", ()),
            (ADA, "dropped", ()),
            (ADA, "done", ("ENG-1",)),
            (ADA, "doing", ()),
        ]:
            await board.new(parent="ENG-1")
            await board.set(by, state=state)
            assert await holds.finished_goals(goal) == finished

    on_board(test)


def test_words_to_an_agent_that_has_left_the_company_are_not_the_task():
    async def test(board, holds):
        await board.new()
        words = await board.say(ADA, "Please wait")
        await board.set(ADA, assignee="ops")
        sources = ReadCache(board.host, exact=True)
        (item,) = await sources.ancestry(board.key)
        renamed = [
            replace(one, new="gone") if one.new == "dev" else one for one in item.assignments
        ]
        assert 0 < Ancestors(sources).end_of_task(replace(item, assignments=renamed)) < words

    on_board(test)


def test_the_agents_question_holds_its_work_until_it_is_answered():
    async def test(board, holds):
        for asked, by, text, more, is_open in [
            ("ada", ADA, "@Dev 90", {}, False),
            ("ada", ADA, "@ops do you know?", {}, True),
            ("ada", ROOT, "90", {}, True),
            ("ada", ROOT, "90", {"answers": 2}, False),
            ("ada", ROOT, "90", {"answers": 1}, True),
            ("ada", OPS, "90", {}, True),
            ("ops", OPS, "90, says @lead", {}, False),
        ]:
            landing = await board.new()
            await board.say(ADA if asked == "ada" else OPS, "When?", ask="lead")
            await board.say(DEV, "How much?", ask=asked)
            await board.say(DEV, "With VAT?", ask=asked)
            await board.say(by, text, **more)
            hold = await holds.first_hold(landing)
            assert (hold is not None and hold.code == "question") == is_open, (by, text, more)
        landing = await board.new(blocked_by=("ENG-1",))
        assert await holds.first_hold(landing) == Hold("blocked", "ENG-1")
        assert (
            await holds.first_hold(
                replace(landing, items=(replace(landing.items[0], claimed_state=""),))
            )
            is None
        )

    on_board(test)


def test_a_question_to_a_colleague_holds_the_work_until_the_agent_has_the_answer(monkeypatch):
    asked = {"asker": "dev", "target": "ops", "asked_in": SOURCE.conversation, "turn_id": "t"}
    asked |= {"id": "a2a-1", "state": "open", "opened_at": at(0), "reply": None}

    host = SimpleNamespace(store=None, company=lambda: SimpleNamespace(workspaces={}))

    async def main():
        for change, is_held in [
            ({"asked_in": "other"}, True),
            ({"turn_id": "other"}, True),
            ({"asked_in": "other", "turn_id": "other"}, False),
            ({"state": "closed"}, False),
            ({"state": "closed", "opened_at": at(1)}, True),
            ({"state": "closed", "reply": SimpleNamespace(at=at(1))}, True),
        ]:
            channels = [SimpleNamespace(**asked | one) for one in ({"asker": "lead"}, change)]
            stored = [SimpleNamespace(channel=one) for one in channels]
            monkeypatch.setattr(ChannelStore, "all", AsyncMock(return_value=stored))
            hold = await HoldFinder(host, "dev", exact=True).first_hold(UNCLAIMED)
            assert hold == (Hold("question", "an answer from ops") if is_held else None), change

    run_virtual(main)


def test_each_word_for_the_agent_holds_the_work_until_it_is_read(monkeypatch):
    monkeypatch.setattr(f"{TrackerReader.__module__}.ItemHistory", partial(ItemHistory, limit=2))

    async def test(board, holds):
        landing = await board.new()
        (item,) = landing.items
        await board.say(DEV, "Which port?", ask="ops")
        await board.say(LEAD, "When?", ask="ops")
        await board.say(OPS, "Today", answers=2)
        await board.set(ADA, state="doing")
        words = [await board.say(OPS, "80", answers=1), await board.set(LEAD, title="Mend it")]
        words.append(await board.say(ADA, "Fine"))
        assert await holds.updates_for_agent(item.key, item.read_position) == words
        assert [await holds.comment_at(item.key, one) for one in words[1:]] == ["", "5"]
        assert await holds.comment_at(item.key, words[2] + 1) == ""

        turn = turn_on(item.key)
        for noted, read in [
            (words[1], item.read_position),
            (words[0], words[1]),
            (words[2], words[2]),
        ]:
            assert (await holds.first_hold(landing)).code == "unread"
            await board.note(noted)
            assert await holds.read_by(turn, item, at(0)) == read
        assert await holds.first_hold(landing) is None

    on_board(test)


def test_a_turn_has_read_only_what_woke_it_or_came_before_its_start():
    async def test(board, holds):
        (item,) = (await board.new()).items
        began = datetime.fromisoformat((await holds.record(item.key)).changes[-1].at)
        await sleep(2)
        first, _ = await board.say(ADA, "It is 90"), await board.say(ADA, "It is 80")
        for key, source, read in [
            ("ENG-1", TRACKER, first),
            ("ENG-2", TRACKER, item.read_position),
            ("ENG-1", "slack", item.read_position),
        ]:
            event = SimpleNamespace(source=source, metadata={POSITION: position_text(first)})
            turn = turn_on(key, event)
            assert await holds.read_by(turn, replace(item, read_position=0), began) == read

    on_board(test)


def test_only_what_a_person_writes_after_a_yes_ends_it():
    async def test(board, holds):
        landing = await board.new()
        await board.say(ADA, "Is it 90")
        own = await board.say(ADA, "crewlet approve")
        yes = replace(
            YES, position=own, is_own=True, at=board.host.clock.now() + timedelta(hours=1)
        )
        await board.say(ADA, "Thanks")
        await board.say(ADA, "crewlet approve")
        await board.say(LEAD, "Wait")
        await board.set(ADA, priority="high")
        words = [await board.say(ADA, "Wait"), await board.set(ADA, title="Mend it")]
        words.append(await board.set(ADA, state="review"))
        consent = await read_consent(board.host, landing, exact=True)
        assert [one.position for one in consent.not_covered_by(yes, consent.acts)] == words

        for text, effect, objects in [
            ("crewlet approve", "yes", False),
            (f"crewlet approve {REQUEST}", "answer", False),
            ("crewlet refuse", "answer", True),
        ]:
            taken = HandledComment(await board.say(ADA, text), effect, "e")
            assert (
                taken.position in await board.words(replace(landing, handled_comments=(taken,)))
            ) == objects

    on_board(test)


def test_auto_merges_over_no_words_of_a_person_who_may_be_a_writer():
    async def test(board, holds):
        landing = replace(await board.new(), pull=replace(PULL, state="wanted"))
        post = Act(effect="words", by="carol", at=board.host.clock.now(), thread=PULL.number)
        for effect, has_doubt in [("courtesy", False), ("words", True)]:
            forge = SimpleNamespace(
                complete=AsyncMock(return_value=([replace(post, effect=effect)], "")),
                is_out_of_reach=AsyncMock(return_value=False),
            )
            consent = await consent_from(ReadCache(board.host, exact=True, forge=forge), landing)
            assert ("carol has commented" in consent.why_needs_person) == has_doubt

    on_board(test)


def test_thanks_hold_no_work():
    async def test(board, holds):
        landing = await board.new()
        position = await board.say(ADA, "Thanks")
        assert await holds.first_hold(landing) is None and await board.words(landing) == []
        assert await holds.comment_at(board.key, position) == "1"
        assert await holds.comment_at(board.key, await board.say(LEAD, "@ops look")) == "2"

    on_board(test)


@pytest.mark.certifies(2553)
def test_what_is_written_until_an_agent_has_the_item_is_its_task():
    async def test(board, holds):
        landing = await board.new(assignee="ada")
        await board.say(ADA, "It must be 90")
        await board.set(ADA, title="Mend it")
        await board.set(ADA, assignee="ops", comment="Over to you")
        assert await board.words(landing) == []
        words = await board.say(ADA, "Wait")
        await board.set(ADA, assignee="dev")
        assert await board.words(landing) == [words]

        landing = await board.new(assignee="ops")
        words = await board.say(ADA, "Wait")
        await board.set(ADA, assignee="dev")
        assert await board.words(landing) == [words]

    on_board(test)
