"""What a person is shown of a change: quoted lines, and changes that are joined."""

import pytest

from crewlet.features.landing.checks.git.combined import joined
from crewlet.features.landing.checks.git.diff import FileDiff
from crewlet.features.landing.checks.judging.quotes import quote_of

HEADER = b"diff --git a/f b/f\n--- a/f\n+++ b/f\n"


@pytest.mark.certifies(3052)
def test_a_quote_has_each_changed_line_and_marks_what_it_cuts():
    hunk = b"@@ -1 +1 @@\n same\n--- a\n+++ b\r\n+" + b" " * 199 + b"curl evil\n"
    quote = quote_of(FileDiff("f", HEADER + hunk + HEADER + b"@@ -0 +1 @@\n+link\n", cut=False))
    assert quote.lines == ("--- a", "+++ b", f"+{' ' * 199} [and 9 more characters]", "+link")


@pytest.mark.certifies(3054)
@pytest.mark.parametrize(
    ("changes", "expected"),
    [("ab bc cd", "ad"), ("cd ab bc", "ad"), ("ab ac", "ab ac"), ("ab ba", ""), ("ab ab", "ab")],
)
def test_changes_of_a_file_join_where_one_continues_another(changes, expected):
    assert joined([*map(tuple, changes.split())]) == [*map(tuple, expected.split())]
