"""The keys for who approves, how people are asked, and the limit of the loop guard."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from msgspec import Struct, field

from crewlet.company.key import Key

DAY_S: Final = 24 * 3600
EXPIRE_S: Final = 3 * DAY_S
REMIND_S: Final = 4 * 3600
LOOP_TURNS: Final = 8


def approvers_key(default: str) -> Key:
    return Key(
        shape="lines",
        default=default,
        example="[boss]",
        about="Handles or names of the humans who may approve calls and answer questions.",
    )


APPROVAL_KEYS: Final = {
    "approvers": approvers_key("a seat's human managers, else all humans"),
    "approvals": Key(
        shape="table", of="approvals", about="Reminders and expiry of questions to people."
    ),
    "notify": Key(
        shape="table", of="notify", about="A further way to tell people that a question waits."
    ),
    "loop_guard": Key(
        shape="integer",
        default=str(LOOP_TURNS),
        minimum=0,
        maximum=1000,
        example="20",
        about="Wakes by agents in one conversation before a person is asked. 0 turns it off.",
    ),
}

APPROVAL_SECTIONS: Final = {
    "approvals": {
        "expire_s": Key(
            shape="number",
            default=str(EXPIRE_S),
            minimum=1,
            maximum=30 * DAY_S,
            example="86400",
            about="Seconds after which an unanswered question counts as refused.",
        ),
        "remind_s": Key(
            shape="number",
            default=str(REMIND_S),
            minimum=0,
            maximum=30 * DAY_S,
            example="3600",
            about="Seconds until the first reminder; the wait doubles each time. 0 means none.",
        ),
    },
    "notify": {
        "command": Key(
            shape="command",
            required=True,
            example="[python, notify.py]",
            about="A program that gets each question and reminder as JSON on standard input.",
        ),
    },
}


class ApprovalSettings(Struct, frozen=True, kw_only=True):
    """`approvers` has the seats for which the file names approvers, by handle."""

    approvers: Mapping[str, tuple[str, ...]] = field(default_factory=dict)
    expire_s: float = EXPIRE_S
    remind_s: float = REMIND_S
    notify: tuple[str, ...] = ()
    loop_guard: int = LOOP_TURNS
