"""The alarm rules, on facts alone."""

from datetime import UTC, datetime, timedelta

import pytest

from crewlet.broker.health import SERVER_DOWN, STORAGE_FULL, Damage, Trouble
from crewlet.common.chores import Failure
from crewlet.features.monitoring.alarms import CODES
from crewlet.features.monitoring.alarms.facts import (
    Absent,
    Backlog,
    DeadLetters,
    FleetFacts,
    NodeFacts,
    Refusal,
)
from crewlet.features.monitoring.alarms.rules import dated, fleet_alarms, node_alarms
from crewlet.storage.event_store.rows import EventRow, Gap, RecordHealth
from crewlet.storage.statelog.status import CopyStatus
from crewlet.turns.outages.rules import Outage
from crewlet.turns.running import RunningTurn

NOW = datetime(2030, 1, 31, 9, tzinfo=UTC)


def ago(minutes):
    return NOW - timedelta(minutes=minutes)


def alarms_of(**facts):
    if facts.keys() <= {"silent", "missed", "absent", "unplaceable", "dead"}:
        return fleet_alarms(FleetFacts(now=NOW, **facts))
    return node_alarms(NodeFacts(node="n1", now=NOW, **facts))


def outage(hold, minutes=9, **more):
    return Outage(since=ago(minutes), reason="status 429", at=NOW, wait_s=5, hold=hold, **more)


def mail(seat="dev", **changed):
    known = {"waiting": 2, "in_flight": 0, "oldest": ago(9)}
    return {"backlogs": (Backlog(seat=seat, **{**known, **changed}),)}


def copy(**status):
    return {"copies": (CopyStatus(domain="tracker", **status),)}


def refusal(minutes):
    known = {"source": "github", "status": 401, "count": 3, "reason": "wrong signature"}
    return {"refusals": (Refusal(since=ago(9), last=ago(minutes), **known),)}


def dropped(count, minutes):
    return {"record": RecordHealth(dropped=count, gaps=(Gap(ago(9), ago(minutes), "too slow"),))}


DEAD = DeadLetters(count=2, since=ago(9), seats=("dev",), id="17", reason="no disk")


def failing(*, is_foreseen):
    one = Failure(chore="trim", error="no", is_foreseen=is_foreseen, rounds=3, since=ago(9))
    return {"failing_chores": (one,)}


RAISED = [
    ("chore_failing", ago(9), failing(is_foreseen=False)),
    ("chore_failing", NOW, failing(is_foreseen=True)),
    ("broker_away", NOW, {"connected": False} | failing(is_foreseen=True)),
    ("broker_away", NOW, {"connected": False}),
    ("broker_away", NOW, {"connected": False, "trouble": Trouble(SERVER_DOWN, "down", "wait")}),
    ("storage_full", NOW, {"trouble": Trouble(STORAGE_FULL, "full", "free space")}),
    ("storage_damaged", ago(9), {"damage": Damage(("a record is lost",), ago(9), "damage.log")}),
    ("node_silent", NOW, {"silent": ("n2",)}),
    ("node_gone", NOW, {"missed": ("n2",)}),
    ("node_gone", ago(9), {"missed": ("n2",), "absent": (Absent(server="n2", since=ago(9)),)}),
    ("node_silent", NOW, {"silent": ("n2",), "absent": (Absent(server="n2", since=ago(9)),)}),
    ("spare_lost", ago(9), {"absent": (Absent(server="", since=ago(9)),) * 2}),
    ("node_behind", NOW, {"behind": "3: no module x"}),
    ("row_unreadable", NOW, {"unreadable_rows": ("pauses/paused.dev",)}),
    ("seats_unplaceable", NOW, {"unplaceable": {"dev": "n1: no gpu"}}),
    ("handler_stuck", ago(9), {"turns": (RunningTurn("t", "dev", "c", ago(9), "timed out"),)}),
    ("run_stalled", ago(2), {"turns": (RunningTurn("t", "dev", "c", ago(9), stalls_at=ago(2)),)}),
    ("mail_stalled", ago(9), mail()),
    ("mail_stalled", ago(9), mail(state="detached", in_flight=1)),
    ("mail_stalled", ago(9), mail(seat="")),
    ("held_by_setup", ago(9), {"outages": {"dev": outage("setup")}}),
    ("held_by_provider", ago(9), {"outages": {"dev": outage("provider")}}),
    ("held_by_budget", ago(9), {"outages": {"dev": outage("budget")}}),
    ("dead_letters", ago(9), {"dead": DEAD}),
    (
        "answers_not_posted",
        ago(9),
        {"unposted": (EventRow(id="e", at=ago(9), type="t", category="c"),)},
    ),
    ("webhooks_refused", ago(9), refusal(1)),
    ("record_full", NOW, {"record": RecordHealth(state="full", detail="free space")}),
    ("record_broken", NOW, {"record": RecordHealth(state="broken", detail="delete it")}),
    ("record_unwritable", NOW, {"record": RecordHealth(state="unwritable", detail="chown")}),
    ("record_dropping", ago(9), dropped(5, 1)),
    ("history_partial", NOW, {"reads": 3, "partial_reads": 1}),
    ("log_wrong_stream", NOW, copy(refusal="wrong_stream")),
    ("log_wrong_stream", NOW, copy(truncated="n2 has applied record 9")),
    ("log_evicted", NOW, copy(refusal="evicted")),
    ("log_stalled", NOW, copy(refusal="stalled", detail="disk I/O error")),
    ("log_retained", NOW, copy(refusal="deferred_scope_unknown", retained=1)),
    ("log_not_backed_up", NOW, copy(unsaved=True)),
    ("log_nearly_full", NOW, copy(bytes=80, ceiling=100)),
]

QUIET = [
    {},
    {"reads": 3},
    {"reads": 60, "partial_reads": 3},
    {"turns": (RunningTurn("t", "dev", "c", ago(600)),)},
    mail(oldest=ago(4)),
    mail(oldest=None),
    mail(last_turn=ago(1)),
    mail(in_flight=1),
    *(mail(state=state) for state in ("paused", "held", "run", "working", "slot", "provider")),
    refusal(16),
    copy(refusal="behind", bytes=79, ceiling=100),
    dropped(5, 6),
    dropped(0, 1),
]


@pytest.mark.certifies(200)
@pytest.mark.parametrize(("code", "since", "facts"), RAISED)
def test_a_cause_raises_one_alarm_with_its_start_and_a_way_out(code, since, facts):
    (alarm,) = alarms_of(**facts)
    assert (alarm.code, alarm.since) == (code, since)
    assert alarm.text and alarm.fix


def test_every_code_has_a_case():
    of_features = {"forge_failing", "usage_unpublished", "search_degraded"}
    assert {code for code, _, _ in RAISED} == set(CODES) - of_features


@pytest.mark.certifies(200)
@pytest.mark.parametrize("facts", QUIET)
def test_normal_work_and_past_trouble_raise_nothing(facts):
    assert alarms_of(**facts) == []


def test_an_outage_of_many_seats_is_one_alarm_since_the_first():
    outages = {f"s{n}": outage("setup", n + 1, fix="set API_KEY") for n in range(3000)}
    (alarm,) = alarms_of(outages=outages)
    assert (alarm.count, alarm.seat, alarm.since) == (3000, "", ago(3000))
    assert "and 2,995 more" in alarm.text and len(alarm.text) < 200
    assert alarm.fix.startswith("set API_KEY; `crewlet seat release s2999 setup`")


def test_the_most_important_alarm_comes_first():
    found = alarms_of(reads=1, partial_reads=1, connected=False, **refusal(1), **mail())
    codes = ["broker_away", "mail_stalled", "webhooks_refused", "history_partial"]
    assert [alarm.code for alarm in found] == codes


def test_an_alarm_without_a_known_start_keeps_the_time_when_it_was_first_seen():
    before = node_alarms(NodeFacts(node="n1", now=ago(3), connected=False))
    found = dated(alarms_of(connected=False, behind="3", **mail()), before, NOW)
    assert [alarm.since for alarm in found] == [ago(3), NOW, ago(9)]


@pytest.mark.certifies(4202)
def test_an_alarm_of_several_dead_letters_offers_no_single_one():
    (several,) = alarms_of(dead=DEAD)
    assert "`crewlet dlq replay --all`" in several.fix
    assert [one.verb for one in several.remedies] == ["dlq.list"]
    (one,) = alarms_of(dead=DeadLetters(count=1, since=NOW, seats=("dev",), id="17", reason="no"))
    assert {"ids": ["17"]} in [remedy.args for remedy in one.remedies]
