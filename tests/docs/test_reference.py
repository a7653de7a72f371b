"""The generated reference matches the code."""

import pytest

from tests.docs import reference


@pytest.mark.parametrize(
    ("page", "entry"),
    [
        ("commands.md", "## work new"),
        ("routes.md", "`GET /iam/trail`"),
        ("python.md", "`turn.work.take("),
    ],
)
@pytest.mark.quick
def test_the_page_is_current(page, entry):
    text = reference.text_of(page)
    assert entry in text
    assert (reference.FOLDER / page).read_text(encoding="utf-8") == text, "run: make reference"


def test_the_python_page_has_no_names_of_other_packages():
    text = reference.text_of("python.md")
    assert [name for name in ("os", "Final", "Struct", "annotations") if f"`{name}`" in text] == []
