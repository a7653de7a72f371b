"""Whatever has stopped reaches a person once, and whatever still moves does not."""

from datetime import timedelta

import pytest
from msgspec.structs import replace

from crewlet.company import parse_company
from crewlet.features.landing.stalls import rules
from crewlet.features.landing.stalls.rules import Facts, Wait
from crewlet.features.landing.stalls.seats import SeatState
from crewlet.features.monitoring.alarms import Alarm
from crewlet.features.supervision.report import needs
from crewlet.features.work.tracker.eligibility import Act
from crewlet.features.work.tracker.reads.progress import OpenItem
from crewlet.features.work.tracker.results import OpenQuestion, Summary
from tests.features.supervision.board.team import COMPANY
from tests.inbound.inbound_bench import START

ACME = parse_company(
    f"{COMPANY}  - {{name: Job, handler: {{command: [job]}}}}\nstalled_after_s: 600"
)
HERE = "tracker:E-1"
T1, T2, T3 = (START + timedelta(minutes=n) for n in (1, 2, 3))


def item(state="doing", assignee="dev", asks="", waits_for=(), **more):
    summary = Summary(
        **dict.fromkeys(("title", "project", "priority", "due", "changed_at", "changed_by"), ""),
        key="E-1",
        state=state,
        assignee=assignee,
        labels=[],
        version=1,
        waits_for=list(waits_for),
        questions=[OpenQuestion(1, "dev", name) for name in asks.split()],
    )
    fields = {"changed": START, "active": START, "assigned": START, "reminders": (T1, T2)} | more
    return OpenItem(id="1", item=summary, questions={1: ("Which?", ())}, **fields)


def facts(dev="idle", at_work="", waits="", **more):
    seats = {
        name: SeatState(handle=name, state=state, conversations=(HERE,) * (name == at_work))
        for name, state in {"dev": dev, "ops": "idle", "job": "idle"}.items()
    }
    known = Facts(
        company=ACME,
        now=START + timedelta(seconds=600),
        reminded_from=START,
        seats=seats,
        with_mail=set(),
        pending={HERE: Wait(waits, "the reason")} if waits else {},
    )
    return replace(known, **more)


def commented(by):
    return (Act(T3, 9, by, "", "comment", "", ""),)


@pytest.mark.parametrize(
    ("progress", "known", "waits_for", "need"),
    [
        (item(), facts(), "stalled", "stalled"),
        (item(), facts(at_work="ops"), "stalled", "stalled"),
        (item(stopped=T1, last_acts=commented("ada")), facts(), "stalled", None),
        (item(reminders=(T1,)), facts(), "stalled", None),
        (item("done"), facts(), "stalled", None),
        (item(), facts(at_work="dev"), "working", None),
        (item(asks="ops"), facts(at_work="ops"), "working", None),
        (item(), facts(waits="run"), "run", None),
        (item(asks="ops"), facts(), "question", None),
        (item(asks="ops ada"), facts(), "question", "asked"),
        (item("dropped", asks="ada"), facts(), "question", None),
        (item("review"), facts(), "review", "review"),
        (item("review"), facts(merging={"E-1": "dev"}), "review", None),
        (item("review"), facts(waits="check"), "check", None),
        (item("review"), facts(waits="run"), "run", "review"),
        (item(assignee=None, waits_for=["E-2"]), facts(), "blocked", None),
        (item(assignee=None, parts=("E-2",)), facts(), "parts", None),
        (item(stopped=START), facts(), "stopped", None),
        (item(assignee=None), facts(), "unassigned", "unassigned"),
        (item(assignee=None), facts(at_work="ops"), "unassigned", None),
        (item("done", None), facts(), "unassigned", None),
        (item(assignee="left"), facts(), "unassigned", "stalled"),
        (item(assignee="ada"), facts(), "person", "assigned"),
        (item("done", "ada"), facts(), "person", None),
        (item(), facts("paused"), "held", None),
        (item(), facts("retry"), "queued", None),
        (item(), facts(with_mail={"dev"}), "queued", None),
    ],
)
def test_an_item_that_nothing_will_move_reaches_the_inbox(progress, known, waits_for, need):
    found = needs.of_item(progress, ["ada"], known, ACME)
    assert (rules.wait_of(progress, known).code, found and found.kind) == (waits_for, need)
    assert not found or found.handle == (progress.item.assignee or "")


def test_the_inbox_has_what_the_items_say_while_the_fleet_is_unreadable():
    items = (item("review"), item(assignee=None), item(asks="ada"), item(asks="ops"))
    found = [needs.of_item(one, ["ada"], None) for one in items]
    assert [one and one.kind for one in found] == ["review", "unassigned", "asked", None]


def test_a_row_says_what_is_missing():
    fixes = [needs.of_item(item("review"), [], facts(waits=one)).fix for one in ("review", "run")]
    assert fixes == ["the reason", ""]
    assert rules.wait_of(item(assignee=None), facts()).text == "has no assignee"


NEVER = replace(ACME, approvals=replace(ACME.approvals, stalled_after_s=0))
WITHOUT_PEOPLE = parse_company(COMPANY.replace("kind: human, ", "") + "stalled_after_s: 600")


@pytest.mark.parametrize(
    ("progress", "known", "asked"),
    [
        (item(reminders=()), facts(), [""]),
        (item(reminders=(T1,)), facts(), ["ada"]),
        (item(), facts(), []),
        (item(assigned=T1), facts(), ["ada"]),
        (item(last_acts=commented("ada")), facts(), [""]),
        (item(last_acts=commented("ops")), facts(), []),
        (item(reminders=(), active=T1), facts(), []),
        (item(reminders=()), facts(reminded_from=T1), []),
        (item(reminders=()), facts("working"), []),
        (item(reminders=(), assignee="job"), facts(), []),
        (item(reminders=()), facts(company=NEVER), []),
        (item(reminders=(T1,)), facts(company=WITHOUT_PEOPLE), []),
    ],
)
def test_a_stalled_item_wakes_its_agent_once_and_then_asks_a_person(progress, known, asked):
    assert [one.ask for one in rules.reminders_due([progress, progress], known)] == asked


def test_the_backlog_of_one_seat_does_not_hide_that_of_another():
    assert (
        len(rules.reminders_due([item(reminders=()), item(reminders=(), assignee="ops")], facts()))
        == 2
    )


@pytest.mark.parametrize(
    "state", ["setup", "provider", "budget", "no_handler", "held", "paused", "quiesced", "detached"]
)
def test_a_held_agent_reaches_the_inbox(state):
    known = facts(state)
    known.seats["ops"] = SeatState(handle="ops", state=state, since=T1, reason="no key", fix="set")
    dev, ops = needs.of_seats(known)
    assert (dev.code, dev.since, ops.since, ops.fix) == (state, known.now, T1, "set")
    assert ops.text.endswith(": no key") and ops.command.endswith(" ops")


@pytest.mark.parametrize(
    ("code", "seats", "is_listed", "is_passing"),
    [
        ("held_by_budget", ("dev",), False, True),
        ("held_by_setup", ("dev", "ops"), True, False),
        ("held_by_budget", ("left",), True, False),
        ("disk", (), True, False),
        ("dead_letters", (), False, False),
    ],
)
def test_an_alarm_is_left_out_only_if_another_row_says_it(code, seats, is_listed, is_passing):
    alarm = Alarm(code=code, since=START, text="", fix="", seats=seats)
    assert bool(needs.of_alarm(alarm, list(needs.of_seats(facts("budget"))))) == is_listed
    assert needs.is_about_to_end(alarm, facts("working")) == is_passing


def test_a_stalled_item_goes_to_the_person_who_answers_for_its_agent():
    text = COMPANY.replace("[dev, ops]", "[ops]") + "  - {name: Bob, kind: human, manages: [dev]}\n"
    assert rules.next_reminder(item(reminders=(T1,)), parse_company(text)).ask == "bob"
