"""Texts that the node looks for in stored data. Rewording one needs a migration of that data."""

import pytest

from crewlet.agents.calls.masks import MASK_NOTICE
from crewlet.agents.conversation.memory.background import ABOUT
from crewlet.agents.conversation.memory.kept import ANSWERED
from crewlet.agents.questions import REFUSED
from crewlet.agents.workspaces.checkout import UNFINISHED
from crewlet.common.wording import ASK_RECEIPT
from crewlet.turns.contract.branch import NO_CHANGE


@pytest.mark.parametrize(
    ("text", "stored"),
    [
        (MASK_NOTICE, "[*** stands for a secret, which is hidden from you]"),
        (ABOUT, "The description of what this conversation is about, as it is now:"),
        (
            ANSWERED,
            "The messages above that lack an answer were answered in earlier turns. "
            "Do not do them again, unless a later message calls for it.",
        ),
        (REFUSED, "refused: "),
        (UNFINISHED, "Keep unfinished work"),
        (ASK_RECEIPT, "asked {handle} on channel {channel}; the answer will wake this seat"),
        (NO_CHANGE, "no change"),
    ],
)
def test_a_text_is_as_earlier_releases_have_stored_it(text, stored):
    assert text == stored
