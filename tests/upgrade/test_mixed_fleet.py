"""A node of the last release and one of today share a fleet: seats move, and tasks go both ways."""

import pytest

from actors.admin import CallFailed
from tests.end_to_end.commands import nats_server
from tests.end_to_end.harness import until
from tests.released.checkout import LAST_RELEASE, checkout
from tests.upgrade.deployment import CURRENT, Deployment, role
from tests.upgrade.test_refusals import settings

pytestmark = [pytest.mark.real, pytest.mark.certifies(3253), pytest.mark.timeout(300)]

BOTH_WAYS = pytest.mark.parametrize(("one", "other"), [("old", "new"), ("new", "old")])


class Member:
    """A node, its folder with the record of its turns, and a client of its own release."""

    def __init__(self, deployment, url):
        self.deployment = deployment
        self.name = deployment.folder.name
        self.node = deployment.up(*settings(deployment, url))
        self.cli = deployment.cli

    def take(self, seat):
        self.cli("seat", "move", seat, self.name)
        until(lambda: self.owner_of(seat) == self.name, why=f"{self.name} has {seat}")

    def owner_of(self, seat):
        return next(row.get("owner") for row in self.cli("seat", "ls") if row["handle"] == seat)

    def send(self, text, **options):
        self.node.call("send", handle="dev", text=text, id=text, **options)

    def state_of(self, id):
        (status,) = self.node.call("task.show", handle="dev", id=id)
        return status["state"]

    def wait_for(self, id, state):
        until(lambda: self.state_of(id) == state, why=f"{id} is {state} on {self.name}")

    def ended(self):
        return self.deployment.texts("end", "dev")


@pytest.fixture
def fleet(tmp_path, cleanup):
    url = cleanup.enter_context(nats_server(tmp_path / "server"))
    codes = {"old": checkout(tmp_path / "code", LAST_RELEASE), "new": CURRENT}
    members = {
        name: Member(Deployment(tmp_path / name, role("dev"), code, cleanup), url)
        for name, code in codes.items()
    }
    for member in members.values():
        until(lambda member=member: len(member.cli("node", "ls")) == 2, why="both are known")
    return members


@BOTH_WAYS
def test_a_seat_is_handed_over_with_its_messages_in_order(fleet, one, other):
    first, second = fleet[one], fleet[other]
    first.take("dev")
    first.deployment.block("dev")
    for text in "abc":
        second.send(text)
    first.deployment.wait_for("start", "dev")

    first.node.process.terminate()
    until(lambda: first.node.try_status() is None or first.node.try_status()["state"] != "serving")
    first.deployment.unblock("dev")

    second.wait_for("c", "done")
    assert (first.ended(), second.ended()) == (["a"], ["b", "c"])


@BOTH_WAYS
def test_the_seat_of_a_killed_node_goes_on_with_its_task(fleet, one, other):
    first, second = fleet[one], fleet[other]
    first.take("dev")
    first.deployment.block("dev")
    first.send("a")
    first.deployment.wait_for("start", "dev")

    first.node.kill()

    second.wait_for("a", "done")
    assert (first.ended(), second.ended()) == ([], ["a"])


@BOTH_WAYS
def test_tasks_are_shown_cancelled_and_delayed_through_the_other_node(fleet, one, other):
    owner, caller = fleet[one], fleet[other]
    owner.take("dev")
    owner.deployment.block("dev")
    caller.send("running")
    caller.wait_for("running", "running")
    caller.send("cancelled")
    caller.send("delayed", delay_s=1)

    caller.node.call("task.cancel", handle="dev", id="cancelled")
    owner.deployment.unblock("dev")

    caller.wait_for("delayed", "done")
    assert (caller.state_of("cancelled"), owner.state_of("cancelled")) == ("failed",) * 2
    assert owner.ended() == ["running", "delayed"]

    caller.take("dev")
    owner.send("running")  # an id is one task, whichever release has worked it
    owner.send("moved")
    owner.wait_for("moved", "done")
    assert caller.ended() == ["moved"]
    assert caller.cli("alarms") == []


@BOTH_WAYS
def test_a_persons_decision_reaches_the_seat_on_the_other_node(fleet, one, other):
    """The owner can only say that nothing waits if it has understood the call."""
    owner, caller = fleet[one], fleet[other]
    owner.take("dev")
    for verb, arguments in {
        "run.answer": {"run_id": "approval-0000000000"},
        "workspace.decide": {"of": "approval-0000000000", "commit": "0" * 40},
    }.items():
        with pytest.raises(CallFailed) as refusal:
            caller.node.call(verb, handle="dev", text="yes", **arguments)
        assert "invalid arguments" not in str(refusal.value)
