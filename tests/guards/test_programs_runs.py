"""What a program's session carries to the next run, and which ends of a run cost an attempt."""

import os
from types import SimpleNamespace

import msgspec
import pytest
from msgspec.structs import replace

from crewlet.agents.models.reply import Usage
from crewlet.agents.programs import runner
from crewlet.agents.programs.claude import CLAUDE
from crewlet.agents.programs.failures import outcome_for_end, outcome_for_error
from crewlet.agents.programs.preset import Report
from crewlet.agents.programs.run_folder import KILLED, RESTART
from crewlet.agents.programs.sessions import ProgramSession, resumable
from crewlet.common import network
from crewlet.turn import Misconfigured, Nak, Unavailable
from crewlet.turns.contract.outcomes import Interrupted, TimedOut

ACP = replace(CLAUDE, api="", transcript=None)
SESSION = ProgramSession(id="ours", usage=Usage(100, 10), cost_usd=2.0)


def note_of(session):
    return msgspec.json.encode(session).decode()


@pytest.mark.parametrize(
    ("usage", "usd", "share"),
    [
        (Usage(350, 30), 7.0, (Usage(250, 20), 5.0)),
        (Usage(100, 10), 2.0, (Usage(), 0.0)),
        (Usage(99, 20), 1.5, (Usage(99, 20), 1.5)),
        (Usage(), None, (Usage(), None)),
    ],
)
def test_a_run_pays_what_the_totals_have_gained_or_all_after_a_restart(usage, usd, share):
    own = SESSION.own_share(Report(usage=usage, cost_usd=usd), CLAUDE)
    assert (own.usage, own.cost_usd) == share


@pytest.mark.parametrize(
    ("report", "own_usd", "totals"),
    [
        (Report(usage=Usage(350, 30), cost_usd=7.0), 0.5, (Usage(350, 30), 7.0)),
        (Report(), 0.5, (Usage(107, 13), 2.5)),
        (Report(), None, (Usage(107, 13), 2.0)),
    ],
)
def test_a_run_without_totals_is_not_paid_again_by_the_next(report, own_usd, totals):
    after = SESSION.after(report, Report(usage=Usage(7, 3), cost_usd=own_usd))
    assert (after.usage, after.cost_usd) == totals


@pytest.mark.parametrize(
    ("log", "read", "then"),
    [
        ("this", (4, 2), (4, 2)),
        ("", (4, 2), (4, 2)),
        ("other", (4, 2), (0, 0)),
        ("other", None, None),
    ],
)
def test_a_session_of_another_conversation_skips_no_message(log, read, then):
    taken = replace(SESSION, log=log, read=read).taken_over_by(SimpleNamespace(id="this"))
    assert taken == replace(SESSION, log="this", read=then)


def test_a_session_is_resumed_until_its_transcript_is_outdated(tmp_path):
    transcript = tmp_path / ".claude/projects/p/ours.jsonl"
    transcript.parent.mkdir(parents=True)
    transcript.touch()
    assert resumable(note_of(SESSION), CLAUDE, tmp_path) == SESSION
    assert resumable(note_of(replace(SESSION, id="lost")), CLAUDE, tmp_path) is None
    assert resumable("", CLAUDE, tmp_path) is None
    os.utime(transcript, (0, 0))
    assert resumable(note_of(SESSION), CLAUDE, tmp_path) is None and not transcript.exists()


def test_an_acp_session_is_resumed_once_its_agent_has_named_it(tmp_path):
    named = SESSION.after(Report(session_id="theirs"), Report(), ACP)
    found = [resumable(note, ACP, tmp_path) for note in ("", note_of(SESSION), note_of(named))]
    assert found == [None, None, replace(SESSION, agent_id="theirs")]


@pytest.mark.parametrize(
    ("preset", "error", "fix", "secrets"),
    [
        (CLAUDE, "Not logged in", "secret set ANTHROPIC_API_KEY", ("ANTHROPIC_API_KEY",)),
        (ACP, "Authentication required", "set `api`", ()),
        (CLAUDE, "Quota exceeded. Check your plan", "add credit", ()),
        (CLAUDE, "self-signed certificate", network.FIX_TRUST, ()),
        (CLAUDE, "the proxy in https_proxy refused; give its password", "give its password", ()),
    ],
)
def test_a_wrong_setup_holds_the_seat_and_names_the_remedy(preset, error, fix, secrets):
    outcome = outcome_for_error("it", preset, Report(error=error))
    assert type(outcome) is Misconfigured and fix in outcome.fix and outcome.secrets == secrets


def test_a_run_that_a_budget_stops_keeps_its_message():
    report = Report(error="stopped at 1 USD", at_limit=True, limited_by_budget=True)
    assert type(outcome_for_error("it", CLAUDE, report)) is Unavailable


@pytest.mark.parametrize(
    ("cause", "attended", "kind", "words"),
    [
        (runner.DEADLINE, False, TimedOut, "after 60 s"),
        (runner.DISK, True, Unavailable, "is full"),
        (runner.OUTPUT, True, Nak, "printed more than"),
        (KILLED, True, Nak, "was killed"),
        ("unheard of", True, Nak, "was killed"),
        (RESTART, False, Interrupted, "has restarted"),
    ],
)
def test_the_end_of_a_run_decides_whether_it_costs_an_attempt(cause, attended, kind, words):
    outcome = outcome_for_end(cause, "it", 60, monitored=attended)
    assert type(outcome) is kind and words in outcome.reason
    assert kind is not Interrupted or not outcome.keeps_run
