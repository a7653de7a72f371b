"""Which starts undo a change. tests/real/test_server.py has what a person is then told."""

from types import SimpleNamespace

import pytest

from crewlet.node.revisions.undoing import undoes

FILE = "day: 5\n- name: Ada\n  kind: human\n"
LOWERED = FILE.replace("5", "1")
KIM = "- name: Kim\n  kind: human\n"
BOB = KIM.replace("Kim", "Bob")

CASES = {
    "the old file": ([LOWERED], FILE, False, True),
    "only an edit": ([], LOWERED, True, False),
    "other line ends": ([LOWERED], LOWERED.replace("\n", "\r\n"), True, False),
    "an edit of a written file": ([FILE + KIM], FILE + BOB, False, False),
    "an edit without the invitation": ([FILE + KIM], FILE + BOB, True, True),
    "an edit with the invitation": ([FILE + KIM], FILE + KIM + BOB, True, False),
    "one of two changes": ([LOWERED, LOWERED + KIM], FILE + KIM, True, True),
    "a third value": ([LOWERED], FILE.replace("5", "2"), True, False),
    "a change that was taken back": ([LOWERED, FILE], FILE + BOB, True, False),
    "a removed person": (["day: 5\n"], LOWERED, True, True),
}


@pytest.mark.certifies(2046)
@pytest.mark.parametrize(("applied", "file", "is_read_only", "right"), CASES.values(), ids=CASES)
def test_a_start_undoes_what_its_file_lacks(applied, file, is_read_only, right):
    history = [("ada", "day: 9"), ("node", FILE), *(("ada", text) for text in applied)]
    kept = [SimpleNamespace(by=by, source_text=text) for by, text in history]
    assert undoes(file, kept, "node", is_read_only=is_read_only) == right
