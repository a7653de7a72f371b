"""Which of a chat's stored acts hold the work of a delayed task."""

from datetime import UTC, datetime, timedelta

import pytest
from msgspec.structs import replace

from crewlet.features.landing.checks.machine.consent import Lineage, Touch, Words, consent_of
from crewlet.features.landing.checks.marks.store import MAX_OF_WRITER, Mark, Marks

pytestmark = pytest.mark.certifies(3000, 3001, 3002)


def day(number):
    return datetime(2027, 1, 1, tzinfo=UTC) + timedelta(days=number)


def due(row, sent, at):
    """Return the row after a delayed task of Ada's has arrived."""
    task = Mark(effect="words", by="ada", at=day(at), sent_at=day(sent))
    return row.adding(task).before_delayed(day(sent), day(at))


@pytest.mark.parametrize("sent_at", [None, day(0.5)])
def test_a_stop_holds_each_task_that_was_delayed_before_it(sent_at):
    row = Marks(began=day(0)).adding(Mark(effect="words", by="ada", at=day(1), sent_at=sent_at))
    for number in range(2, 3 * MAX_OF_WRITER):
        row = due(row, number / 1000, number)
        assert [one.at for one in row.marks if one.follows(day(number))] == [day(1)]
    assert len(row.marks) == MAX_OF_WRITER + 1


def test_delayed_tasks_do_not_push_out_a_stop_that_another_message_has_followed():
    stop, more = (Mark(effect="words", by="ada", at=day(at)) for at in (1, 1.5))
    row = Marks(began=day(0)).adding(stop, more)
    for number in range(2, 3 * MAX_OF_WRITER):
        row = due(row, number / 1000, number)
        assert [one.at for one in row.marks if one.follows(day(number))] == [stop.at, more.at]


def test_only_a_task_that_is_older_than_the_row_may_have_missed_words():
    row = due(Marks(began=day(1)), sent=0, at=2)
    assert row.lacks_marks_after(day(2))
    assert not due(row, sent=1, at=3).lacks_marks_after(day(3))


@pytest.mark.certifies(3003)
@pytest.mark.parametrize("effect", ["words", "no"])
@pytest.mark.parametrize("written", [2, 30, 31, 100])
def test_each_message_of_a_chat_is_quoted_or_said_to_be_left_out(effect, written):
    row = Marks()
    for number in range(written):
        row = row.adding(Mark(effect=effect, by="ada", at=day(number), event_id=str(number)))
    touches = tuple(
        Touch(effect=effect, place="chat", words=Words(by="ada", at=one.at, where="in the chat"))
        for one in row.marks
    )
    consent = consent_of(Lineage(touches=touches))
    assert [one.at for one in consent.words] == [day(number) for number in range(written)][-30:]
    assert consent.left_out == (("ada in the chat",) if written > 30 else ())


def test_a_refusal_by_command_that_is_stored_twice_counts_once():
    twice = [Mark(effect="no", by="ada", at=day(at), operation="workspace.refuse") for at in (1, 2)]
    assert Marks().adding(*twice).marks == (twice[1],)


def test_a_message_is_known_by_its_id_whatever_it_was_taken_for():
    def mark(effect, event_id):
        return Mark(effect=effect, by="ada", at=day(1), event_id=event_id)

    assert mark("words", "a").is_among([mark("no", "a")])
    assert mark("words", "").is_among([mark("words", "a")])
    assert not mark("words", "a").is_among([mark("words", "b"), mark("yes", "a")])


@pytest.mark.parametrize(
    ("shown_text", "text", "event_id", "is_same"),
    [
        ("Use tabs", "", "a", True),
        ("", "Use tabs", "a", True),
        ("Use tabs", "Use tabs", "b", True),  # handed back by a run
        ("Use tabs", "Do not merge", "b", False),
        ("Use tabs", "", "b", False),
        ("", "Do not merge", "b", False),
    ],
)
def test_a_message_passes_for_no_other_of_the_same_instant(shown_text, text, event_id, is_same):
    shown = Words(by="ada", at=day(1), where="in the chat", event_id="a", text=shown_text)
    found = replace(shown, event_id=event_id, text=text).among([shown])
    assert (found is shown) is is_same
