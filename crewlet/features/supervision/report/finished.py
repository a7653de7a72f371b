"""Describes a closed item for the report: its check, its merge, and how often it went back.

It uses the node's own records, and not what a model has said. No I/O.
"""

from collections import Counter, defaultdict
from collections.abc import Iterator, Mapping, Sequence
from typing import Final

from msgspec import Struct
from msgspec.structs import replace

from crewlet.common.wording import counted
from crewlet.events.bodies import WorkChecked
from crewlet.features.landing.checks.machine.landing import Landing
from crewlet.features.supervision.report.results import Finished, Merge
from crewlet.features.work.tracker.items import OPEN_STATES
from crewlet.features.work.tracker.reads.progress import Closed, Part

_VERDICTS: Final = {
    "merged": "merged {}",
    "passed": "check passed on {}, not merged",
    "failed": "check failed on {}",
    "unchanged": "no change",
    "not checked": "not checked, not merged",
}
_SKIPPED: Final = {**_VERDICTS, "merged": "merged {}, not checked"}
"""The same wordings, for work whose check was skipped."""


class LastCheck(Struct, frozen=True):
    """The last result of an item's check, and how often its work was sent back.

    - `failures` counts the returns for a failed check or a merge conflict.
    - `is_conflict` says that the last result was a conflict. For earlier failures that is not
      known.
    - `send_backs` counts the returns by people.
    - `rejections` counts the returns by the reviewing agent.
    - `skipped` means that the check was not run.
    - `pull_request` is the URL of the work's pull request, or empty.
    - `reason` says why the node merged the work.
    """

    verdict: str
    commit: str
    failures: int = 0
    send_backs: int = 0
    skipped: bool = False
    pull_request: str = ""
    rejections: int = 0
    reason: str = ""
    is_conflict: bool = False


def last_checks(
    events: Sequence[WorkChecked], landings: Mapping[str, Landing]
) -> dict[str, LastCheck]:
    """Return each item's last check by its key, from the events and the `landings`.

    Both are needed: an event is stored a moment after its landing, and older work has no landing.
    """
    last = {}
    # By item key and turn id: how often a failed check sent the work back in that turn.
    by_turn: dict[str, Counter[str]] = defaultdict(Counter)
    for event in events:
        for key in event.items:
            by_turn[key][event.turn_id] = max(by_turn[key][event.turn_id], event.sent_back)
            failures = by_turn[key].total()
            is_conflict = event.reason == "conflict"
            last[key] = LastCheck(event.verdict, event.commit, failures, is_conflict=is_conflict)
    # An old merge may have an event while its row still shows an earlier result. The event then
    # wins.
    merged = {event.head for event in events if event.verdict == "merged"}
    for key, landing in landings.items():
        if (check := landing.check) and (check.verdict == "merged" or check.head not in merged):
            failures = max(by_turn[key].total(), landing.work.sent_back)
            commit = check.merge or check.head
            url = landing.pull.url if landing.pull else ""
            last[key] = LastCheck(
                check.reported,
                commit,
                failures,
                landing.send_backs,
                check.skipped,
                url,
                landing.rejections,
                landing.reason,
                check.reason == "conflict",
            )
    return last


def finished(
    item: Closed, checks: Mapping[str, LastCheck], *, is_known: bool, is_by_agent: bool = False
) -> Finished:
    """Return the report's row for a closed item.

    `is_known` is False if some checks could not be read. `is_by_agent` says that an agent filed the
    item.
    """
    row = Finished(
        key=item.key,
        title=item.title,
        state=item.state,
        assignee=item.assignee,
        at=item.at,
        cost_usd=item.cost_usd,
        parts_cost_usd=item.parts_cost_usd,
        cost_guessed=item.cost_guessed,
        parts=len(item.parts),
        filed_by=item.opened_by if is_by_agent else "",
        text=", ".join(_outcome(item, checks, "not checked" if is_known else "check unknown")),
    )
    check = checks.get(item.key)
    if item.undone:
        commit = check.commit if check else ""
        return replace(row, text=item.undone.text, verdict="undone", commit=commit)
    if check is None:
        return row
    names_filer = is_by_agent and check.verdict == "merged"
    return replace(
        row,
        text=f"{row.text}, filed by {item.opened_by}" if names_filer else row.text,
        verdict=check.verdict,
        commit=check.commit,
        sent_back=check.failures,
        reason=check.reason,
    )


def merge_of(landing: Landing, undone: str = "") -> Merge:
    assert landing.check is not None
    return Merge(
        commit=landing.check.merge or landing.head,
        seat=landing.seat,
        branch=landing.branch,
        base=landing.base,
        items=landing.keys,
        at=landing.changed_at,
        reason=landing.reason,
        undone=undone,
    )


def _outcome(item: Closed, checks: Mapping[str, LastCheck], unchecked: str) -> Iterator[str]:
    """Yield the phrases that say how the item and its parts ended.

    `unchecked` is the phrase for work that has no check.
    """
    check = checks.get(item.key)
    if item.state == "dropped" and (check is None or check.verdict != "merged"):
        yield "dropped"
    elif check is not None and not (item.parts and check.verdict == "unchanged"):
        wording = _SKIPPED if check.skipped else _VERDICTS
        verdict = "conflict on {}" if check.is_conflict else wording.get(check.verdict)
        yield (verdict or "checked {}").format(check.commit[:7])
        if check.failures:
            yield f"failed its check or had a conflict {_times(check.failures)}"
        if check.rejections:
            yield f"sent back {_times(check.rejections)} by its reviewer"
        if check.send_backs:
            yield f"sent back {_times(check.send_backs)}"
        if check.pull_request:
            yield f"through {check.pull_request}"
    elif not item.parts:
        yield unchecked
    fates = Counter(_ending_of_part(part, checks.get(part.key)) or unchecked for part in item.parts)
    yield from (f"{counted(count, 'part')} {fate}" for fate, count in fates.most_common())


def _ending_of_part(part: Part, check: LastCheck | None) -> str:
    """Return one word for how a part has ended, or '' if it is done without a check."""
    if part.state != "done":
        return "open" if part.state in OPEN_STATES else part.state
    if part.undone:
        return "undone"
    return "" if check is None or check.skipped else check.verdict


def _times(count: int) -> str:
    return "once" if count == 1 else f"{count} times"
