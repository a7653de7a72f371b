"""Limits on what a tool server may send, and the errors of a server."""

from collections.abc import Sequence
from typing import Final

MAX_MESSAGE_BYTES: Final = 2 * 1024 * 1024
"""Larger messages are never parsed: parsing holds the interpreter, which also renews leases."""

MAX_RESULT_CHARS: Final = 200_000
MAX_DESCRIPTION_CHARS: Final = 2000
MAX_INSTRUCTION_CHARS: Final = 8000
MAX_LISTED_TOOLS: Final = 2000
MAX_LIST_BYTES: Final = 4 * 1024 * 1024

TOO_LARGE: Final = f"sent a message of more than {MAX_MESSAGE_BYTES >> 20} MiB, which was dropped"

ANSWER_LOST: Final = -31001
NOT_ACCEPTED: Final = -31002
"""JSON-RPC codes of the errors that a transport puts in place of a server's answer."""


class StartFailed(Exception):
    """A server did not start or did not list its tools. The text continues "the server ...".

    `outage` means that the set-up is not at fault. `stderr` has the server's last lines.
    """

    def __init__(
        self, reason: str, *, outage: bool = False, fix: str = "", stderr: Sequence[str] = ()
    ) -> None:
        super().__init__(reason)
        self.outage = outage
        self.fix = fix
        self.stderr = stderr


class CallLost(Exception):
    """A call has no usable answer, and may have taken effect.

    The text continues "the server ...". `broken` means that the connection must not be used again.
    """

    def __init__(self, reason: str, *, broken: bool) -> None:
        super().__init__(reason)
        self.broken = broken


class SessionExpired(Exception):
    """A server has forgotten the session, or a call's state. It did not run the request."""


class Overdue(TimeoutError):
    """A time limit has passed. The text continues "the server ..." and names the limit's key."""


def cut(text: str, most: int) -> str:
    """Return the text within a limit, with a note if a part was dropped."""
    more = len(text) - most
    return text if more <= 0 else f"{text[:most]}\n[{more} more characters were dropped]"
