"""Why a node refuses a read or a write of a state log, and what the caller can do about it.

REST, OpenAPI, the tools, the command line and the tables in docs/reference/errors.md are all made
from `READ_REFUSALS` and `WRITE_REFUSALS`.
"""

import math
from collections.abc import Mapping
from typing import Any, ClassVar, Final, Literal

from msgspec import Struct

from crewlet.errors import CrewletError

ELECTION_S: Final = 4
"""The broker's shortest election timeout."""

HEARTBEAT_S: Final = 15
"""How often a node reads the trim floor and reports its position."""

Wait = Literal["drain", "election", "heartbeat"]
"""What a refused caller waits for: that this node applies its backlog of records (`drain`, which is
not the drain of a node's seats), that the broker elects a leader, or the node's next heartbeat."""


class Refusal(Struct, frozen=True):
    """One row of a table. `wait` names the source of the retry delay; None if waiting is futile."""

    code: str
    wait: Wait | None
    cause: str
    hint: str
    http: int = 503

    @property
    def retry(self) -> bool:
        """Whether the refusal can clear on this node without an operator."""
        return self.wait is not None


def _table(*rows: Refusal) -> Mapping[str, Refusal]:
    return {row.code: row for row in rows}


_BELOW_FLOOR: Final = Refusal(
    "below_floor",
    "heartbeat",
    "Records that this node never applied have been trimmed from the log.",
    "Wait while the node adopts another node's copy, or use another node. Without one, stop the "
    "node and run `crewlet restore BACKUP --replace`, or give the data up with "
    "`crewlet retention re-anchor LOG`.",
)
_FLOOR_UNKNOWN: Final = Refusal(
    "floor_unknown",
    "heartbeat",
    "This node could not read the log's trim floor.",
    "Try again. If it persists, check the broker with `crewlet status`.",
)
_EVICTED: Final = Refusal(
    "evicted",
    None,
    "This node has been evicted from the log.",
    "Use another node, or run `crewlet retention readmit NODE`.",
)
_DEFERRED: Final = Refusal(
    "deferred",
    None,
    "This node holds a record about this object that it cannot apply.",
    "Use another node, or upgrade this one.",
)
_LOG_FULL: Final = Refusal(
    "log_full",
    None,
    "The log has reached its capacity.",
    "Run `crewlet retention set-capacity`, or see what blocks the trim in "
    "`crewlet retention status`.",
)
_BROKER_REFUSED: Final = Refusal(
    "broker_refused",
    None,
    "The broker refused to append to the log.",
    "Correct what the broker's message names.",
)
_WRONG_STREAM: Final = Refusal(
    "wrong_stream",
    None,
    "The broker's log is not the one that this node's copy was built from.",
    "Use another node. `crewlet retention status` shows the difference.",
)

READ_REFUSALS: Final = _table(
    Refusal(
        "behind",
        "drain",
        "This node has not yet applied the position that the read needs.",
        "Try again; the node catches up by itself.",
    ),
    Refusal(
        "too_stale",
        None,
        "This node's lag exceeds the bound of the read.",
        "Use another node, or raise `max_lag_seconds` or `max_lag_seq`.",
    ),
    Refusal(
        "stalled",
        "drain",
        "This node has stopped applying the log.",
        "Try again, or use another node. `crewlet retention status` shows the error.",
    ),
    Refusal(
        "no_quorum",
        "election",
        "The broker answers, but a majority of its servers did not confirm the barrier.",
        "Try again. If it persists, a server is down or cut off.",
    ),
    Refusal(
        "broker_unreachable",
        "election",
        "The broker does not answer.",
        "Try again. If it persists, check the broker and the network.",
    ),
    _LOG_FULL,
    _BROKER_REFUSED,
    _DEFERRED,
    Refusal(
        "deferred_scope_unknown",
        None,
        "This node holds a record that it cannot apply and whose scope it cannot read.",
        "Use another node, or upgrade this one.",
    ),
    _BELOW_FLOOR,
    _FLOOR_UNKNOWN,
    _EVICTED,
    Refusal(
        "maintenance",
        None,
        "This node is in maintenance mode and appends nothing.",
        "Read at `stale`, or wait until the fleet is back in normal mode.",
    ),
    _WRONG_STREAM,
)

WRITE_REFUSALS: Final = _table(
    Refusal(
        "behind",
        "drain",
        "This node has not yet applied an earlier write that this one depends on.",
        "Try again; the node catches up by itself.",
    ),
    _BELOW_FLOOR,
    _FLOOR_UNKNOWN,
    Refusal(
        "eviction_unknown",
        "election",
        "This node could not read whether it has been evicted.",
        "Try again. If it persists, check the node's disk.",
    ),
    _EVICTED,
    _DEFERRED,
    Refusal(
        "deleted",
        None,
        "The object has been purged.",
        "Create a new object; a purged one cannot be restored.",
    ),
    Refusal(
        "abandoned",
        None,
        "The record was written in a generation of the log that was given up.",
        "Make the change again with a new operation id.",
    ),
    Refusal(
        "overtaken",
        None,
        "The record was written after a new generation of the log had begun.",
        "Make the change again with a new operation id, on a node of the new generation.",
    ),
    _LOG_FULL,
    Refusal(
        "record_too_large",
        None,
        "The record is larger than the log accepts.",
        "Split the change into smaller writes.",
    ),
    _BROKER_REFUSED,
    Refusal(
        "skew",
        None,
        "The broker's last record about this object is older than the one that this node applied.",
        "Check with `crewlet retention status` whether the broker was restored from an older copy.",
    ),
    Refusal(
        "op_reused",
        None,
        "The operation id already names a write with other arguments.",
        "Send the write with a new operation id.",
    ),
    Refusal(
        "log_truncated",
        None,
        "The log has lost records that another node has applied.",
        "Compare the nodes in `crewlet retention status` and decide which history to keep.",
    ),
    _WRONG_STREAM,
    Refusal(
        "superseded",
        None,
        "An earlier call with this operation id took effect, and a later record undid that.",
        "To get the effect again, use a new operation id.",
    ),
)

TWINS: Final = tuple(code for code in WRITE_REFUSALS if code in READ_REFUSALS)
"""The codes that refuse both reads and writes."""


def retry_delay_s(refusal: Refusal, drain_s: float | None = None) -> int | None:
    """The whole seconds to wait before a retry, or None if waiting is futile.

    `drain_s` is the estimated time that this node needs to apply its backlog, if it is known.
    """
    if refusal.wait is None:
        return None
    if refusal.wait == "heartbeat":
        return HEARTBEAT_S
    if refusal.wait == "drain" and drain_s is not None and math.isfinite(drain_s):
        return max(1, math.ceil(drain_s))
    return ELECTION_S


class LogRefusal(CrewletError):
    """A state log refused a read or a write. `code` and `reason` both hold the table's code.

    The table decides whether `retry_after_s` is set. The argument counts only for `behind` and
    `stalled`, where it is the estimated time to catch up."""

    table: ClassVar[Mapping[str, Refusal]]
    act: ClassVar[str]

    def __init__(self, code: str, detail: str = "", retry_after_s: float | None = None) -> None:
        super().__init__(code, detail, retry_after_s)
        self.refusal = self.table[code]
        self.code = self.reason = code  # type: ignore[misc]
        self.detail = detail
        self.retry_after_s = retry_delay_s(self.refusal, retry_after_s)

    @property
    def message(self) -> str:
        """What happened, without the hint."""
        # The table's sentence, without its capital and its full stop.
        cause = self.refusal.cause[0].lower() + self.refusal.cause[1:-1]
        return f"{cause} ({self.detail})" if self.detail else cause

    def __str__(self) -> str:
        return f"{self.act} refused, {self.code}: {self.message}. {self.refusal.hint}"

    def as_json(self) -> dict[str, Any]:
        """The form that tools, REST and `--json` show."""
        shown: dict[str, Any] = {
            "refused": self.code,
            "message": self.message,
            "act": self.act,
            "detail": self.detail,
            "hint": self.refusal.hint,
            "retry": self.refusal.retry,
        }
        if self.retry_after_s is not None:
            shown["retry_after_s"] = self.retry_after_s
        return shown


class ReadRefused(LogRefusal):
    """The read cannot be served at its level. It is never served at a weaker one."""

    table = READ_REFUSALS
    act = "read"


class WriteRefused(LogRefusal):
    """The write had no effect and will have none."""

    table = WRITE_REFUSALS
    act = "write"

    def __init__(self, reason: str, detail: str = "", retry_after_s: float | None = None) -> None:
        super().__init__(reason, detail, retry_after_s)


def refusal_from(shown: Mapping[str, Any]) -> LogRefusal | None:
    """The inverse of `as_json`. None if `shown` is another kind of refusal."""
    for kind in (ReadRefused, WriteRefused):
        if shown.get("act") == kind.act and shown.get("refused") in kind.table:
            return kind(shown["refused"], shown.get("detail", ""), shown.get("retry_after_s"))
    return None


class BadParams(CrewletError, ValueError):
    """The request is invalid, and every node would answer the same."""

    code = "bad_params"
    blame = "caller"
