"""The state of a node's copy of one domain, as readiness, alarms and metrics need it. No I/O.

A domain is one kind of data on a state log, such as the tracker. Each data node applies the log's
records to its own SQLite copy.
"""

from msgspec import Struct

from crewlet.storage.statelog import reads
from crewlet.storage.statelog.answers import Freshness
from crewlet.storage.statelog.reads import Health
from crewlet.storage.statelog.surfaces import SURFACES


class CopyStatus(Struct, frozen=True, kw_only=True):
    """The state of one copy.

    - `refusal` is the code with which a default read would fail, or empty. `detail` explains it.
    - `truncated` says why writes are refused although stale reads are not, or is empty.
    - `seq` is the sequence of the last record in the copy.
    - `lag` is how many records the copy is behind the log, or None if that is unknown.
    - `retained` counts the records that are kept aside because this node cannot apply them.
    - `bytes` is the log's size.
    - `ceiling` is the size at which ordinary appends stop, or 0 if that is unknown.
    - `unsaved` says that some trimmed records are in only one copy, and in no backup.
    """

    domain: str
    refusal: str = ""
    detail: str = ""
    truncated: str = ""
    seq: int = 0
    lag: int | None = None
    retained: int = 0
    bytes: int = 0
    ceiling: int = 0
    unsaved: bool = False


def status_of(
    domain: str, health: Health, usage: tuple[int, int], unsaved: bool = False
) -> CopyStatus:
    """Return the status of a running copy. `usage` is the log's size and ceiling, in bytes."""
    refusal = reads.unfit(Freshness(level=SURFACES["rest"].default), health)
    return CopyStatus(
        domain=domain,
        refusal="" if refusal is None else refusal.code,
        detail="" if refusal is None else refusal.detail,
        truncated=health.truncated,
        seq=health.position.seq,
        lag=None if health.lag is None else health.lag.records,
        retained=health.retained,
        bytes=usage[0],
        ceiling=usage[1],
        unsaved=unsaved,
    )
