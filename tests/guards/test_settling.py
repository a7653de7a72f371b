"""A message is acked only after its turn is recorded, and a reply is sent only after that too."""

from asyncio import sleep
from itertools import takewhile
from types import SimpleNamespace as Fields

import pytest
from msgspec.structs import replace

from actors.delivery import Ack, Defer, Fence, FreeDefer, FreeNak, HandlerDefer, Nak, Partition
from actors.fleet.lease import Fenced
from crewlet.company import parse_company
from crewlet.errors import BudgetExhausted, StoreUnavailable
from crewlet.events import Trace
from crewlet.events.ids import named_id
from crewlet.turn import Abandon, Answered, Misconfigured, Suspend, Unavailable
from crewlet.turns.attempt import Attempt, Stopped
from crewlet.turns.contract.outcomes import Interrupted, OverBudget, PostDelayed, TimedOut
from crewlet.turns.ledger.store import Result, resumed_key
from crewlet.turns.settling import completion, settler
from tests.features.supervision.board.team import COMPANY
from tests.guards.virtual import now, virtual
from tests.inbound.inbound_bench import START, LoopClock, event, received

ID = named_id("dev", "one")
FENCE = Fence("seat:dev", 7, 70)
ACME = parse_company(
    COMPANY
    + "  - {name: Job, handler: {command: [job]}}\n"
    + "  - {name: Coder, handler: {program: claude}}\n"
)
ENDS = [Ack("done"), Answered("done"), Abandon("why"), Stopped("ada"), RuntimeError("a bug")]


class Desk:
    """Stands for all that a settler uses. `done` has the arguments of each act, in order."""

    def __init__(self):
        self.done = {}
        self.errors = {}
        self.results = {"hold": Fields(wait_s=9.0)}
        self.blame = "provider"
        self.is_scheduled = self.is_follower = False
        self.state = Fields(guard="", work="", verdict="", session=None)

    def acts(self, **names):
        return Fields(**{method: self._act(name) for method, name in names.items()})

    def _act(self, name):
        async def act(*args, **options):
            await sleep(0)
            if errors := self.errors.get(name):
                raise errors.pop()
            self.done[name] = Fields(args=args, **options)
            return self.results.get(name, name)

        return act

    def services(self):
        outages = self.acts(over_budget="hold", provider_failed="hold", provider_recovered="lift")
        outages.classify_failure = lambda *args: self.blame
        outages.turn_succeeded = lambda *args: self.done.update(success=args)
        return Fields(
            clock=LoopClock(),
            node_id="n1",
            company=lambda: ACME,
            ledger=self.acts(record="record"),
            outboxes=[self.acts(keep="keep", send="send")],
            followers=self.acts(joined="follow"),
            queue=self.acts(record="announce"),
            turns=Fields(running=lambda *args: None),
            outages=outages,
            inquiries=None,
            hooks=Fields(ended=[self._act("ended")]),
        )

    async def settle(self, outcome, sender="", **delivery):
        message = received(event(ID))
        messages = (replace(message, delivery=replace(message.delivery, **delivery)),)
        partition = Partition("", messages, Fields(fence=FENCE))
        work = Fields(seat=ACME.seat("dev"), handler=self, messages=messages, partition=partition)
        work.has_model = False
        work.cancel = None
        place = Fields(conversation_identity="chat:C1")
        turn = Fields(turn_id="t1", events=[Fields(sender=sender)], conversation=place)
        context = Fields(state=self.state, inquiries=None)
        self.attempt = Attempt(turn, work, Trace.root(), START, context)
        one = settler.TurnSettler(self.services())
        if isinstance(outcome, Exception):
            return await one.settle_panic(work, "t1", Trace.root(), outcome)
        self.settlement = await one.settle(self.attempt, outcome)
        return self.settlement.settled


@pytest.fixture
def desk(monkeypatch):
    desk = Desk()
    for name, double in {
        "GuardEvents": lambda _: desk.acts(breach="breach", announce="announce"),
        "TurnSuspender": lambda _: desk.acts(suspend="suspend"),
        "is_scheduled": lambda _: desk.is_scheduled,
        "joined_by_router": lambda *_: desk.is_follower,
        "turn_events": Fields(stopped=lambda *_: None, broken=lambda *_: None),
    }.items():
        monkeypatch.setattr(settler, name, double)
    return desk


@pytest.mark.parametrize("failing", ["", "keep", "record"])
@pytest.mark.parametrize("outcome", ENDS, ids=repr)
@virtual
async def test_a_reply_is_kept_before_the_record_and_sent_after_it(desk, outcome, failing):
    desk.errors[failing] = [StoreUnavailable("no answer")] * 3
    assert isinstance(await desk.settle(outcome), Ack)
    order = ["keep", "record", "send"] + ["announce"] * (not isinstance(outcome, Ack | Answered))
    assert [one for one in desk.done if one in {*order, "announce"}] == order
    assert (desk.done["record"].fence, desk.done["keep"].args[0].epoch) == (FENCE, 7)


@pytest.mark.parametrize("failing", ["keep", "record"])
@pytest.mark.parametrize("outcome", ENDS, ids=repr)
@virtual
async def test_a_turn_that_is_not_recorded_keeps_its_message_and_is_silent(desk, outcome, failing):
    desk.errors[failing] = [StoreUnavailable("no answer")] * 99
    assert (await desk.settle(outcome), now()) == (Defer(settler.LEDGER_UNCONFIRMED), 30)
    desk.errors = {"record": [Fenced()]}
    with pytest.raises(Fenced):
        await desk.settle(outcome)
    assert desk.done.keys().isdisjoint(("record", "send", "announce", "follow"))


@pytest.mark.parametrize(
    ("outcome", "result", "reply", "more"),
    [
        (Ack(), Result("ack"), "", []),
        (Answered("done", ("slack:1",)), Result("ack", "done"), "done", ["message:slack:1"]),
        (Abandon("why"), Result("abandon", reason="why"), "given up: why", []),
        (Stopped("ada"), Result("stopped"), "ada stopped the turn before it had an answer", []),
    ],
)
@virtual
async def test_the_record_says_how_the_turn_has_ended(desk, outcome, result, reply, more):
    await desk.settle(outcome)
    assert (desk.done["record"].args, desk.done["record"].result) == (("dev", [ID, *more]), result)
    assert desk.done["keep"].args[0].answer == reply
    assert desk.settlement.outcome_name == result.outcome


@pytest.mark.parametrize(
    ("outcome", "blame", "leased", "shared", "name", "acts"),
    [
        (Unavailable("x"), "provider", FreeDefer, Defer, "unavailable", "hold"),
        (Unavailable("x"), "unclear", FreeNak, Nak, "unavailable", "hold"),
        (Unavailable("x"), "message", Nak, Nak, "nak", "lift"),
        (PostDelayed("x"), "message", FreeDefer, Defer, "unavailable", "hold"),
        (Misconfigured("x"), "message", FreeDefer, Defer, "misconfigured", "hold"),
        (OverBudget("x", error=BudgetExhausted("x")), "", FreeDefer, Defer, "over_budget", "hold"),
        (Interrupted("x"), "", FreeDefer, Defer, "defer", ""),
        (Defer("x"), "", HandlerDefer, Defer, "defer", ""),
        (TimedOut("x"), "", Nak, Nak, "nak", "lift"),
        (Nak("x"), "", Nak, Nak, "nak", "lift"),
    ],
)
@virtual
async def test_a_message_uses_an_attempt_only_by_its_own_fault(
    desk, outcome, blame, leased, shared, name, acts
):
    desk.blame = blame
    assert type(await desk.settle(outcome, receipt="leased:1", limit=3)) is leased
    assert type(await desk.settle(outcome)) is shared
    assert (desk.settlement.outcome_name, " ".join(desk.done)) == (name, acts)


@pytest.mark.parametrize(
    ("outcome", "guard", "act", "named"),
    [
        (Nak("x"), "max_rounds", "breach", "max_rounds"),
        (TimedOut("x"), "", "breach", "scheduled_timeout"),
        (Abandon("x"), "max_rounds", "announce", "max_rounds"),
        (Abandon("x"), "", "announce", "abandoned"),
    ],
)
@virtual
async def test_a_failure_that_no_sender_sees_is_published(desk, outcome, guard, act, named):
    desk.state.guard, desk.is_scheduled = guard, True
    await desk.settle(outcome)
    assert desk.done[act].args[2:] == (named, "x")


@pytest.mark.parametrize(
    ("outcome", "has_log", "is_seen"),
    [
        (Ack(), False, False),
        (Ack(), True, True),
        (Stopped("ada"), True, False),
        (Abandon("x"), False, True),
        (RuntimeError("a bug"), False, True),
        (Nak("x"), True, False),
        (Nak("x", retry=False), False, True),
    ],
)
@virtual
async def test_hooks_see_an_ending_before_its_record(desk, outcome, has_log, is_seen):
    desk.state.session = object() if has_log else None
    settled = await desk.settle(outcome)
    assert ("ended" in takewhile(lambda act: act != "record", desk.done)) == is_seen
    desk.errors["ended"] = [KeyError("a bug of the hook")]
    assert await desk.settle(outcome) == settled


@pytest.mark.parametrize(("opened", "name"), [(Ack(), "suspend"), (Defer("no store"), "defer")])
@pytest.mark.parametrize("is_follower", [True, False])
@virtual
async def test_a_message_stays_until_its_long_run_is_stored(desk, opened, name, is_follower):
    desk.results["suspend"], desk.is_follower = opened, is_follower
    assert (await desk.settle(Suspend("r1")), desk.settlement.outcome_name) == (opened, name)
    assert ("follow" in desk.done) == (opened == Ack() and not is_follower)
    assert "success" in desk.done and "send" not in desk.done


@pytest.mark.parametrize("sender", ["lead", "coder", "job", "outsider"])
@virtual
async def test_only_a_model_gets_the_nodes_line_in_a_reply(desk, sender):
    desk.state.work = "the check failed"
    await desk.settle(Ack("done"), sender)
    reply = desk.done["keep"].args[0].answer
    assert desk.state.work in reply if sender in ("lead", "coder") else reply == "done"


@virtual
async def test_a_resumed_turn_records_its_end_for_each_caller_who_can_ask(desk, monkeypatch):
    earlier = named_id("dev", "earlier")
    monkeypatch.setattr(completion, "triggers_of", lambda _: [earlier, "unnamed", ID])
    await desk.settle(Ack())
    assert desk.done["record"].args == ("dev", [ID, resumed_key(earlier)])
