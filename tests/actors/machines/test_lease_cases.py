"""The session machine, case by case: the effect and timing of each reply."""

import pytest
from lease_store import TIMING
from msgspec.structs import replace

from actors.fleet.lease import Lease
from actors.machines import lease_renewal as machine
from actors.machines.lease_renewal import Effect, State

OTHER = Lease(resource="node:n", owner="n:other", node="n", epoch=4, session=4, revision=9)


def of_type(kind: type, effects: list[Effect]) -> list[Effect]:
    return [effect for effect in effects if isinstance(effect, kind)]


class Node:
    """A machine and the last write that it requested."""

    def __init__(self, *, seal: str = "") -> None:
        self.machine = machine.SessionMachine("n", "n:me", TIMING, seal=seal)
        self.write: Lease | None = None

    def step(self, given: machine.Input, now: float) -> list[Effect]:
        effects = self.machine.step(given, now)
        for effect in effects:
            if isinstance(effect, machine.Write):
                self.write = effect.lease
        return effects

    def applied(self, now: float, *, sent: float) -> list[Effect]:
        assert self.write is not None
        row = replace(self.write, revision=self.write.revision + 1)
        return self.step(machine.Written(row, sent), now)


def held(now: float = 0.0) -> Node:
    node = Node()
    node.step(machine.Begin({}), now)
    node.step(machine.Looked(None), now)
    node.applied(now, sent=now)
    assert node.machine.state is State.HELD
    return node


def test_another_owners_row_is_taken_only_after_a_ttl_without_change() -> None:
    node = Node()
    node.step(machine.Begin({}), 0)
    node.step(machine.Looked(OTHER), 1)
    assert of_type(machine.Look, node.step(machine.Woken(), 1.5))
    assert not of_type(machine.Write, node.step(machine.Looked(OTHER), 20.9))
    node.step(machine.Woken(), 21.5)
    [write] = of_type(machine.Write, node.step(machine.Looked(OTHER), 21.6))
    assert (write.lease.epoch, write.lease.revision) == (5, 9)


def test_a_renewed_row_means_that_the_node_id_is_in_use() -> None:
    node = Node()
    node.step(machine.Begin({}), 0)
    assert not of_type(machine.Taken, node.step(machine.Looked(OTHER), 1))
    node.step(machine.Woken(), 2)
    renewed = replace(OTHER, revision=10)
    assert of_type(machine.Taken, node.step(machine.Looked(renewed), 2)) == [machine.Taken(renewed)]


@pytest.mark.parametrize("row", [replace(OTHER, released=True), replace(OTHER, owner="n:me")])
def test_a_released_or_own_row_is_acquired_at_once_with_a_new_epoch(row: Lease) -> None:
    node = Node()
    node.step(machine.Begin({}), 0)
    [write] = of_type(machine.Write, node.step(machine.Looked(row), 1))
    assert (write.lease.epoch, write.lease.session, write.lease.owner) == (5, 5, "n:me")


def test_only_a_non_empty_matching_seal_proves_the_owner_dead() -> None:
    for seal, takes in (("lock", True), ("", False)):
        node = Node(seal=seal)
        node.step(machine.Begin({}), 0)
        effects = node.step(machine.Looked(replace(OTHER, about={"seal": seal})), 0)
        assert bool(of_type(machine.Write, effects)) == takes


def test_a_reply_after_the_validity_starts_no_session() -> None:
    node = Node()
    node.step(machine.Begin({}), 0)
    node.step(machine.Looked(None), 0)
    effects = node.applied(17, sent=0)
    assert node.machine.state is State.OUT and of_type(machine.Look, effects)
    assert not of_type(machine.Began, effects) and not of_type(machine.Ended, effects)


def test_a_renewal_counts_from_its_send_time_and_a_late_one_stays_unconfirmed() -> None:
    node = held()
    node.step(machine.Woken(), 5)
    assert of_type(machine.Doubted, node.step(machine.Woken(), 6))
    assert not of_type(machine.Renewed, node.applied(12, sent=5))
    assert (node.machine.valid_until, node.machine.start_until) == (22, 11)
    assert node.machine.doubted and node.write is not None
    assert of_type(machine.Renewed, node.applied(13, sent=12)) == [machine.Renewed(12, again=True)]


def test_a_conflict_with_an_own_write_is_retried_and_extends_nothing() -> None:
    node = held()
    node.step(machine.Woken(), 5)
    node.step(machine.Unanswered(), 8)
    node.step(machine.Woken(), 8.5)
    assert of_type(machine.Look, node.step(machine.Refused(), 9))
    row = Lease(resource="node:n", owner="n:me", node="n", epoch=1, session=1, revision=7)
    [write] = of_type(machine.Write, node.step(machine.Looked(row), 9))
    assert write.lease.revision == 7 and node.machine.valid_until == 17


@pytest.mark.parametrize("by", [{"released": True}, {"owner": "n:other", "epoch": 2}, None])
def test_a_session_ended_by_another_node_is_over_at_once(by: dict[str, object] | None) -> None:
    node = held()
    assert node.write is not None
    row = None if by is None else replace(node.write, revision=5, **by)
    node.step(machine.Woken(), 5)
    node.step(machine.Refused(), 5)
    effects = node.step(machine.Looked(row), 5.1)
    assert of_type(machine.Ended, effects) == [machine.Ended(machine.LOST)]
    assert node.machine.valid_until == float("-inf")


def test_an_about_change_during_acquisition_is_written_at_once() -> None:
    node = Node()
    node.step(machine.Begin({"roles": "seats"}), 0)
    node.step(machine.Looked(None), 0)
    node.step(machine.About({"roles": "seats", "leaving": "1"}), 0.1)
    [write] = of_type(machine.Write, node.applied(0.2, sent=0))
    assert write.lease.about["leaving"] == "1"


def test_there_is_no_session_before_begin() -> None:
    for given in (machine.About({}), machine.Woken()):
        assert Node().step(given, 0) == [machine.Wake(float("inf"))]
    assert of_type(machine.Left, Node().step(machine.Leave(), 0))


def test_leaving_ends_the_validity_when_it_is_sent() -> None:
    node = held()
    [write] = of_type(machine.Write, node.step(machine.Leave(), 3))
    assert write.lease.released and node.machine.valid_until == float("-inf")
    assert of_type(machine.Left, node.applied(3.1, sent=3))
    assert node.step(machine.Woken(), 4) == []


def test_leaving_waits_only_for_an_outstanding_renewal() -> None:
    node = held()
    node.step(machine.Woken(), 5)
    assert not of_type(machine.Write, node.step(machine.Leave(), 5.1))
    [write] = of_type(machine.Write, node.applied(5.2, sent=5))
    assert write.lease.released


def test_an_unanswered_release_is_retried_until_the_session_would_expire() -> None:
    node = held()
    node.step(machine.Leave(), 1)
    now = 1.0
    while node.machine.state is State.LEAVING:
        effects = node.step(machine.Unanswered(), now)
        [wake] = of_type(machine.Wake, effects)
        now = max(now, wake.at)
        effects = node.step(machine.Woken(), now)
    assert 16 < now <= 17 and of_type(machine.Left, effects)


def test_an_outstanding_release_does_not_outlast_the_session() -> None:
    node = held()
    [wake] = of_type(machine.Wake, node.step(machine.Leave(), 1))
    assert wake.at == 17 and of_type(machine.Left, node.step(machine.Woken(), 17))
    assert node.applied(18, sent=1) == []


@pytest.mark.parametrize(
    "answer",
    [machine.Looked(None), machine.Looked(OTHER), machine.Unanswered()],
    ids=lambda answer: type(answer).__name__,
)
def test_leaving_during_a_read_acquires_nothing(answer: machine.Input) -> None:
    node = Node()
    node.step(machine.Begin({}), 0)
    assert not of_type(machine.Left, node.step(machine.Leave(), 0))
    assert node.step(answer, 0.1) == [machine.Left()]


def test_leaving_during_acquisition_releases_without_announcing_the_session() -> None:
    node = Node()
    node.step(machine.Begin({}), 0)
    node.step(machine.Looked(None), 0)
    node.step(machine.Leave(), 0)
    effects = node.applied(0.1, sent=0)
    assert not of_type(machine.Began, effects)
    [write] = of_type(machine.Write, effects)
    assert write.lease.released


def test_a_refusal_while_leaving_does_not_start_a_new_session() -> None:
    node = held()
    node.step(machine.Woken(), 5)
    node.step(machine.Leave(), 5.1)
    assert of_type(machine.Ended, node.step(machine.Woken(), 17))
    assert node.step(machine.Refused(), 18) == [machine.Left()]
