"""An election is no reason for a warning, and an outage is."""

import contextlib
import logging
from types import SimpleNamespace

import pytest

from actors.ports import Unavailable
from actors.retry import level_of
from actors.system import run_virtual
from crewlet.broker.jetstream.state_logs.requests import LogRequests, NotYet, append_refusal
from crewlet.broker.jetstream.wire import silences
from crewlet.broker.jetstream.wire.api import ApiError, as_port_errors
from crewlet.broker.jetstream.wire.silences import NoAnswer
from crewlet.broker.logs import NoQuorum
from crewlet.errors import StoreUnavailable

LEASE, CLAIM = "$KV.crewlet_leases.", "$KV.crewlet_claims."
CREATE = "$JS.API.CONSUMER.CREATE.KV_crewlet_leases."


class Requests:
    def __init__(self, monkeypatch, *, has_elections=True):
        self.now = 0.0
        monkeypatch.setattr(silences, "time", SimpleNamespace(monotonic=lambda: self.now))
        self.silences = silences.Silences(lambda: has_elections)

    def end(self, subject, error=None):
        with contextlib.suppress(Exception), self.silences.watching(subject):
            if error is not None:
                raise error

    def level_after(self, wait_s, subject):
        """The level at which the store's caller logs that this request had no answer."""
        self.now += wait_s
        error = StoreUnavailable("no answer")
        error.__cause__ = NoAnswer("no answer")
        self.end(subject, error.__cause__)
        return logging.getLevelName(level_of(error))


@pytest.mark.parametrize("start", [LEASE, CREATE, "$JS.API.STREAM.MSG.GET.CREWLET_AGENT."])
def test_silence_is_a_warning_once_it_has_outlasted_an_election(monkeypatch, start):
    requests = Requests(monkeypatch)
    assert requests.level_after(0, f"{start}a") == "INFO"
    assert requests.level_after(29, f"{start}b") == "INFO"
    for other in (f"{CLAIM}a", "$JS.API.STREAM.MSG.GET.CREWLET_EVENTS"):
        requests.end(other)
    assert requests.level_after(1, f"{start}c") == "WARNING"
    assert requests.level_after(3600, f"{start}d") == "WARNING"


@pytest.mark.parametrize("answer", [None, ApiError(10071, "wrong last sequence")])
def test_an_answer_ends_the_silence_so_the_next_election_is_brief_too(monkeypatch, answer):
    requests = Requests(monkeypatch)
    assert requests.level_after(0, f"{LEASE}a") == "INFO"
    requests.end(f"{LEASE}b", answer)
    assert requests.level_after(40, f"{LEASE}a") == "INFO"


def test_a_single_server_has_no_elections(monkeypatch):
    assert Requests(monkeypatch, has_elections=False).level_after(0, f"{LEASE}a") == "WARNING"


def test_another_topics_answer_does_not_end_the_silence_of_a_topic(monkeypatch):
    requests = Requests(monkeypatch)
    errors = [NoAnswer("no answer"), NoAnswer("no answer")]
    for error in errors:
        with pytest.raises(Unavailable), requests.silences.watching_topic("publish", "a.b.dev"):
            raise error
        with requests.silences.watching_topic("publish", "a.b.qa"):
            requests.now += 30
    assert [error.is_brief for error in errors] == [True, False]


def test_a_refusal_is_a_warning_at_once(monkeypatch):
    requests = Requests(monkeypatch)
    with pytest.raises(Unavailable) as failed:
        with requests.silences.watching_topic("publish", "a.b"), as_port_errors():
            raise ApiError(10027, "maximum number of streams reached")
    assert level_of(failed.value) == logging.WARNING


def log_level(requests, verb, error):
    """The level at which this end of a request to a state log is logged."""

    async def attempt(left_s):
        if error is not None:
            raise error

    log = LogRequests(SimpleNamespace(connected=True, silences=requests.silences))
    try:
        run_virtual(lambda: log.run(verb, "LOG", attempt, 0.001, append_refusal))
    except NoQuorum as failed:
        return logging.getLevelName(level_of(failed))
    return None


def test_a_logs_unknown_refusal_is_a_warning_at_once(monkeypatch):
    assert log_level(Requests(monkeypatch), "append", ApiError(19999, "new")) == "WARNING"


def test_a_leader_that_steps_down_during_an_append_is_an_election(monkeypatch):
    assert log_level(Requests(monkeypatch), "append", ApiError(0, "raft: not leader")) == "INFO"


def test_a_log_that_answers_reads_can_stay_silent_for_appends(monkeypatch):
    requests = Requests(monkeypatch)
    assert log_level(requests, "append", NotYet()) == "INFO"
    requests.now += 30
    assert log_level(requests, "read", None) is None
    assert log_level(requests, "append", NotYet()) == "WARNING"


def test_a_silence_beyond_the_limit_is_a_warning_and_is_not_kept(monkeypatch):
    monkeypatch.setattr(silences, "MAX_SILENCES", 1)
    requests = Requests(monkeypatch)
    assert [requests.level_after(0, one) for one in (LEASE, CLAIM)] == ["INFO", "WARNING"]
    requests.end(LEASE)
    assert requests.level_after(40, CLAIM) == "INFO"
