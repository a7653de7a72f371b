"""A caller who repeats an id gets exactly one turn, and is told when a repeat is needed."""

import asyncio
from types import SimpleNamespace

import pytest

from actors.ports import NotLive
from crewlet.client import call
from crewlet.client.call import Call, Sent, Task
from crewlet.client.transport import Cause, FailedTry
from crewlet.client.tries import GRACE_S, Pause
from crewlet.company import parse_company
from crewlet.errors import NodeRefused, PublishUnknown, StoreUnavailable, TaskTimeout
from crewlet.events import encode
from crewlet.events.ids import named_id
from crewlet.node.tasks.ids import TaskIds
from crewlet.node.tasks.rows import TaskRows
from crewlet.node.tasks.send import new_task
from tests.client.test_call import (
    BUSY,
    DOWN,
    LIMITED,
    REPEATED,
    REVOKED,
    SILENT,
    UNFIT,
    WAITING,
    Nodes,
)
from tests.inbound.inbound_bench import START
from tests.node.conversing import COMPANY, talking


@pytest.mark.parametrize("step", ["take", "publish", "add"])
@pytest.mark.parametrize("takes_effect", [False, True])
def test_a_send_that_is_cut_at_any_step_and_repeated_runs_once(step, takes_effect, monkeypatch):
    async def test(talk):
        owner = {"take": TaskIds, "publish": talk.node.queue, "add": TaskRows}[step]
        whole = getattr(owner, step)

        async def cut(*args, **options):
            if takes_effect:
                await whole(*args, **options)
            if step == "publish":
                await asyncio.sleep(60)
            raise StoreUnavailable("no answer")

        with monkeypatch.context() as patch, pytest.raises(PublishUnknown):
            patch.setattr(owner, step, cut)
            await talk.node.send("dev", "hello", id="one", within_s=1)
        await asyncio.sleep(130)  # the broker has forgotten the id
        await talk.node.send("dev", "hello", id="one")
        await asyncio.sleep(5)
        assert len(talk.turns) == 1

    talking(test)


@pytest.mark.parametrize(
    ("first", "may_be_stored"),
    [(DOWN, False), (LIMITED, False), (SILENT, True), (BUSY, True), ([], True), (None, True)],
)
@pytest.mark.parametrize("last", [REVOKED, UNFIT, [{"of": "another server"}]])
def test_a_refusal_says_whether_the_task_may_run_all_the_same(first, may_be_stored, last):
    nodes = Nodes(a=[None, first, last])
    nodes.call("send")
    with pytest.raises(NodeRefused) as raised:
        nodes.call(id="one")
    assert ("may have stored" in str(raised.value), raised.value.id) == (may_be_stored, "one")


def test_each_call_has_its_own_id_unless_the_caller_gives_one():
    nodes = Nodes(a=[None, REPEATED])
    sent = [nodes.call("send", id=id) for id in ("one", "one", None, None)]
    assert sent[:2] == [Sent("one", "e", repeated=False), Sent("one", "e", repeated=True)]
    assert len(nodes.ids) == 3


@pytest.mark.parametrize(
    ("names", "limit_s", "asked_at", "ends_at"),
    [("ab", 40, [0, 15, 30], 40), ("abc", 12, [0, 4, 8], 12), ("ab", 1, [0], 2), ("a", 3, [0], 3)],
)
def test_a_silent_node_leaves_time_for_the_others(names, limit_s, asked_at, ends_at):
    nodes = Nodes(**{name: [SILENT] for name in names})
    nodes.targets[0].has_replied = True
    with pytest.raises(PublishUnknown, match="id='one' is safe to repeat") as raised:
        nodes.call(limit_s=limit_s, id="one")
    assert (nodes.times, nodes.now) == (asked_at, ends_at)
    assert raised.value.message_id == named_id("dev", "one")


def test_a_stored_task_is_waited_for_until_the_limit_and_never_sent_again():
    nodes = Nodes(a=[BUSY, None, WAITING])
    with pytest.raises(TaskTimeout, match=r"waits for it again$"):
        nodes.call(limit_s=50)
    assert nodes.asked == ["a send"] * 2 + ["a answer"] * 3
    assert nodes.now == pytest.approx(50)


@pytest.mark.parametrize(("asked_s", "wait_s"), [(0, 0.2), (5, 5), (9999, 60)])
def test_a_repeat_comes_neither_at_once_nor_too_late(asked_s, wait_s):
    nodes = Nodes(a=[FailedTry(Cause.LIMITED, "too many", asked_s), None])
    nodes.call("send")
    assert wait_s <= nodes.now <= wait_s + 0.21


def test_a_turn_without_an_answer_gives_an_empty_text():
    assert Nodes(a=[None, [{"outcome": "ack", "final": True}]]).call() == ""


def test_a_call_that_cannot_succeed_is_not_sent(monkeypatch):
    monkeypatch.setattr(call, "MAX_TASK_BYTES", 100)
    assert Task("dev", "x" * 74).checked() == Task("dev", "x" * 74)
    with pytest.raises(NodeRefused, match="101 bytes"):
        Task("dev", "x" * 75).checked()


def test_a_rate_limit_keeps_no_call_from_another_node_or_past_its_limit():
    long = FailedTry(Cause.LIMITED, "too many", 50)
    nodes = Nodes(a=[long], b=[None, long])
    nodes.call("send")
    assert (nodes.asked, nodes.now) == (["a send", "b send"], 0)
    with pytest.raises(PublishUnknown):
        nodes.call("send", limit_s=5)
    assert nodes.now == pytest.approx(5)


def test_a_late_reply_to_another_call_does_not_lift_a_rate_limit():
    (target,) = targets = Nodes(a=[]).targets
    limited, failed, stored = (
        Call(targets, Task("dev", "hi"), 99, lambda: 0).send() for _ in "abc"
    )
    for steps in (limited, failed, stored):
        next(steps)
    pauses = limited.send(FailedTry(Cause.LIMITED, "too many", 50)), failed.send(BUSY)
    assert all(isinstance(one, Pause) and one.seconds >= 50 for one in pauses)
    with pytest.raises(StopIteration):
        stored.send(REPEATED)
    assert target.trouble


def test_a_task_that_is_confirmed_late_is_still_asked_for_its_answer():
    nodes = Nodes(a=[])
    steps = Call(nodes.targets, Task("dev", "hi"), 1, lambda: nodes.now).request()
    next(steps)
    nodes.now = 2
    ask = steps.send(REPEATED)
    assert (ask.args["timeout_s"], ask.within_s) == (0, GRACE_S)


def test_no_task_is_confirmed_that_no_agent_will_get(monkeypatch):
    async def stopped(*args):
        raise StoreUnavailable("the client has stopped") from NotLive()

    async def test(talk):
        for handle, why in (("boss", "a human seat"), ("deb", "not a seat")):
            with pytest.raises(NodeRefused, match=why):
                await talk.node.send(handle, "hello")
        monkeypatch.setattr(TaskIds, "take", stopped)
        with pytest.raises(NotLive):
            await talk.node.send("dev", "hello", id="one")

    talking(test)


@pytest.mark.parametrize("options", [{}, {"by_machine": True}])
def test_only_a_machines_task_has_the_field_that_says_so(options):
    core = SimpleNamespace(company=parse_company(COMPANY), clock=SimpleNamespace(now=lambda: START))
    task = new_task(core, "dev", "hello", sender="ada", **options)
    assert (b"by_machine" in encode(task)) == bool(options)
