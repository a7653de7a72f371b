"""Fills in the newer fields of a branch's state (`Landing`) that an older release has stored.

Each row passes through here when it is read, so that an open claim or yes survives an upgrade. No
I/O.
"""

from __future__ import annotations

from typing import Any

from msgspec.structs import replace

from crewlet.features.approvals.approvals import run_id_of
from crewlet.features.landing.checks.machine.row import ENDED, NEVER, Landing
from crewlet.features.landing.checks.machine.snapshot import head_of
from crewlet.features.landing.checks.machine.yes import Pass, Yes


def upgraded(row: Landing, fields: dict[str, Any]) -> Landing:
    """Return the row as this release would have stored it. `fields` is its stored JSON.

    Release 0.4.0 had no `claim`, and kept the claim and the yes in flags.
    """
    if fields.get("yes", {}).get("has_words"):  # up to 0.9.1, a review with text could be a yes
        row = replace(row, yes=None)
    return _with_pass(row if "claim" in fields else _from_flags(row, fields))


def _with_pass(row: Landing) -> Landing:
    """Fill in `passed`, which nodes up to 0.5.0 drop, for work whose check has passed.

    The time at which it was shown to people is unknown. The row's last change stands in, because
    that cannot be earlier.
    """
    found = row.check
    if row.passed is not None or found is None or found.verdict != "passed":
        return row
    at = found.at or row.changed_at
    shown_at = row.changed_at if row.is_shown else None
    return replace(row, passed=Pass(at=at, shown_at=shown_at))


def _from_flags(row: Landing, fields: dict[str, Any]) -> Landing:
    """Derive the refusal, the claim and the yes from the flags of release 0.4.0."""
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
    if _has_no_turn_since_its_request(row):
        return replace(row, yes=yes)
    # 0.4.0 kept the yes if a person then wrote "no" and the agent claimed again. The row does not
    # say when the yes came, so all words on its items end it. Those in a chat are not known.
    return replace(row, yes=replace(yes, at=NEVER, heard=0)) if row.items else row


def _has_no_turn_since_its_request(row: Landing) -> bool:
    """Whether no turn has answered since the request that a person has approved.

    A request's id derives from the last turn that has answered, so it is computed again and
    compared.
    """
    parts = (row.id, row.source.step, row.head, str(row.requests - 1))
    return row.answered == run_id_of("approval", *parts)
