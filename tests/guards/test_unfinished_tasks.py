"""A turn that ends badly gets a row, unless its sender is told or a chase will follow."""

from types import SimpleNamespace
from unittest.mock import AsyncMock, Mock

import pytest
from msgspec.structs import replace

from crewlet.agents import tasks
from crewlet.events import types
from crewlet.features.supervision.report import branches, turn_end
from crewlet.framework.unfinished import Start, UnfinishedStore
from crewlet.turn import Abandon, Ack
from crewlet.turns.contract.attempt_state import AttemptState
from crewlet.turns.ending import Ending, bare_turn
from tests.features.supervision.report.test_ending_rules import event
from tests.guards.virtual import virtual

TASK = event(types.TASK_ASSIGNED, schedule="poll")
AT_LIMIT = {"guard": "max_iter"}
UNPUSHED = {"work": "not pushed: a.txt"}
POST = types.EXTERNAL_NOTIFICATION


@pytest.fixture
def store(monkeypatch):
    store = AsyncMock(UnfinishedStore)
    monkeypatch.setattr(turn_end, "UnfinishedStore", lambda _: store)
    return store


def turn_of(**first):
    turn = bare_turn("dev", "t", [TASK])
    return replace(turn, events=(replace(turn.events[0], **first),))


async def end(turn, outcome, agents=("dev", "ops"), stalled_after_s=60, goes_on=False, **state):
    company = Mock(seat=lambda handle: None, approvals=Mock(stalled_after_s=stalled_after_s))
    host = Mock(company=lambda: company, is_agent_or_program=lambda seat: seat in agents)
    known = {"events": (TASK,), "has_model": True, "goes_on": goes_on}
    ending = Ending(turn=turn, outcome=outcome, state=AttemptState(**state), **known)
    await turn_end.record_ending(host, ending)


def rows(store):
    return [one.args[1].how for one in store.add.await_args_list]


@pytest.mark.parametrize(("state", "how"), [(AT_LIMIT, "at_limit"), (UNPUSHED, "unpushed")])
@pytest.mark.parametrize(
    ("kind", "sender", "answer", "has_row"),
    [
        (types.TASK_ASSIGNED, "ops", "Half done.", True),
        (types.A2A_REQUEST, "ops", "Half done.", False),
        (types.A2A_REQUEST, "script", "Half done.", True),
        (POST, "ada", "Half done.", False),
        (POST, "ada", "", True),
    ],
)
@virtual
async def test_only_an_answer_to_a_thread_or_an_agent_saves_the_row(
    store, monkeypatch, state, how, kind, sender, answer, has_row
):
    place = "a thread" if kind == POST else None
    monkeypatch.setattr(turn_end, "answer_destination", AsyncMock(return_value=place))
    await end(turn_of(type=kind, sender=sender), Ack(answer=answer), **state)
    assert rows(store) == [how] * has_row


@pytest.mark.parametrize(
    ("facts", "is_kept", "hows"),
    [
        ({}, False, []),
        ({"goes_on": True}, True, []),
        ({"verdict": "passed"}, True, []),
        ({"verdict": "failed"}, True, ["check_failed"]),
    ],
)
@virtual
async def test_the_start_of_a_task_is_kept_while_it_can_still_fail(store, facts, is_kept, hows):
    await end(turn_of(), Ack(), **facts)
    ways = [one.args[2].way for one in store.keep_start.await_args_list]
    assert (ways, rows(store)) == (["schedule poll"] * is_kept, hows)


@pytest.mark.parametrize(
    ("item", "comment", "facts", "has_row"),
    [
        (("todo", "dev"), {}, {}, False),
        (("review", None), {}, {}, False),
        (("todo", "dev"), {}, {"stalled_after_s": 0}, True),
        (("todo", "dev"), {}, {"agents": ()}, True),
        (("todo", "ops"), {}, {}, True),
        (("done", "dev"), {}, {}, True),
        (("done", "dev"), {}, {"outcome": Ack()}, False),
        (("done", "dev"), {"addressed": False}, {}, False),
        (("done", "dev"), {"metadata": {"author_role": "system"}}, {}, False),
        (None, {}, {}, False),
    ],
)
@virtual
async def test_giving_up_on_an_item_has_a_row_if_no_chase_follows(
    store, monkeypatch, item, comment, facts, has_row
):
    found = item and SimpleNamespace(state=item[0], assignee=item[1])
    monkeypatch.setattr(turn_end, "read_item", AsyncMock(return_value=found))
    turn = turn_of(type=POST, source="tracker", sender="ada", **{"addressed": True} | comment)
    conversation = replace(turn.conversation, conversation_identity="tracker:ENG-1")
    turn = replace(turn, conversation=conversation, work_item=SimpleNamespace(id="ENG-1"))
    await end(turn, **{"outcome": Abandon("stuck")} | facts)
    assert rows(store) == ["gave_up"] * has_row


@virtual
async def test_a_task_is_named_by_its_start_or_else_its_conversation():
    kept = {}
    put = AsyncMock(side_effect=lambda _, key, value: kept.update({key: Mock(value=value)}))
    store = UnfinishedStore(Mock(put=put, get=AsyncMock(side_effect=lambda _, key: kept.get(key))))
    start = Start("schedule poll", "a task of the schedule poll")
    await store.keep_start("ops", TASK.trace, start)
    assert await store.start_of("ops", TASK.trace, "slack:C9") == start
    in_a_thread = await store.start_of("dev", TASK.trace, "slack:C9")
    assert in_a_thread == Start("slack", "a message in slack:C9")
    assert await store.start_of("dev", TASK.trace, "") == Start("task", "an earlier task")


@pytest.mark.parametrize("unpushed", [True, False])
@virtual
async def test_only_a_push_ends_the_row_of_unpushed_work(store, unpushed):
    await end(turn_of(), Ack(), branch=SimpleNamespace(name="work", unpushed=unpushed))
    mended = [one.args for one in store.mend.await_args_list]
    assert mended == ([] if unpushed else [("dev", "work", "unpushed")])


@pytest.mark.parametrize(
    ("facts", "reason"),
    [
        ({"work": "not pushed: a.txt\nmore"}, "not pushed: a.txt"),
        (AT_LIMIT | {"work": "pushed", "branch": Mock(unpushed=False)}, ""),
    ],
)
@virtual
async def test_only_a_row_about_a_branch_gives_the_work_as_its_reason(store, facts, reason):
    await end(turn_of(), Ack(), **facts)
    assert store.add.await_args.args[1].reason == reason


@pytest.mark.parametrize(
    ("identity", "has_model", "task"),
    [("", True, "earlier"), ("", False, ""), ("chat:1", True, "")],
)
@virtual
async def test_only_a_model_without_a_conversation_goes_on_with_a_task(
    monkeypatch, identity, has_model, task
):
    monkeypatch.setattr(tasks, "agents_of", Mock())
    monkeypatch.setattr(tasks, "is_agent_or_program", lambda *_: has_model)
    monkeypatch.setattr(tasks, "origin_of", AsyncMock(return_value=Mock(conversation="earlier")))
    turn = turn_of(type=types.A2A_MESSAGE)
    conversation = replace(turn.conversation, conversation_identity=identity)
    assert await tasks.continued_task(replace(turn, conversation=conversation)) == task


@pytest.mark.parametrize(("left_at", "since"), [("10:00", "10:00"), (None, "09:00")])
def test_a_removed_seats_branch_waits_since_it_was_left_or_last_changed(left_at, since):
    landing = Mock(id="l1", unmerged_commit="abc", left_over_at=left_at, changed_at="09:00")
    landing.last_turn.origin.turn_id = "t"
    assert branches.need_of(landing, has_seat=False).since == since
