"""The alarms of a node's copies of the state logs."""

from collections.abc import Iterator
from typing import Final

from crewlet.common.wording import counted
from crewlet.features.monitoring.alarms.alarm import Alarm
from crewlet.features.monitoring.alarms.facts import NodeFacts
from crewlet.storage.statelog.refusals import LogRefusal, ReadRefused, WriteRefused
from crewlet.storage.statelog.status import CopyStatus
from crewlet.storage.statelog.trim import NEARLY_FULL

_CODES: Final = {
    "evicted": "log_evicted",
    "wrong_stream": "log_wrong_stream",
    "log_truncated": "log_wrong_stream",
    "stalled": "log_stalled",
    "below_floor": "log_stalled",
    "floor_unknown": "log_stalled",
    "broker_refused": "log_stalled",
}
"""The alarm for each code with which a copy refuses reads or writes.

Refusals that are not listed end by themselves, or have an alarm of their own.
"""


def log_alarms(facts: NodeFacts) -> Iterator[Alarm]:
    """Yield the alarms of each copy: refusals, unapplied records, no backup, a full log."""
    for copy in facts.copies:
        refusal = _refusal(copy)
        if refusal is not None and refusal.code in _CODES:
            text = f"{copy.domain} refuses {refusal.act}s: {refusal.message}"
            yield Alarm(
                code=_CODES[refusal.code], since=facts.now, text=text, fix=refusal.refusal.hint
            )
        if copy.retained:
            yield Alarm(
                code="log_retained",
                since=facts.now,
                count=copy.retained,
                text=f"{counted(copy.retained, 'record')} of {copy.domain} cannot be applied",
                fix="upgrade this node; if it is up to date, its log has the error",
            )
        if copy.unsaved:
            yield Alarm(
                code="log_not_backed_up",
                since=facts.now,
                text=f"the log of {copy.domain} was trimmed without a backup, so this node could "
                "not rebuild a damaged file",
                fix="run `crewlet backup FOLDER`",
            )
        if copy.ceiling and copy.bytes >= NEARLY_FULL * copy.ceiling:
            yield Alarm(
                code="log_nearly_full",
                since=facts.now,
                text=f"the log of {copy.domain} is {min(1, copy.bytes / copy.ceiling):.0%} full; "
                "a full log refuses writes and the reads of seats",
                fix=WriteRefused.table["log_full"].hint,
            )


def _refusal(copy: CopyStatus) -> LogRefusal | None:
    if copy.refusal:
        return ReadRefused(copy.refusal, copy.detail)
    return WriteRefused("log_truncated", copy.truncated) if copy.truncated else None
