"""A person's waiver of CI covers the jobs that they were told of, and no other trouble."""

import pytest

from crewlet.features.landing.checks.machine.ci_problems import (
    problems_of,
    waiver_covers,
    waiver_of,
)
from crewlet.features.landing.checks.machine.pull import Job


def troubles(text):
    pairs = (one.split(":") for one in text.split())
    return list(problems_of([Job(name=name, state=state) for name, state in pairs], "main"))


@pytest.mark.parametrize(
    ("waived", "now", "is_covered"),
    [
        ("a:red", "a:red b:green", True),
        ("a:red b:red", "a:red", True),
        ("a:red", "a:red b:red", False),
        ("a:red", "a:red b:cancelled", False),
        ("a:red", "a:red b:optional", False),
        ("a:running", "a:running", True),
        ("a:running", "a:red", False),
        ("a:running", "a:running b:red", False),
        ("a:running b:red", "a:running b:red", True),
        ("a:cancelled", "a:cancelled", True),
        ("a:cancelled", "b:cancelled", False),
        ("a:optional", "a:red", False),
        ("", "a:running", False),
    ],
)
def test_a_waiver_covers_only_what_it_names(waived, now, is_covered):
    assert waiver_covers(waiver_of(troubles(waived)), troubles(now)) is is_covered


@pytest.mark.parametrize(("count", "is_covered"), [(50, False), (51, True)])
def test_a_waiver_of_too_many_jobs_covers_their_kind_alone(count, is_covered):
    waiver = waiver_of(troubles(" ".join(f"{n}:cancelled" for n in range(count))))
    assert waiver_covers(waiver, troubles("other:cancelled")) is is_covered
    assert not waiver_covers(waiver, troubles("other:red"))
