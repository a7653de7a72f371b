"""The sentence on an objection says what the person has done."""

from datetime import UTC, datetime

import pytest

from crewlet.features.landing.checks.machine.acts import Act
from crewlet.features.landing.checks.machine.sentences import who_objects


@pytest.mark.parametrize(
    ("fields", "said"),
    [
        (["state"], "ada has moved the item"),
        (["title"], "ada has edited the item"),
        (["state", "body"], "ada has edited the item"),
        (["comment", "state"], "ada has written about this work"),
        ([""], "ada has written about this work"),
    ],
)
def test_only_a_text_counts_as_written(fields, said):
    at = datetime(2027, 1, 9, tzinfo=UTC)
    acts = [Act(effect="words", by="ada", at=at, field=one, where="on ENG-1") for one in fields]
    assert said in who_objects(acts)
