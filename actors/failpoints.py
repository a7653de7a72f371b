"""Failpoints, at which a test build kills or stops itself: `CREWLET_FAILPOINT=NAME:NTH=HOW`.

The NTH time that NAME is reached, the process sends itself SIGKILL (`kill`) or SIGSTOP (`stop`).
Separate several with commas. If none is armed, a failpoint costs one comparison. State machines
have no failpoints, because they do no I/O.
"""

import os
import signal
from typing import Final

VARIABLE: Final = "CREWLET_FAILPOINT"
ALLOWED: Final = "CREWLET_TEST_BUILD"
"""Without this variable `crewlet up` refuses to start with a failpoint."""

NAMES: Final = (
    "before_lease_cas",
    "after_lease_cas",
    "before_attach",
    "after_fetch",
    "before_turn",
    "after_effect",
    "before_complete",
    "after_complete_before_ack",
    "after_dlq_before_term",
    "mid_defer",
    "before_release",
    "after_release",
    "mid_batch_linger",
    "after_channel_opened",
    "after_request_published",
    "after_answer_kept",
    "after_answer_published",
    "after_channel_closed",
    "after_run_opened",
    "before_write_begun",
    "after_write_begun",
    "after_write_called",
    "transcript_before_segment",
    "transcript_after_segment",
    "after_write_recorded",
    "after_fire_claimed",
    "after_fire_published",
    "mid_config_apply",
    "after_config_activated",
    "mid_config_take",
    "after_artifact_bytes",
    "after_artifact_staged",
    "before_merge_pushed",
    "after_merge_pushed",
    "migration_before_retention",
    "migration_after_retention",
    "migration_after_marker",
    "migration_after_copy",
    "migration_after_settled",
    "migration_after_attempts",
    "migration_after_durable",
    "migration_before_format",
    "upgrade_before_format",
    "upgrade_after_stream",
    "upgrade_after_format",
    "upgrade_after_step",
    "upgrade_after_step_stored",
    "memory_after_episode",
    "memory_after_request",
    "before_batch_commit",
    "after_batch",
    "before_pack",
    "after_pack",
    "after_pack_rest",
    "after_attempts_shared",
    "after_attempts_moved",
)

_HOW: Final = {"kill": signal.SIGKILL, "stop": signal.SIGSTOP}

_armed: dict[str, tuple[int, signal.Signals]] = {}
"""By name: how many more hits it takes to fire (0 once it has fired), and the signal to send."""


def reached(name: str) -> None:
    """Mark that the process has reached this failpoint."""
    if _armed:
        _hit(name)


def arm(text: str) -> None:
    """Arm the failpoints in `text`. Raises ValueError for a bad name, count or action."""
    _armed.clear()
    for one in filter(None, text.split(",")):
        where, _, how = one.partition("=")
        name, _, nth = where.partition(":")
        if name not in NAMES or how not in _HOW or not nth.isdecimal() or int(nth) < 1:
            raise ValueError(
                f"{one!r} is not a failpoint: write NAME:NTH=kill or NAME:NTH=stop, "
                f"NAME one of {', '.join(NAMES)}"
            )
        _armed[name] = (int(nth), _HOW[how])


def _hit(name: str) -> None:
    left, how = _armed.get(name, (0, signal.SIGKILL))
    if left == 1:
        os.kill(os.getpid(), how)
    if left:
        _armed[name] = (left - 1, how)
