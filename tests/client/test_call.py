"""The decisions of a client's call, against scripted nodes and on a clock of the test."""

import pickle
from itertools import pairwise
from types import SimpleNamespace

import pytest
from hypothesis import given
from hypothesis import strategies as st

from crewlet.client.call import Call, Task
from crewlet.client.query import Query
from crewlet.client.transport import Cause, FailedTry, miss_of
from crewlet.client.tries import GRACE_S, Pause, Target
from crewlet.errors import CrewletError, NodeRefused, PublishUnknown, StorageFull, TaskFailed

STORED = [{"event_id": "e", "repeated": False}]
REPEATED = [{"event_id": "e", "repeated": True}]
ANSWER = [{"outcome": "ack", "final": True, "answer": "done"}]
WAITING = [{"outcome": "timeout", "final": True}]
DOWN = FailedTry(Cause.DOWN, "down")
SILENT = FailedTry(Cause.SILENT, "silent")
BUSY = miss_of("busy", "busy", temporary=True)
STOPPING = miss_of("stopping", "stopping", temporary=False)
LIMITED = miss_of("too_many", "too many", temporary=True, retry_after_s=1)
UNFIT = FailedTry(Cause.UNFIT, "another protocol")
REVOKED = miss_of("unauthorized", "no valid login", temporary=False)


class Nodes:
    """Each node gives its replies in order, and repeats the last. None is the good reply."""

    def __init__(self, *, sockets=False, **replies):
        self.replies = {name: list(script) for name, script in replies.items()}
        self.targets = [Target(SimpleNamespace(name=name, is_socket=sockets)) for name in replies]
        self.now = 0.0
        self.asked = []
        self.times = []
        self.ids = set()

    def call(self, method="request", limit_s=600, id=None):
        call = Call(self.targets, Task("dev", "hi", id=id), limit_s, lambda: self.now)
        return self.play(getattr(call, method)())

    def play(self, steps):
        reply = None
        try:
            while True:
                reply = self._take(steps.send(reply))
        except StopIteration as end:
            return end.value

    def _take(self, step):
        if isinstance(step, Pause):
            self.now += step.seconds + 1e-6
            return None
        self.asked.append(f"{step.transport.name} {step.verb}")
        self.times.append(self.now)
        if step.verb == "send":
            self.ids.add(step.args["id"])
        script = self.replies[step.transport.name]
        reply = script.pop(0) if len(script) > 1 else script[0]
        if reply is SILENT:
            self.now += step.within_s
        elif reply is WAITING:
            self.now += step.args["timeout_s"]
        return (STORED if step.verb == "send" else ANSWER) if reply is None else reply


TROUBLES = st.lists(st.sampled_from([None, [], DOWN, SILENT, BUSY, STOPPING, LIMITED]), max_size=8)


@pytest.mark.certifies(1630)
@given(TROUBLES, TROUBLES, st.sampled_from([DOWN, SILENT, UNFIT, BUSY]))
def test_a_call_sends_one_id_and_gets_its_answer_if_one_node_recovers(first, second, lasting):
    nodes = Nodes(a=[BUSY, *first, lasting], b=[*second, None])
    assert nodes.call() == "done"
    (id,) = nodes.ids
    assert id
    verbs = [one.split()[1] for one in nodes.asked]
    assert "send" not in verbs[verbs.index("answer") :]


@given(TROUBLES, TROUBLES, st.floats(0.001, 100))
def test_a_call_ends_at_its_deadline_and_its_error_has_the_id(first, second, limit_s):
    nodes = Nodes(a=[*first, SILENT], b=[*second, LIMITED])
    try:
        nodes.call(limit_s=limit_s)
    except CrewletError as error:
        copy = pickle.loads(pickle.dumps(error))
        assert ({copy.id}, str(copy), type(copy)) == (nodes.ids, str(error), type(error))
    assert nodes.now <= limit_s + GRACE_S + 0.001


@pytest.mark.certifies(1631)
@pytest.mark.parametrize(("miss", "kind"), [(DOWN, NodeRefused), (SILENT, PublishUnknown)])
@pytest.mark.parametrize("names", ["a", "abc", "abcdefg"])
def test_without_any_reply_a_call_names_each_node_within_ten_seconds(names, miss, kind):
    nodes = Nodes(**{name: [miss] for name in names})
    with pytest.raises(kind) as raised:
        nodes.call()
    assert nodes.now < 10
    assert all(f"{name}: {miss.reason}" in str(raised.value) for name in names)


def test_a_client_that_knows_its_node_waits_for_it():
    nodes = Nodes(a=[None, None, *[DOWN] * 200, None])
    assert [nodes.call(), nodes.call()] == ["done", "done"]
    assert nodes.now > 40


@pytest.mark.certifies(1632)
def test_retry_after_holds_for_later_calls_too():
    nodes = Nodes(a=[LIMITED, LIMITED, None])
    with pytest.raises(PublishUnknown, match="a: too many"):
        nodes.call(limit_s=0.1)
    nodes.call("send")
    assert all(1 <= after - before < 1.3 for before, after in pairwise(nodes.times))


def test_a_rate_limit_sends_no_call_back_to_a_silent_node():
    nodes = Nodes(a=[SILENT], b=[LIMITED, None, LIMITED, None])
    assert [nodes.call(), nodes.call()] == ["done", "done"]
    assert [one for one in nodes.asked if one.startswith("a ")] == ["a send"]


def test_a_node_that_hears_of_no_answer_does_not_keep_the_call():
    nodes = Nodes(a=[None, WAITING], b=[None])
    assert nodes.call() == "done"
    assert nodes.asked == ["a send", "a answer", "b answer"]


@pytest.mark.certifies(2900)
def test_a_quick_answer_on_a_socket_takes_one_round_trip():
    nodes = Nodes(sockets=True, a=[[*STORED, STORED[0] | {"progress": ANSWER[0]}]])
    assert nodes.call() == "done"
    assert nodes.asked == ["a request"]


@pytest.mark.certifies(1632)
@pytest.mark.parametrize("later", [[], [STORED[0] | {"progress": WAITING[0]}]])
def test_a_task_that_a_socket_has_confirmed_is_only_waited_for(later):
    nodes = Nodes(sockets=True, a=[[*STORED, *later], None])
    assert nodes.call() == "done"
    assert nodes.asked == ["a request", "a answer"]


@pytest.mark.parametrize(("names", "asks"), [("a", 2), ("ab", 60)])
def test_only_a_call_with_another_node_asks_anew_after_20_s(names, asks):
    scripts = {name: [WAITING] for name in names} | {"a": [STORED, WAITING]}
    nodes = Nodes(sockets=True, **scripts)
    with pytest.raises(TimeoutError):
        nodes.call(limit_s=1200)
    assert len(nodes.asked) == 1 + asks


def test_a_timeout_names_the_last_progress():
    failed = [{"outcome": "nak", "final": False, "reason": "no disk"}]
    with pytest.raises(TimeoutError, match=r"within 50 s.*id='k'.*last: dev failed: no disk"):
        Nodes(a=[None, failed, WAITING]).call(limit_s=50, id="k")


@pytest.mark.parametrize("outcome", ["abandon", "stopped", "dead_letter"])
def test_an_end_without_an_answer_is_raised(outcome):
    with pytest.raises(TaskFailed, match="because") as raised:
        Nodes(a=[None, [{"outcome": outcome, "final": True, "reason": "because"}]]).call(id="k")
    assert (raised.value.outcome, raised.value.event_id, raised.value.id) == (outcome, "e", "k")


@pytest.mark.parametrize(
    ("code", "kind"), [("storage_full", StorageFull), ("no_mailbox", NodeRefused)]
)
def test_a_failure_that_waiting_does_not_mend_is_raised_at_once(code, kind):
    nodes = Nodes(a=[miss_of(code, "why", temporary=True)], b=[DOWN])
    with pytest.raises(kind, match=r"^a: why$"):
        nodes.call()
    assert nodes.now == 0


@pytest.mark.parametrize("first", [None, SILENT])
def test_a_later_refusal_says_that_the_task_may_be_stored(first):
    with pytest.raises(NodeRefused, match=r"no valid login.*may have stored"):
        Nodes(a=[BUSY, first, REVOKED]).call()


@pytest.mark.parametrize("id", [None, "k"])
def test_a_generated_id_is_never_a_repeat(id):
    assert Nodes(a=[BUSY, REPEATED]).call("send", id=id).repeated is (id is not None)


def test_a_cancel_whose_time_ends_during_a_try_reports_the_nodes_last_refusal():
    no_owner = miss_of("no_owner", "no node has had dev for 8 s", temporary=True)
    nodes = Nodes(a=[no_owner, SILENT])
    nodes.targets[0].has_replied = True
    steps = Query(nodes.targets, 10, lambda: nodes.now).about_task("task.cancel", "dev", "a")
    with pytest.raises(NodeRefused) as refused:
        nodes.play(steps)
    assert str(refused.value) == (
        "no node confirmed the call within 10 s (a: no node has had dev for 8 s; "
        "the time ended during a further try); it is safe to repeat"
    )
