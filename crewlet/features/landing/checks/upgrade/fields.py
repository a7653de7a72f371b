"""Converts a branch's state (`Landing`) that an older release has stored. No I/O."""

import re
from datetime import datetime
from typing import Any, Final

import msgspec
from msgspec.structs import replace

from crewlet.agents.workspaces.service import branches_of
from crewlet.features.approvals.approvals import run_id_of
from crewlet.features.landing.checks.machine.acts import Act
from crewlet.features.landing.checks.machine.landing import ENDED_STATES, NEVER, Landing, Pass
from crewlet.features.landing.checks.machine.snapshot_rules import head_of
from crewlet.features.landing.checks.machine.transitions import (
    suspending_auto_merge,
    with_act,
    with_check,
)
from crewlet.sources.native import TRACKER

_FOREIGN_COMMITS_TEXT: Final = "It has commits of a person, so a person decides."
_OBJECTION_TEXT: Final = re.compile(
    r"^.{1,300}? UTC, .{1,100}? has (written about|said no to) this work, so a person decides\."
    r"( Before that, .*? wrote too\.)?( An approver's comment .*? for all its parts\.)?"
)
"""Release 0.11.0 recorded a person's commits and objections only in these two sentences."""


def upgraded(fields: dict[str, Any]) -> Landing:
    """Return the landing as this release would have stored it. Raises MsgspecError.

    `fields` is its stored JSON. Release 0.4.0 had no `claim`, and kept the claim and the approval
    in flags.
    """
    if "acts" in fields:  # only releases after 0.11.0 store it, and theirs need no conversion
        return msgspec.convert(fields, Landing)
    fields = _with_waivers_in_lines(fields)
    kept = {name: one for name, one in fields.items() if name not in ("yes", "words", "refused")}
    landing = with_made_for(_with_acts(msgspec.convert(kept, Landing), fields))
    if landing.pull is not None and landing.pull.compared.why_needs_person == _FOREIGN_COMMITS_TEXT:
        compared = replace(landing.pull.compared, has_foreign=True)
        landing = replace(landing, pull=replace(landing.pull, compared=compared))
    if landing.was_head_approved and landing.check is not None:
        landing = with_check(landing, replace(landing.check, under_yes=True))
    if landing.state == "waiting" and landing.check is not None:
        landing = replace(
            landing, request_reason=_OBJECTION_TEXT.sub("", landing.check.obstacle).strip()
        )
    return _with_pass(landing if "claim" in fields else _from_flags(landing, fields))


def _with_waivers_in_lines(fields: dict[str, Any]) -> dict[str, Any]:
    """Give each kind of CI problem a line. Commit e80f399e stored two kinds in one phrase."""
    changed = {}
    for name, value in fields.items():
        changed[name] = _with_waivers_in_lines(value) if isinstance(value, dict) else value
        if name in ("waiver", "waives") and value == "slow and red":
            changed[name] = "slow\nred"
    return changed


def _with_acts(landing: Landing, fields: dict[str, Any]) -> Landing:
    """Turn the conclusions that releases up to 0.11.0 stored into the acts that give them."""
    if fields.get("is_only_asked"):
        landing = replace(landing, why_needs_person="", why_auto_asks=landing.why_needs_person)
    if fields.get("yes_ended") or fields.get("said") or (fields.get("words") and not landing.items):
        # A chat's held landing must not expire.
        landing = suspending_auto_merge(landing, fields.get("yes_ended", ""))
    for name in filter(fields.get, ("go_ahead", "last_yes", "yes")):
        landing = with_act(landing, _approval(fields[name]))
    if at := fields.get("refused_at"):
        stop = Act(effect="stop", by=fields.get("stopped_by", ""), at=datetime.fromisoformat(at))
        landing = with_act(landing, stop)
    yes = fields.get("yes")
    # Up to 0.9.1, a review with text could be an approval. It no longer counts as one.
    is_yes = yes and not yes.get("has_words")
    refused = tuple(filter(None, [fields.get("refused")]))
    return replace(landing, approval=_approval(fields["yes"]) if is_yes else None, refused=refused)


def _approval(fields: dict[str, Any]) -> Act:
    """Return a stored approval. It names no acts, so only a later objection voids it."""
    is_comment = fields.get("is_comment", False)
    known = {name: fields[name] for name in fields.keys() - {"is_comment"}}
    # Only a comment has a position in the tracker's log, and is written on the work's own item.
    position = fields.get("heard", 0) if is_comment else 0
    more = {"effect": "yes", "position": position, "is_own": is_comment}
    return msgspec.convert(known | more, Act)


def _with_pass(landing: Landing) -> Landing:
    """Fill in `passed`, which nodes up to 0.5.0 drop, for work whose check has passed.

    The time at which it was shown to people is unknown. The landing's last change stands in,
    because that cannot be earlier.
    """
    found = landing.check
    if landing.passed is not None or found is None or found.verdict != "passed":
        return landing
    at = found.at or landing.changed_at
    shown_at = landing.changed_at if landing.is_shown else None
    return replace(landing, passed=Pass(at=at, shown_at=shown_at))


def _from_flags(landing: Landing, fields: dict[str, Any]) -> Landing:
    """Derive the refusal, the claim and the approval from the flags of release 0.4.0."""
    pull = fields.get("pull", {})
    if pull.get("head", {}).get("is_declined") or landing.send_backs:
        landing = with_act(landing, Act(effect="stop", by="", at=landing.changed_at))
    if fields.get("must_claim"):
        return landing
    if landing.is_proposed and landing.state not in ENDED_STATES:
        landing = replace(landing, claimed_commit=landing.head)
    if not (by := fields.get("approved_by")):
        return landing
    yes = Act(
        effect="yes",
        by=by,
        commit=landing.head,
        at=landing.changed_at,
        position=max((item.read_position for item in landing.items), default=0),
        overridden_hold=pull.get("outranked", ""),
        ci_waiver=head_of(landing).waiver,
    )
    if _has_no_turn_since_its_request(landing):
        return replace(with_act(landing, yes), approval=yes)
    # 0.4.0 kept the approval if a person then wrote "no" and the agent claimed again. The landing
    # does not say when the approval came, so each objection on its items voids it. Those in a chat
    # are not known.
    return (
        replace(landing, approval=replace(yes, at=NEVER, position=0)) if landing.items else landing
    )


def _has_no_turn_since_its_request(landing: Landing) -> bool:
    """Whether no turn has answered since the request that a person has approved.

    A request's id derives from the last turn that has answered, so it is computed again and
    compared.
    """
    parts = (landing.id, landing.last_turn.turn_key, landing.head, str(landing.requests - 1))
    return landing.answered_request == run_id_of("approval", *parts)


def was_overlooked(landing: Landing) -> bool:
    """Whether passed work without an open item was put aside, with no `unmerged_commit`."""
    if (
        landing.unmerged_commit
        or landing.check is None
        or landing.check.verdict != "passed"
        or not landing.has_no_open_item
    ):
        return False
    is_meant_to_merge = bool(landing.check.obstacle)  # with `merge: off` there is no obstacle
    return is_meant_to_merge and landing.state in ("passed", "withdrawn")


def with_made_for(landing: Landing) -> Landing:
    """Fill in `made_for_item`, which 0.4.0 lacks. The branch's name decides: `crewlet/SEAT/...`."""
    seat = landing.branch.removeprefix("crewlet/").partition("/")[0]
    for item in () if landing.made_for_item else landing.items:
        if landing.branch in branches_of(seat, f"{TRACKER}:{item.key}"):
            return replace(landing, made_for_item=item.id)
    return landing
