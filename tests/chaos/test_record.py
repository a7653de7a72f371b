"""The check of the record finds each kind of violation."""

from datetime import UTC, datetime

from tests.chaos.record import Published, judge_record

AT = datetime(2026, 1, 1, tzinfo=UTC)
PUBLISHED = {id: Published(id, "org_started", "n1", AT) for id in "abc"}


def test_a_whole_record_passes():
    assert not judge_record(PUBLISHED, ["a", "b", "c"], 3, set()).wrong


def test_a_missing_event_passes_only_if_it_is_named():
    verdicts = judge_record(PUBLISHED, ["a"], 1, {"b"})
    assert verdicts.named == 1 and len(verdicts.missing) == 1 and " c " in verdicts.wrong[0]


def test_an_event_that_is_listed_or_counted_twice_fails():
    assert judge_record(PUBLISHED, ["a", "b", "c", "a"], 4, set()).wrong
    assert judge_record(PUBLISHED, ["a", "b", "c"], 4, set()).wrong


def test_an_id_that_the_stream_has_at_two_times_is_listed_twice_and_no_more():
    published = {"a": Published("a", "turn_trigger_skipped", "n1", AT, {AT.replace(minute=3)})}
    assert not judge_record(published, ["a", "a"], 2, set()).wrong
    assert judge_record(published, ["a", "a", "a"], 3, set()).wrong
