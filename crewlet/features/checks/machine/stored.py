"""A landing as JSON, in a form that nodes of 0.4.0 read too. No I/O.

They keep the yes and the claim in four flags, and drop the fields that they do not know. So each
row has both forms, and one without `claim` was written by such a node.
"""

from __future__ import annotations

from typing import Any

import msgspec
from msgspec.structs import replace

from crewlet.features.checks.machine.row import ENDED, Landing
from crewlet.features.checks.machine.snapshot import head_of
from crewlet.features.checks.machine.yes import Pass, Yes


def encode(row: Landing) -> bytes:
    """Those nodes read a review themselves, and would take any yes for a waiver of CI."""
    head = head_of(row)
    yes = row.yes
    if yes is not None and (yes.review is not None or head.waiver not in ("", yes.waives)):
        yes = None
    fields = msgspec.to_builtins(row)
    fields["claim"] = row.claim
    fields["approved_by"] = yes.by if yes else ""
    fields["must_claim"] = not (yes or row.is_claimed)
    if row.pull is not None:
        fields["pull"]["outranked"] = yes.despite if yes else ""
        if not row.approved_by and (row.refused_at or row.pull.used_reviews):
            fields["pull"]["head"] = {**msgspec.to_builtins(head), "is_declined": True}
    return msgspec.json.encode(fields)


def decode(value: bytes) -> Landing:
    """Raises MsgspecError."""
    fields = msgspec.json.decode(value)
    row = msgspec.convert(fields, Landing)
    return _with_pass(row if "claim" in fields else _from_flags(row, fields))


def _with_pass(row: Landing) -> Landing:
    """Nodes up to 0.5.0 drop `passed`. The row's last change is no earlier than its offer."""
    found = row.check
    if row.passed is not None or found is None or found.verdict != "passed":
        return row
    at = found.at or row.changed_at
    turn = row.source.origin.turn_id if row.source.began <= at else ""
    shown_at = row.changed_at if row.is_shown else None
    return replace(row, passed=Pass(at=at, turn=turn, shown_at=shown_at))


def _from_flags(row: Landing, fields: dict[str, Any]) -> Landing:
    pull = fields.get("pull", {})
    if pull.get("head", {}).get("is_declined") or row.send_backs:
        row = replace(row, refused_at=row.changed_at)
    if fields.get("must_claim"):
        return row
    if row.is_offered and row.state not in ENDED:
        row = replace(row, claim=row.head)
    if not (by := fields.get("approved_by")):
        return row
    yes = Yes(
        by=by,
        commit=row.head,
        at=row.changed_at,
        heard=max((item.read for item in row.items), default=0),
        despite=pull.get("outranked", ""),
        waives=head_of(row).waiver,
    )
    return replace(row, yes=yes)
