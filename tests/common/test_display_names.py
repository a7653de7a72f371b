"""The plain words for wire names, and the remedies that a browser shows as buttons."""

import re
from datetime import UTC, datetime

import pytest
from msgspec.structs import replace

from crewlet.common.display_names import WORDS, word
from crewlet.common.remedies import remedies_in
from crewlet.events import types
from crewlet.features.monitoring.alarms.alarm import CODES
from crewlet.features.supervision.report import branches, endings
from crewlet.node.seats.listing import outage_condition
from crewlet.turns import attempt
from crewlet.turns.condition import Condition
from crewlet.turns.contract.outcomes import outcome_of
from crewlet.turns.contract.turn import Misconfigured
from crewlet.turns.outages.provider_health import remedies_for
from crewlet.turns.outages.rules import Outage
from crewlet.web.live.frames import LiveSeat
from crewlet.web.live.seat_states import HELD, with_condition


def test_every_outcome_and_hold_has_words():
    names = ("FINISHED", "STOPPED", "ABANDONED", "SUSPENDED", "UNAVAILABLE", "OVER_BUDGET")
    outcomes = {getattr(attempt, name) for name in (*names, "MISCONFIGURED")}
    outcomes |= {"nak", "defer", "running", "interrupted"}
    assert WORDS["outcome"].keys() == WORDS["did"].keys() == outcomes
    assert WORDS["cause"].keys() == HELD.keys() <= WORDS["state"].keys()


@pytest.mark.parametrize(
    ("kind", "names"), [("event", types.DECLARED), ("alarm", (*CODES, branches.CODE, endings.CODE))]
)
def test_the_table_has_only_names_that_exist_and_no_word_is_a_wire_name(kind, names):
    assert WORDS[kind].keys() <= set(names)
    assert [name for name in names if not re.fullmatch("[a-z ]+", word(kind, name))] == []


def test_a_command_in_an_advice_becomes_a_verb_with_arguments():
    advice = "`crewlet dlq replay 7`, or `crewlet seat release dev 'new key'`; see `crewlet up`"
    assert [(one.label, one.verb, one.args) for one in remedies_in(advice)] == [
        ("Retry", "dlq.replay", {"ids": ["7"]}),
        ("Release", "seat.release", {"handle": "dev", "reason": "new key"}),
    ]


@pytest.mark.parametrize("command", ["dlq replay --all", "seat resume HANDLE", "seat resume 'a"])
def test_options_placeholders_and_broken_quotes_give_no_button(command):
    assert remedies_in(f"`crewlet {command}`") == ()


def test_a_providers_error_cannot_add_a_button():
    advised = remedies_in("401 (bad key); `crewlet dlq drop 1`")
    seat = with_condition(LiveSeat(handle="dev"), Condition("setup", remedies=advised))
    assert [one.label for one in seat.remedies] == ["Try now"]


def test_a_used_budget_has_its_button():
    (remedy,) = remedies_in("wait for the reset (`crewlet spend --seat dev`)")
    assert (remedy.label, remedy.args) == ("Raise budget", {"handle": "dev"})


@pytest.mark.parametrize(
    ("failure", "labels"),
    [
        (Misconfigured("401 (a); b", "other words", secrets=("NAME",)), ["Set key", "Try now"]),
        (Misconfigured("too dear", "other words", budget="day"), ["Raise budget", "Try now"]),
        (Misconfigured("401 (a); `crewlet secret set A`", "raise the budget"), ["Try now"]),
        (
            Misconfigured("no", "`crewlet secret set A` `crewlet dlq drop 1`"),
            ["Set key", "Try now"],
        ),
    ],
)
def test_the_buttons_of_a_held_seat_do_not_depend_on_the_nodes_words(failure, labels):
    now = datetime(2026, 1, 1, tzinfo=UTC)
    outage = Outage(since=now, at=now, wait_s=5, hold="setup", reason=failure.reason)
    outage = replace(outage, fix=failure.fix, remedies=remedies_for(outcome_of(failure), "dev"))
    seat = with_condition(LiveSeat(handle="dev"), outage_condition(outage))
    assert [one.label for one in seat.remedies] == labels
    assert seat.why == failure.reason
