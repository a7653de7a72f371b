"""Columns line up for any script."""

import pytest

from crewlet.cli.common.terminal import width


@pytest.mark.parametrize(("text", "columns"), [("abc", 3), ("日本", 4), ("สวัสดี", 4), ("👩‍💻", 2)])
def test_a_text_is_as_wide_as_a_terminal_shows_it(text, columns):
    assert width(text) == columns
