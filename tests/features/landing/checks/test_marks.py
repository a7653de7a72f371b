"""Which of a chat's stored acts hold the work of a delayed task."""

from datetime import UTC, datetime, timedelta

import pytest
from msgspec.structs import replace

from crewlet.features.landing.checks.machine.acts import Act
from crewlet.features.landing.checks.storage.acts import MAX_ACTS_PER_AUTHOR, ActLog, follows

pytestmark = pytest.mark.certifies(3000, 3001, 3002)


def day(number):
    return datetime(2027, 1, 1, tzinfo=UTC) + timedelta(days=number)


def due(row, sent, at):
    """Return the row after a delayed task of Ada's has arrived."""
    task = Act(effect="words", by="ada", at=day(at), sent_at=day(sent))
    return row.adding(task).before_delayed(day(sent), day(at))


@pytest.mark.parametrize("sent_at", [None, day(0.5)])
def test_a_stop_holds_each_task_that_was_delayed_before_it(sent_at):
    row = ActLog(began=day(0)).adding(Act(effect="words", by="ada", at=day(1), sent_at=sent_at))
    for number in range(2, 3 * MAX_ACTS_PER_AUTHOR):
        row = due(row, number / 1000, number)
        assert [one.at for one in row.acts if follows(one, day(number))] == [day(1)]
    assert len(row.acts) == MAX_ACTS_PER_AUTHOR + 1


def test_delayed_tasks_do_not_push_out_a_stop_that_another_message_has_followed():
    stop, more = (Act(effect="words", by="ada", at=day(at)) for at in (1, 1.5))
    row = ActLog(began=day(0)).adding(stop, more)
    for number in range(2, 3 * MAX_ACTS_PER_AUTHOR):
        row = due(row, number / 1000, number)
        assert [one.at for one in row.acts if follows(one, day(number))] == [stop.at, more.at]


def test_only_a_task_that_is_older_than_the_row_may_have_missed_words():
    row = due(ActLog(began=day(1)), sent=0, at=2)
    assert row.lacks_acts_after(day(2))
    assert not due(row, sent=1, at=3).lacks_acts_after(day(3))


@pytest.mark.certifies(3003)
@pytest.mark.parametrize("effect", ["words", "no"])
@pytest.mark.parametrize("written", [2, 40, MAX_ACTS_PER_AUTHOR, MAX_ACTS_PER_AUTHOR + 1, 150])
def test_each_message_of_a_chat_is_kept_or_said_to_be_lost(effect, written):
    row = ActLog()
    for number in range(written):
        row = row.adding(Act(effect=effect, by="ada", at=day(number), event_id=str(number)))
    kept = MAX_ACTS_PER_AUTHOR + 1  # the first stands for those that are lost
    assert [one.at for one in row.as_acts()] == [day(number) for number in range(written)][-kept:]
    assert ("has not kept" in row.as_acts()[0].text) == (written > MAX_ACTS_PER_AUTHOR)


def test_a_refusal_by_command_that_is_stored_twice_counts_once():
    twice = [Act(effect="no", by="ada", at=day(at), operation="workspace.refuse") for at in (1, 2)]
    assert ActLog().adding(*twice).as_acts() == (twice[1],)


def test_a_message_passes_for_no_other_of_the_same_instant():
    shown = Act(effect="words", by="ada", at=day(1), event_id="a", text="Use tabs")
    assert replace(shown, text="", where="in the chat", overtaken_due_at=day(2)).id == shown.id
    assert replace(shown, event_id="b").id != shown.id
