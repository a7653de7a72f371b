"""A seeded run of the explorer, each fault that it has found, and the oracle's own checks."""

import json

import pytest

from tests.explorers import explore
from tests.explorers.steps.draws import DAY_S
from tests.explorers.steps.machine import Machine
from tests.explorers.steps.oracle import Result, judge
from tests.explorers.steps.program import (
    ALWAYS,
    Agent,
    Approval,
    Ask,
    Charge,
    Consult,
    Effect,
    Run,
    Step,
    Together,
    Try,
    Wait,
)
from tests.explorers.steps.story import Act, check
from tests.explorers.steps.world import Sent, World

pytestmark = pytest.mark.certifies(3660)

CARD_OR_INVOICE = Try((Step("card", (Effect(fails=1),)),), "Declined", (Step("invoice"),))

AGENT_IS_CANCELLED = Together(
    "group", ((Step("a", (Agent(10),)),), (Step("b", (Effect(fails=1), Effect(fails=1))),))
)

BOOKING_IS_CUT = Together(
    "group",
    (
        (Step("a", (Effect(), Effect()), undo=True),),
        (Step("b", (Effect(), Effect(fails=1))),),
    ),
)

FOUND = {
    "equal charges in two steps": (
        (Step("a", (Charge(10),)), Step("b", (Effect(fails=1),)), Step("c", (Charge(10),))),
        [],
    ),
    "questions in two steps": (
        (Step("a", (Ask(25),)), Step("b", (Effect(fails=1),)), Step("c", (Ask(),))),
        [],
    ),
    "an early result": ((Run("run1"), Run("run2")), [Act("signal", name="run2", value="no")]),
    "a reply after a cancel": ((Step("a", (Ask(3),)),), [Act("cancel")]),
    "an outage after a step's call, and a cancel": (
        (Try((Step("a", (Charge(10),), undo=True),), "Declined", final=(Step("b"), Step("c"))),),
        [Act("outage", at=6, seconds=5), Act("cancel", at=10)],
    ),
    "an outage after a step's call, and a fallback": (
        (Try((Step("a", (Charge(10),), undo=True),), "Exception", (Step("b"),)),),
        [Act("outage", at=6, seconds=5)],
    ),
    "an alias": ((Step("a", shape="alias"), Step("b", shape="generated aliases")), []),
    "agents in two steps": ((Step("a", (Agent(),)), Step("b", (Agent(),))), []),
    "two agents in one step": ((Step("a", (Agent(10), Agent())),), []),
    "an agent repeats the handler's call": ((Step("a", (Charge(10), Agent(10))),), []),
    "a cancel while a step with an undo is noted": (
        (
            Try((Step("step2", (Agent(), Charge(10), Effect(fails=1))),), "Exception"),
            Step("step4", undo=True),
        ),
        [Act("cancel", at=11), Act("cancel")],
    ),
    "a fallback's agent finds the open call of a cancelled one": (
        (Try((AGENT_IS_CANCELLED,), "Declined", (Step("c", (Agent(),)),)),),
        [],
    ),
    "a group cancels a wait while another branch begins a step": (
        (
            Together(
                "gather",
                (
                    (Together("group", ((Wait("wait1"),), (Step("a", (Effect(fails=1),)),))),),
                    (Step("b"), Step("c")),
                ),
            ),
        ),
        [],
    ),
    "a group cuts a step with an undo, and the task is cancelled later": (
        (Try((BOOKING_IS_CUT,), "Declined"), Wait("wait1")),
        [Act("pass_time", seconds=5), Act("cancel")],
    ),
    "a step's call needs approval": ((Approval("approval1"), Step("a")), []),
    "a step and its fallback": ((CARD_OR_INVOICE, Step("mail", (Effect(fails=1),))), []),
}


@pytest.mark.certifies(3661, 3662)
@pytest.mark.certifies(4670)
@pytest.mark.parametrize("name", FOUND)
def test_a_story_that_has_found_a_fault(name):
    program, acts = FOUND[name]
    check(program, acts=acts)


@pytest.mark.certifies(3662)
def test_the_next_task_of_a_conversation_does_not_make_a_cancelled_agents_call():
    check((AGENT_IS_CANCELLED,), 2, "ada")


def test_a_retry_also_runs_what_the_failed_steps_group_has_cancelled():
    failing = Try((Step("a", (Effect(fails=1),)),), final=(Step("b"),))
    program = (Try((Together("group", ((Wait("wait1"),), (failing,))),), final=(Step("c"),)),)
    assert check(program, acts=[Act("pass_time", seconds=8), Act("retry")])["tasks done"] == 1


def test_a_cancelled_task_ends_if_its_stop_has_made_a_group_cancel_a_step():
    branches = ((Step("step4"), Step("step5")), (Step("step6", (Charge(10),), undo=True),))
    program = (Try((Together("group", branches),), "Exception", final=(Step("step9"),)),)
    check(program, 1, "ada", [Act("hand_off"), Act("cancel", at=10)])


@pytest.mark.certifies(4546)
def test_a_refusal_outlasts_a_wait_of_days():
    check((Approval("approval1", 3 * DAY_S, "handler"),), acts=[Act("decide", 20, value="no")])


@pytest.mark.certifies(4547, 4549)
@pytest.mark.parametrize("by", ["step", "handler", "agent"])
def test_two_tasks_of_a_conversation_have_equal_calls_approved(by):
    assert check((Approval("approval1", by=by),), 2, "ada")["effects"] == 2


@pytest.mark.certifies(4548)
@pytest.mark.parametrize("by", ["step", "handler"])
def test_two_calls_of_one_attempt_need_approval(by):
    assert check((Approval("approval1", by=by, is_pair=True),))["effects"] == 2


@pytest.mark.certifies(4548)
def test_an_answer_comes_before_the_retry_of_the_turn_that_has_asked():
    acts = [Act("fail", 5), Act("decide", 1, value="yes"), Act("crash", 3), Act("crash")]
    assert check((Approval("approval1", 20, "handler"),), acts=acts)["effects"] == 1


@pytest.mark.certifies(4545)
def test_an_undo_waits_while_the_node_refuses_the_seats_turns():
    acts = [Act("pass_time", seconds=2), Act("block", seconds=60), Act("cancel")]
    assert check((Step("a", undo=True), Wait("wait1")), acts=acts)["undos"] == 1


@pytest.mark.certifies(4384)
@pytest.mark.parametrize(("fails", "end", "undos"), [(1, "cancelled", 3), (ALWAYS, "failed", 2)])
def test_a_cancel_after_the_handler_has_gone_past_the_error_of_a_repeat(fails, end, undos):
    card = Step("card", (*[Effect()] * 10, Effect(fails=fails)), undo=True)
    fallback = Try((card,), "Declined", (Step("invoice", undo=True),))
    acts = [Act("pass_time", seconds=0.5), Act("crash"), Act("pass_time", seconds=120)]
    tally = check((Step("hotel", undo=True), fallback, Wait("wait1")), acts=[*acts, Act("cancel")])
    assert (tally[f"tasks {end}"], tally["undos"]) == (1, undos)


@pytest.mark.parametrize(("first", "second"), [("step4", "step7"), ("step7", "step4")])
def test_a_cancel_finds_two_steps_that_crashes_have_interrupted(first, second):
    body = (Step("step3"), Step(first, (Charge(20), Effect(fails=2)), undo=True))
    program = (Try(body, final=(Step(second, undo=True),)),)
    acts = [Act("fail", 8), Act("crash", 6), Act("decide", 10, value="no")]
    assert check(program, acts=[*acts, Act("cancel"), Act("crash", 3)])["undos"] == 2


@pytest.mark.timeout(600)
@pytest.mark.parametrize("seed", [1, 2, 3])
def test_a_seed_finds_nothing(seed):
    tally = explore(Machine, seed)
    assert min(tally[what] for what in ("crash at a point", "signal", "tasks done", "undos")) > 0


def seen(program, *effects, **fields):
    world = World("t1", program, **fields)
    for key, effect in enumerate(effects):
        world.make(effect, str(key))
    return world


def done(*lines):
    return Result("done", json.dumps([*lines, "the text of t1"]))


def test_the_oracle_takes_a_step_or_its_fallback_and_not_both():
    def wrong(*effects):
        world = seen((CARD_OR_INVOICE,), *effects)
        world.declined["card#0"] = 1
        return judge(world, done("card: ['ok']"))

    assert not wrong("card#0")
    assert wrong("card#0", "invoice#0") and wrong("card#0", "card#0") and wrong()


def test_the_oracle_takes_no_time_out_after_an_accepted_signal():
    world = seen((Wait("wait1", timeout_s=5),))
    assert not judge(world, done("wait1: None"))
    world.sent["wait1"].append(Sent("yes", counts=True))
    assert judge(world, done("wait1: None"))


def test_the_oracle_lets_a_cancel_reach_a_colleague_in_a_branch_too():
    consult = Consult("c", (("ops", 0), ("qa", 0)))
    program = (Together("gather", ((consult,), (Step("a"),))),)
    world = seen(program, "a#0", "question c qa", cancel_sent=True)
    assert not judge(world, Result("cancelled"))


def test_the_oracle_wants_each_effect_of_a_cancelled_task_undone():
    def wrong(*effects, cancel_sent=True):
        program = (Step("a", undo=True), Wait("wait1"))
        return judge(seen(program, *effects, cancel_sent=cancel_sent), Result("cancelled"))

    assert not wrong("a#0", "undo a") and not wrong()
    assert wrong("a#0") and wrong("undo a") and wrong("a#0", "undo a", cancel_sent=False)


def test_the_oracle_takes_an_unknown_outcome_only_of_an_interrupted_step_and_after_the_undos():
    def wrong(*effects, interrupted):
        program = (Step("a", undo=True), Step("b", (Effect(fails=ALWAYS),), undo=True))
        world = seen(program, *effects, cancel_sent=True, interrupted=interrupted)
        world.declined["b#0"] = 1
        return judge(world, Result("failed", "cannot undo the step 'b'"))

    assert not wrong("a#0", "undo a", interrupted={"b"})
    assert wrong("a#0", interrupted={"b"}) and wrong("a#0", "undo a", interrupted=set())


@pytest.mark.parametrize(
    ("begins", "repeats", "is_right"),
    [
        ("a,b,undo b,undo a", "", True),
        ("a,b,undo a,undo b", "", False),
        ("a,b,a,undo a,undo b", "a", True),
        ("a,b,a,undo b,undo a", "a", False),
        ("a,b,a,b,undo b,undo a", "ab", True),
        ("a,b,a,b,undo a,undo b", "ab", False),
        ("a,b,b,a,undo a,undo b", "ba", False),
        ("a,b,b,undo a,b,undo b", "bb", True),  # the last attempt, and the dead letter's retry
    ],
)
def test_the_oracle_wants_the_step_that_finished_last_undone_first(begins, repeats, is_right):
    program = (Step("a", undo=True), Step("b", undo=True))
    world = seen(program, "a#0", "b#0", "undo a", "undo b", cancel_sent=True)
    world.begins, world.repeats = begins.split(","), list(repeats)
    world.undone = [one[-1] for one in world.begins if one.startswith("undo")]
    assert (not judge(world, Result("cancelled"))) == is_right
