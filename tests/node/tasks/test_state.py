"""The one function that decides a task's state, and the arguments that are refused."""

import math
from datetime import UTC, datetime, timedelta

import pytest

from crewlet.errors import NodeRefused
from crewlet.node.tasks import state
from crewlet.node.tasks.rows import TaskRow
from crewlet.node.tasks.state import Activity, Facts, status_of, why_not_cancelled
from crewlet.turns.ledger.store import LedgerRow, Result
from tests.node.tasks.fleet import play

NOW = datetime(2027, 1, 1, tzinfo=UTC)
SENT = TaskRow("dev")
DELAYED = TaskRow("dev", due_at=NOW)
DEAD = TaskRow("dev", dead_letter="it broke")
BUSY = Activity(is_running=True, progress="half")
SHARED = Activity(is_running=True, is_shared=True)


def worked(*result):
    return LedgerRow("turn-1", "event", "n1", NOW, Result(*result) if result else None)


@pytest.mark.parametrize(
    ("facts", "expected", "note"),
    [
        (Facts(), ("unknown", "", None, ""), state.NO_SUCH_TASK),
        (Facts(task=DELAYED), ("delayed", "", None, ""), ""),
        (Facts(task=SENT), ("waiting", "", None, ""), ""),
        (Facts(task=SENT, activity=BUSY), ("running", "half", None, ""), ""),
        (Facts(activity=BUSY), ("running", "half", None, ""), ""),
        (Facts(task=DELAYED, activity=BUSY), ("running", "half", None, ""), ""),
        (Facts(task=SENT, activity=SHARED), ("running", "", None, ""), state.IS_SHARED),
        (Facts(task=SENT, worked=worked()), ("running", "", None, ""), ""),
        (Facts(worked=worked("ack")), ("done", "", "", "ack"), state.HAS_ENDED),
        (Facts(task=DEAD, worked=worked("ack", "7")), ("done", "", "7", "ack"), state.HAS_ENDED),
        (
            Facts(task=DELAYED, worked=worked("stopped"), activity=BUSY),
            ("failed", "", None, "stopped"),
            state.HAS_ENDED,
        ),
        (Facts(task=DEAD, worked=worked()), ("failed", "", None, "dead_letter"), state.HAS_ENDED),
    ],
)
@pytest.mark.certifies(2100)
def test_the_state_of_a_task(facts, expected, note):
    status = status_of("dev", "a", facts)
    assert (status.state, status.progress, status.answer, status.outcome) == expected
    assert (status.due_at == NOW) == (status.state == "delayed")
    assert why_not_cancelled(status, facts.activity) == note


@pytest.mark.certifies(2109)
def test_a_wrong_id_seat_or_time_is_named_and_stores_nothing():
    async def test(fleet):
        node = fleet.far
        for name in ("delay_s", "expires_s"):
            for value in (
                -1,
                math.nan,
                math.inf,
                30 * 86_400 + 1,
                "5",
                True,
                timedelta(1),
                10**999,
            ):
                for call in (node.send, node.request):
                    with pytest.raises(NodeRefused, match=f"{name}=.*30 days"):
                        await call("dev", "x", id="a", **{name: value})
        with pytest.raises(NodeRefused, match="expires_s=0 "):
            await node.send("dev", "x", id="a", expires_s=0)
        with pytest.raises(NodeRefused, match="`outsider` is True or False"):
            await node.send("dev", "x", id="a", outsider="no")
        for call in (node.status, node.cancel):
            for id in ("", None, 7, "a\n", "x" * 201):
                with pytest.raises(NodeRefused, match=r"a task's id .*, not "):
                    await call("dev", id)
            for handle in ("nobody", "boss"):
                with pytest.raises(NodeRefused, match=f"'{handle}' is .*agent seats: dev, ops"):
                    await call(handle, "a")
        with pytest.raises(NodeRefused, match="'nobody' is not a seat"):
            await node.delayed("nobody")
        assert (await node.status("dev", "a")).state == "unknown"
        assert await node.delayed() == fleet.turns == []

    play(test, ids=("n1",))


def test_turn_stop_with_the_id_of_a_task_advises_the_cancel():
    async def test(fleet):
        await fleet.far.send("dev", "work", id="job 1")
        (node,) = fleet.nodes
        refusal = await node.refused("turn.stop", handle="dev", turn_id="job 1")
        assert "`crewlet task cancel dev 'job 1'`" in refusal.message
        refusal = await node.refused("turn.stop", handle="dev", turn_id="turn-0")
        assert refusal.message == "this turn of dev is not running"

    play(test, ids=("n1",))
