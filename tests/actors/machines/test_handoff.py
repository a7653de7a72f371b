"""The hand-off machine: for any order of inputs a seat leaves once, and writes nothing once it is
fenced."""

import pytest
from hypothesis import HealthCheck, settings
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, invariant, precondition, rule

from actors.fleet.lease import Lease
from actors.machines import handoff as h
from actors.machines.handoff import ALARM_BEATS, Handoff, State
from actors.machines.signals import IllegalInput

ROW = Lease(resource="seat:s", owner="a:1", node="a", epoch=2, session=1, revision=7)
GIVE_UPS = st.builds(
    h.GiveUp,
    st.sampled_from(["balance", "moved", "drain"]),
    st.sampled_from(["", "b"]),
    st.booleans(),
)


class Shell(RuleBasedStateMachine):
    """Models a seat's supervisor: it answers each effect, at once or late, and drops the replies
    that belong to an earlier hand-off."""

    def __init__(self) -> None:
        super().__init__()
        self.machine = Handoff()
        self.takes = self.gones = 0
        self.forget()

    def forget(self) -> None:
        self.pending: dict[type, int] = dict.fromkeys(
            (h.WriteClaim, h.Establish, h.Drain, h.WriteRelease, h.Forsake), 0
        )
        self.given_up = self.fenced = self.empty = self.stuck = False

    def step(self, given: h.Input) -> list[h.Effect]:
        effects = self.machine.step(given)
        for effect in effects:
            assert not isinstance(effect, h.Gone) or effect is effects[-1]
            if isinstance(effect, h.Gone):
                self.gones += 1
                assert self.machine.state is State.FREE and self.machine.row is None
                self.forget()
            elif not isinstance(effect, h.Alarm):
                self.pending[type(effect)] += 1
                self.check(effect)
        return effects

    def check(self, effect: h.Effect) -> None:
        if self.fenced:
            assert isinstance(effect, h.Forsake), "a fenced seat only tears down"
        match effect:
            case h.WriteRelease():
                assert self.empty, "released before it was empty"
                assert self.pending[h.WriteRelease] == 1, "two releases at a time"
            case h.Establish() | h.WriteClaim() | h.Forsake():
                assert self.pending[type(effect)] == 1
                assert not self.given_up or isinstance(effect, h.Forsake)

    def awaits(self, kind: type) -> bool:
        return self.pending[kind] > 0

    def answer(self, kind: type, given: h.Input) -> list[h.Effect]:
        self.pending[kind] -= 1
        return self.step(given)

    # -- placement ------------------------------------------------------------------------

    @precondition(lambda self: self.machine.state is State.FREE)
    @rule(row=st.sampled_from([None, ROW]))
    def take(self, row: Lease | None) -> None:
        self.takes += 1
        assert self.step(h.Take(row)) == [h.WriteClaim(row)]

    @precondition(lambda self: self.machine.state is not State.FREE)
    @rule(given=GIVE_UPS)
    def give_up(self, given: h.GiveUp) -> None:
        self.given_up = True
        self.step(given)

    # -- the session ----------------------------------------------------------------------

    @rule(times=st.integers(1, 25))
    def beat(self, times: int) -> None:
        for _ in range(times):
            self.step(h.Beat())

    @precondition(lambda self: self.machine.state is not State.FREE)
    @rule()
    def fence(self) -> None:
        self.fenced = True
        self.step(h.Fence("the session is over"))

    # -- the store ------------------------------------------------------------------------

    @precondition(lambda self: self.awaits(h.WriteClaim))
    @rule()
    def claimed(self) -> None:
        effects = self.answer(h.WriteClaim, h.Claimed(ROW))
        if effects and isinstance(effects[0], h.Establish):
            assert not self.given_up

    @precondition(lambda self: self.awaits(h.WriteClaim))
    @rule()
    def not_claimed(self) -> None:
        self.answer(h.WriteClaim, h.NotClaimed())
        assert self.machine.state is State.FREE

    @precondition(lambda self: self.awaits(h.WriteRelease))
    @rule(known=st.booleans())
    def released(self, known: bool) -> None:
        self.answer(h.WriteRelease, h.Released() if known else h.NotReleased())

    # -- the seat -------------------------------------------------------------------------

    @precondition(lambda self: self.awaits(h.Establish))
    @rule(fails=st.booleans())
    def established(self, fails: bool) -> None:
        """The reply may also arrive after the seat was given up."""
        self.answer(h.Establish, h.NotEstablished() if fails else h.Established())

    @precondition(lambda self: self.awaits(h.Drain))
    @rule(empty=st.booleans())
    def drained(self, empty: bool) -> None:
        self.empty |= empty
        self.answer(h.Drain, h.Empty() if empty else h.NotEmpty())

    @precondition(lambda self: self.awaits(h.Forsake))
    @rule()
    def forsaken(self) -> None:
        self.answer(h.Forsake, h.Forsaken())
        assert self.machine.state is State.FREE

    # -- invariants -----------------------------------------------------------------------

    @invariant()
    def every_take_ends_once(self) -> None:
        assert self.gones == self.takes - (self.machine.state is not State.FREE)

    @invariant()
    def it_makes_progress(self) -> None:
        waits = {
            State.CLAIMING: h.WriteClaim,
            State.ESTABLISHING: h.Establish,
            State.LEAVING: h.Drain,
        }
        state = self.machine.state
        if state in waits:
            assert self.awaits(waits[state]), state
        elif state is State.FENCING:
            assert self.awaits(h.Forsake) or self.awaits(h.WriteClaim)

    def teardown(self) -> None:
        """From any state, a GiveUp and successful replies free the seat."""
        if self.machine.state is State.FREE:
            return
        self.give_up(h.GiveUp("drain"))
        if self.awaits(h.WriteClaim):
            self.claimed()
        if self.awaits(h.Forsake):
            self.forsaken()
        if self.machine.state is State.UNDEAD:
            self.beat(1)
        if self.machine.state in (State.LEAVING, State.UNDEAD):
            self.drained(True)
        if self.machine.state is State.RELEASING:
            self.released(True)
        assert self.machine.state is State.FREE
        self.every_take_ends_once()


Shell.TestCase.settings = settings(
    derandomize=True,
    max_examples=200,
    stateful_step_count=30,
    deadline=None,
    database=None,
    suppress_health_check=list(HealthCheck),
)


@pytest.mark.slow
@pytest.mark.certifies(272)
class TestShell(Shell.TestCase):
    pass


def at(*inputs: h.Input) -> Handoff:
    machine = Handoff()
    for given in inputs:
        machine.step(given)
    return machine


HELD = (h.Take(None), h.Claimed(ROW), h.Established())
STUCK = (*HELD, h.GiveUp("balance", "b"), h.NotEmpty())


def test_acquire_establish_and_release() -> None:
    machine = Handoff()
    assert machine.step(h.Take(ROW)) == [h.WriteClaim(ROW)]
    assert machine.step(h.Claimed(ROW)) == [h.Establish(ROW)]
    assert machine.step(h.Established()) == [] and machine.was_held
    assert machine.step(h.GiveUp("moved", "b", ordered=True)) == [h.Drain()]
    assert machine.step(h.Empty()) == [h.WriteRelease(ROW, "b", ordered=True)]
    assert machine.step(h.Released()) == [h.Gone(True, "moved")]


def test_a_seat_given_up_during_its_claim_is_released_without_being_established() -> None:
    machine = at(h.Take(None))
    assert machine.step(h.GiveUp("balance", "b")) == []
    assert machine.step(h.Claimed(ROW)) == [h.Drain()]
    assert machine.step(h.Empty()) == [h.WriteRelease(ROW, "b", ordered=False)]


def test_a_claim_answered_after_the_session_ended_is_dropped() -> None:
    for answer in (h.Claimed(ROW), h.NotClaimed()):
        machine = at(h.Take(None), h.Fence("over"))
        assert machine.step(answer) == [h.Gone(False, "over")]


def test_a_stuck_seat_is_retried_at_each_renewal_with_an_alarm_every_twentieth() -> None:
    machine = at(*STUCK)
    results = [machine.step(h.Beat()) for _ in range(2 * ALARM_BEATS)]
    assert [len(effects) for effects in results] == ([1] * (ALARM_BEATS - 1) + [2]) * 2
    assert results[ALARM_BEATS - 1] == [h.Alarm(ALARM_BEATS), h.Drain()]
    assert machine.step(h.Empty()) == [h.WriteRelease(ROW, "b", ordered=False)]


def test_an_unanswered_release_is_retried_at_a_renewal_or_on_request() -> None:
    for again in (h.Beat(), h.GiveUp("drain")):
        machine = at(*HELD, h.GiveUp("balance", "b"), h.Empty())
        assert machine.step(again) == []  # the first write is still outstanding
        machine.step(h.NotReleased())
        assert machine.step(again) == [h.WriteRelease(ROW, "b", ordered=False)]


@pytest.mark.parametrize("before", [HELD, STUCK, HELD[:2], (*HELD, h.GiveUp("drain"))])
def test_a_fenced_seat_ignores_late_inputs(before: tuple[h.Input, ...]) -> None:
    machine = at(*before)
    assert machine.step(h.Fence("over")) == [h.Forsake()]
    late = (h.Established(), h.NotEstablished(), h.Empty(), h.NotEmpty(), h.Beat(), h.GiveUp("x"))
    for given in (*late, h.Fence("again"), h.Released(), h.NotReleased()):
        assert machine.step(given) == []
    assert machine.step(h.Forsaken()) == [h.Gone(False, "over")]


def test_a_seat_fenced_after_its_drain_counts_as_released_voluntarily() -> None:
    machine = at(*HELD, h.GiveUp("balance"), h.Empty())
    assert machine.step(h.Fence("over")) == [h.Gone(True, "over")]


def test_a_new_claim_resets_the_machine() -> None:
    machine = at(*HELD, h.Fence("over"), h.Forsaken(), h.Take(ROW), h.Claimed(ROW))
    assert not machine.was_held
    machine.step(h.NotEstablished())
    released = h.WriteRelease(ROW, "", ordered=False, unprepared=True)
    assert machine.step(h.Empty()) == [released]


def test_an_unrequested_reply_is_refused_and_changes_nothing() -> None:
    for before in ((), HELD[:1], HELD[:2], HELD, STUCK):
        for given in (h.Take(None), h.Claimed(ROW), h.NotClaimed(), h.Forsaken()):
            machine = at(*before)
            known = dict(vars(machine))
            if (not before and isinstance(given, h.Take)) or (
                before == HELD[:1] and isinstance(given, h.Claimed | h.NotClaimed)
            ):
                continue
            with pytest.raises(IllegalInput):
                machine.step(given)
            assert vars(machine) == known


@pytest.mark.certifies(272)
@pytest.mark.parametrize("stuck", [False, True])
def test_an_operator_may_name_another_node_until_the_row_is_written(*, stuck: bool) -> None:
    machine = Handoff()
    for given in (h.Take(None), h.Claimed(ROW), h.Established()):
        machine.step(given)
    machine.step(h.GiveUp("balance", "b"))
    if stuck:
        machine.step(h.NotEmpty())
    assert machine.step(h.GiveUp("moved", "c", ordered=True)) == []
    assert machine.step(h.GiveUp("drain", "d")) == []
    (write,) = machine.step(h.Empty())
    assert isinstance(write, h.WriteRelease) and (write.to, write.ordered) == ("c", True)
    assert machine.step(h.GiveUp("moved", "d", ordered=True)) == []
    machine.step(h.NotReleased())
    (again,) = machine.step(h.Beat())
    assert isinstance(again, h.WriteRelease) and again.to == "d"


@pytest.mark.certifies(272)
def test_a_drain_keeps_an_operators_move_made_during_the_claim() -> None:
    machine = Handoff()
    machine.step(h.Take(None))
    machine.step(h.GiveUp("moved", "b", ordered=True))
    machine.step(h.GiveUp("drain"))
    assert machine.step(h.Claimed(ROW)) == [h.Drain()]
    (write,) = machine.step(h.Empty())
    assert isinstance(write, h.WriteRelease) and (write.to, write.ordered) == ("b", True)
