"""How a review shows what people have done."""

from datetime import UTC, datetime, timedelta

import pytest
from msgspec import to_builtins

from crewlet.cli.decisions.text import words_lines
from crewlet.features.landing.checks.machine.acts import Act
from crewlet.features.landing.checks.people.views import objection_views

AT = datetime(2027, 1, 4, 9, tzinfo=UTC)
NO = Act(
    effect="no", by="ada", at=AT, where="on ENG-1", text="(said no)", operation="workspace.refuse"
)


def printed(*acts):
    """The lines of `crewlet review`, without their times."""
    return [line.rsplit(", ", 1)[0] for line in words_lines(to_builtins(objection_views(acts)))]


def comment(by, after_s):
    at = AT + timedelta(seconds=after_s)
    return Act(effect="words", by=by, at=at, where="on ENG-1", text="It is 90", field="comment")


@pytest.mark.certifies(4301)
def test_a_send_back_is_one_entry_with_its_reason():
    assert printed(NO, comment("ada", 1)) == ["ada sent the work back, on ENG-1", "| It is 90"]


@pytest.mark.parametrize(("by", "after_s"), [("eve", 1), ("ada", 60)])
def test_other_words_are_no_reason_of_a_refusal(by, after_s):
    lines = ["ada refused the work, on ENG-1", f"{by} on ENG-1", "| It is 90"]
    assert printed(NO, comment(by, after_s)) == lines
