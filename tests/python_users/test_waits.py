"""A user tests a handler that waits: with `turn`, `simulate` and `crewlet simulate FILE`."""

import asyncio
import itertools
import json
from collections import Counter
from dataclasses import dataclass

import pytest

from crewlet import Suspend, testing
from crewlet.cli.app import run
from crewlet.company import parse_company
from crewlet.testing.simulation import Promise, play
from crewlet.testing.single_turn import WouldWait

COMPANY = "{name: Shop, roles: [{name: support}, {name: fraud}]}"
SIGNALS = {"manager": ["yes", "no", None]}


class Shop:
    """A bank that pays once for each key, and the handler of both seats."""

    def __init__(self, key_of=lambda key: key):
        self.paid = {}
        self.calls = Counter()
        self.key_of = key_of

    async def refund(self, turn):
        if turn.seat.handle == "fraud":
            return f"{turn.text} is fine"
        checks = await turn.consult("checks", {"fraud": turn.text})
        if await turn.wait("manager", timeout_s=3 * 86400) != "yes":
            return "Not approved."
        await turn.step("pay", lambda key: self.pay(turn.events[0].id, key))
        await turn.sleep("before the survey", 40 * 86400)
        await turn.step("survey", lambda key: self.calls.update(["survey"]))
        return f"Refunded: {checks['fraud']}."

    def pay(self, order, key):
        self.calls["pay"] += 1
        self.paid.setdefault(self.key_of(key), order)

    def once(self, record):
        if record.kind == "over" and len(self.paid) > len(set(self.paid.values())):
            return "an order was paid twice"
        return None

    def made(self):
        return self.refund, {"once": self.once}


def forgetful():
    """Its handler gives the bank a new key in each attempt."""
    keys = itertools.count()
    return Shop(lambda key: next(keys))


# -- one turn -------------------------------------------------------------------------------------


@pytest.mark.certifies(3666)
@pytest.mark.parametrize(
    ("signals", "answer", "paid"),
    [({"manager": "yes"}, "Refunded: 7 is ok.", 1), ({}, "Not approved.", 0)],
)
def test_a_turn_goes_through_its_waits_without_a_node(signals, answer, paid):
    shop, steps = Shop(), {}
    given = {"signals": signals, "answers": {"fraud": lambda text: f"{text} is ok"}, "steps": steps}
    for _ in range(2):
        assert asyncio.run(shop.refund(testing.turn("7", **given))) == answer
    assert shop.calls["pay"] == paid
    assert (steps["checks"], steps["manager"]) == ({"fraud": "7 is ok"}, signals.get("manager"))


def test_a_plain_function_waits_too_and_gets_a_typed_signal():
    @dataclass
    class Rating:
        stars: int

    def handler(turn):
        turn.sleep_blocking("a day", 86400)
        return turn.wait_blocking("rating", type=Rating), turn.consult_blocking("q", {"qa": "ok?"})

    turn = testing.turn("hi", signals={"rating": Rating(5)}, answers={"qa": None})
    assert handler(turn) == (Rating(5), {"qa": None})


def test_a_wait_that_the_test_has_not_given_names_the_argument():
    with pytest.raises(WouldWait, match=r"pass answers=\{'fraud'"):
        asyncio.run(Shop().refund(testing.turn("7")))
    with pytest.raises(WouldWait, match=r"pass signals=\{'go'"):
        testing.turn("7").wait_blocking("go")


@pytest.mark.certifies(3666)
def test_a_resumed_turn_has_the_steps_and_the_keys_of_its_task():
    keys = []

    def handler(turn):
        order = turn.step_blocking("find", lambda key: turn.text)
        if turn.events[0].metadata.get("run_id") != "build":
            return Suspend("build")
        turn.step_blocking("ship", lambda key: keys.append(key) or 1 / (len(keys) - 1))
        return f"{order}: {turn.text}"

    steps = {}
    assert handler(testing.turn("order 7", steps=steps)) == Suspend("build")
    with pytest.raises(ZeroDivisionError):
        handler(testing.turn("green", steps=steps, run_id="build"))
    assert handler(testing.turn("green", steps=steps, run_id="build")) == "order 7: green"
    assert keys[0] == keys[1]


# -- simulate -------------------------------------------------------------------------------------


def simulate(**options):
    options = {"seeds": [1], "minutes": 0.5, "texts": ["7"], **options}
    return testing.simulate(parse_company(COMPANY), **options)


@pytest.mark.certifies(3667)
def test_a_handler_that_waits_for_weeks_passes_and_its_steps_meet_faults():
    shops = []

    def make():
        shops.append(Shop())
        return shops[-1].made()

    report = simulate(make=make, signals=SIGNALS, seeds=[1])
    assert not report.failures
    assert all(shop.calls["survey"] >= len(shop.paid) > 0 for shop in shops)
    assert any(shop.calls.total() > 2 * len(shop.paid) for shop in shops), "no step was cut"
    assert not any("support" in line for line in report.unchecked), report.unchecked


@pytest.mark.slow
@pytest.mark.certifies(3667)
def test_an_invariant_finds_a_second_payment_and_the_plan_repeats_it():
    signals = {"manager": ["yes"]}
    with pytest.raises(Promise, match=r"(?s)once at .* paid twice.*before a write") as caught:
        simulate(make=lambda: forgetful().made(), signals=signals)
    handler, invariants = forgetful().made()
    given = {"seconds": 30, "invariants": invariants, "texts": ["7"], "signals": signals}
    again = play(caught.value.plan, parse_company(COMPANY), handler, **given)
    assert again.digest == caught.value.outcome.digest


async def in_memory(turn):
    """It keeps a value in a variable, which no later attempt has."""
    found = []
    await turn.step("find", lambda key: found.append(turn.text))
    await asyncio.sleep(2)
    if turn.text == "suspend" and turn.seat.handle == "fraud":
        await turn.sleep("a while", 1)
    return f"found {found}"


@pytest.mark.slow
@pytest.mark.certifies(3668)
@pytest.mark.parametrize("text", ["7", "suspend"])
def test_an_answer_that_a_crash_changes_is_found_without_an_invariant(text):
    given = {
        "make": lambda: (in_memory, {}),
        "texts": [text],
        "seeds": range(5),
        "shrinking": False,
    }
    with pytest.raises(
        Promise, match=r"same result .* answer 'found \[\]', and without faults.*compare"
    ):
        simulate(**given)
    report = simulate(**given | {"seeds": [0]}, compare=False)
    assert "whether faults change the answers" in report.unchecked


@pytest.mark.certifies(3668)
def test_answers_that_differ_without_faults_are_not_compared_and_the_report_says_so():
    async def handler(turn):
        if turn.events[0].type == "task_assigned":
            return Suspend(await turn.step("start", lambda key: key), holds_seat=False)
        return f"{turn.text} at {turn.events[0].timestamp}"

    report = simulate(handler=handler, results=["green"])
    assert any(line.startswith("the answers of support: they differ") for line in report.unchecked)
    assert report.unchecked[0].endswith("only an invariant of yours can see that")


def test_a_signal_that_was_not_given_is_named():
    async def handler(turn):
        return await turn.wait("manager")

    unchecked = simulate(handler=handler).unchecked
    assert "what support does after the signal 'manager', where none was given" in unchecked


@pytest.mark.parametrize(
    "wrong", [{"signals": {"manager": "yes"}}, {"signals": {"a": [object()]}}, {"results": "done"}]
)
def test_wrong_signals_or_results_are_refused(wrong):
    with pytest.raises(ValueError, match=next(iter(wrong))):
        simulate(handler=in_memory, **wrong)


# -- crewlet simulate FILE ------------------------------------------------------------------------

FORGETFUL = forgetful()
refund, once = FORGETFUL.refund, FORGETFUL.once


@pytest.fixture
def command(tmp_path):
    file = tmp_path / "company.yaml"
    file.write_text(COMPANY.replace("roles", f"handler: {{python: '{__name__}:refund'}}, roles"))
    FORGETFUL.paid.clear()
    return ["simulate", str(file), "--minutes", "0.5", "--text", "7", "--signal", "manager=yes"]


@pytest.mark.certifies(3667, 3668)
def test_the_command_says_that_it_cannot_see_a_payment_without_an_invariant(command, capfd):
    assert run([*command, "--seed", "1", "--signal", "manager", "-o", "table"]) == 0
    printed = capfd.readouterr().out
    assert "tasks ended as without faults" in printed and "write" not in printed.split("lost")[1]
    assert "Not checked:\n  whether support, fraud made an outside effect twice" in printed


@pytest.mark.slow
@pytest.mark.certifies(3667)
def test_the_command_takes_an_invariant(command, capfd):
    assert run([*command, "--seed", "1", "--invariant", f"{__name__}:once", "-o", "json"]) == 1
    assert "an order was paid twice" in json.loads(capfd.readouterr().out)["problems"][0]
    assert run([*command, "--invariant", "nowhere:once"]) == 2
    assert run([*command, "--signal", "=yes"]) == 2
    assert run(["simulate", "--seed", "1", "--text", "7"]) == 2
