"""Texts that the node looks for where it can store no field beside them.

They stand in users' commits, in the output of users' programs, and in the public field `work`.
"""

import pytest

from crewlet.agents.workspaces.checkout import UNFINISHED
from crewlet.common.wording import ASK_RECEIPT
from crewlet.turns.contract.branch import NO_CHANGE


@pytest.mark.parametrize(
    ("text", "stored"),
    [
        (UNFINISHED, "Keep unfinished work"),
        (ASK_RECEIPT, "asked {handle} on channel {channel}; the answer will wake this seat"),
        (NO_CHANGE, "no change"),
    ],
)
def test_a_text_is_as_earlier_releases_have_stored_it(text, stored):
    assert text == stored
