"""The list of guards follows the manual and the source."""

import re

from tests.guards.measure import GUARDS, PROMISES, ROOT


def test_each_promise_of_the_manual_has_guards_that_exist():
    chapter = (ROOT / "docs/manual/12-promises.md").read_text()
    assert list(PROMISES) == re.findall(r"^\*\*(.+?)\.\*\*", chapter, re.MULTILINE)
    assert all(PROMISES.values()) and len(set(GUARDS)) == len(GUARDS)
    assert [file for file in GUARDS if not (ROOT / file).exists()] == []
