"""The end of a command's output, as an error shows it."""

import pytest

from crewlet.features.coding.tools.shell import last_words


@pytest.mark.parametrize(
    ("output", "shown"),
    [
        ("no such\nfile\n", "no such file"),
        ("error: no such file", "... no such file"),
        ("installation failed", "... failed"),
        ("/a/very/long/path", "... ry/long/path"),
        ("\n", "no output"),
    ],
)
def test_it_begins_with_a_whole_word(output, shown):
    assert last_words(output, 12) == shown
