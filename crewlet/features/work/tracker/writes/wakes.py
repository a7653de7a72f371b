"""Decides which seats a change of an item concerns, and writes the text that wakes them.

A `Wake` is that notification. Every node derives the same wakes from a record when it applies it.
"""

from collections.abc import Iterable, Iterator
from typing import Final

from crewlet.features.work.tracker import plans
from crewlet.features.work.tracker.change import Change, name_of
from crewlet.features.work.tracker.items import TAG_KINDS, Item, body_of, tags_of
from crewlet.features.work.tracker.records import HOLD
from crewlet.features.work.tracker.schema import NAME
from crewlet.sources.native import BEGINS
from crewlet.storage.statelog.domain import Tables, Wake

REASONS: Final = ("assigned", "asked", "answered", "mentioned", "unblocked", "followed")
"""The reasons for which a seat is woken. If it has several, the first in this order counts.

The reason `unclaimed`, for a project's lead, is added later from `Wake.lead_of`.
"""

MAX_METADATA_COMMENT_CHARS: Final = 2000
"""The longest comment that is repeated in a wake's metadata."""

_LISTS: Final = (*TAG_KINDS, "blocked_by")

_PLAN_STEP_TEXTS: Final = {
    plans.ASKED: "work on it begins only after a person has accepted a plan",
    plans.CHANGED: "it waits for a person's yes",
    plans.ACCEPTED: "accepted, so the work begins",
    plans.SENT_BACK: "sent back; change it, and answer with the whole plan",
    plans.CLEARED: "none is needed any more",
}
"""What a wake says of the steps of a plan."""


def wakes_of(tables: Tables, change: Change) -> tuple[Wake, ...]:
    """Return the wake about the item, and one for each item that it unblocked or released.

    The first is returned even if it names no seat, because a route of the company may match it.
    """
    item = change.item
    recipients = _recipients(change, tags_of(tables, item, "followers"))
    wake = Wake(
        conversation=f"{NAME}:{item.key}",
        event_type=_event_type(change),
        subject=subject_of(item),
        text="\n".join(_lines(tables, change)),
        to=recipients,
        lead_of=item.project if not recipients and _is_unclaimed(change) else "",
        progress="state" in change.fields,
        metadata=metadata_of(tables, item)
        | _comment_metadata(change)
        | _released_parts_metadata(change),
    )
    released = (
        _wake_for_released_part(tables, change, one) for one in change.released if one is not item
    )
    return (wake, *unblocked_wakes(tables, change, f"is {item.state}"), *released)


def _wake_for_released_part(tables: Tables, change: Change, part: Item) -> Wake:
    """Return the wake for a part that has waited for a plan's yes. It is the part's first wake."""
    cause = f"{name_of(change.by)} has {change.fields[plans.PLAN][1]} the plan of {change.item.key}"
    return Wake(
        conversation=f"{NAME}:{part.key}",
        event_type="item.changed",
        subject=subject_of(part),
        text=f"{subject_of(part)}\n{cause}, so its work begins.\n\n{body_of(tables, part)}".strip(),
        to={part.assignee: "assigned"} if part.assignee else {},
        lead_of="" if part.assignee else part.project,
        progress=True,
        metadata=metadata_of(tables, part),
    )


def _released_parts_metadata(change: Change) -> dict[str, tuple[str, ...]]:
    parts = tuple(one.key for one in change.released if one is not change.item)
    return {BEGINS: parts} if parts else {}


def _plan_step(change: Change) -> str:
    return change.fields.get(plans.PLAN, ("", ""))[1]


def _starts_task(change: Change) -> bool:
    """Whether the item's assignee must now write a plan, or may now work."""
    return _plan_step(change) == plans.ASKED or change.item in change.released


def unblocked_wakes(tables: Tables, change: Change, what_happened: str) -> tuple[Wake, ...]:
    """Return a wake for each item that the change has unblocked.

    Its assignee is woken even if it made the change itself.
    """
    cause = f"{change.item.key} {what_happened} ({name_of(change.by)})"
    return tuple(
        Wake(
            conversation=f"{NAME}:{item.key}",
            event_type="item.unblocked",
            subject=subject_of(item),
            text=f"{subject_of(item)}\nNothing blocks it any more: {cause}.",
            to={item.assignee: "unblocked"} if item.assignee else {},
            lead_of="" if item.assignee else item.project,
            metadata=metadata_of(tables, item),
        )
        for item in change.unblocked
    )


def metadata_of(tables: Tables, item: Item) -> dict[str, str | tuple[str, ...]]:
    return {
        "project": item.project,
        "key": item.key,
        "state": item.state,
        "assignee": item.assignee,
        "priority": item.priority,
        "labels": tuple(sorted(tags_of(tables, item, "labels"))),
    }


def _comment_metadata(change: Change) -> dict[str, str]:
    """Return a short comment as the metadata `said`, where it can be read as a person's answer."""
    text = change.comment.text if change.comment else ""
    return {"said": text} if 0 < len(text) <= MAX_METADATA_COMMENT_CHARS else {}


def _recipients(change: Change, followers: Iterable[str]) -> dict[str, str]:
    """Map each seat that the change concerns, other than its author, to its strongest reason."""
    item = change.item
    comment = change.comment
    old_assignee, new_assignee = change.fields.get("assignee", ("", ""))
    only_followers = set(change.fields) == {"followers"} and comment is None
    # The candidates for each of REASONS, in the same order.
    candidates = (
        [item.assignee if _starts_task(change) else new_assignee] if item.open else [],
        [comment.ask] if comment else [],
        [change.asker],
        [*change.mentions, item.assignee]
        if _plan_step(change) == plans.SENT_BACK
        else change.mentions,
        [item.assignee] if change.freed else [],
        [] if only_followers else [item.assignee, old_assignee, *sorted(followers)],
    )
    recipients: dict[str, str] = {}
    for reason, handles in zip(REASONS, candidates, strict=True):
        for handle in handles:
            if handle and handle not in (change.by.name, change.by.seat):
                recipients.setdefault(handle, reason)
    return recipients


def _is_unclaimed(change: Change) -> bool:
    """Whether open work without an assignee has news that a lead should act on."""
    news = change.comment is not None or change.freed or _starts_task(change)
    news = news or not change.fields.keys().isdisjoint(("key", "assignee", "state", "priority"))
    return news and bool(change.item.open) and not change.item.assignee


def _event_type(change: Change) -> str:
    if change.created:
        return "item.created"
    if change.fields or change.comment is None:
        return "item.changed"
    if change.comment.ask:
        return "comment.asked"
    return "comment.answered" if change.comment.answers else "comment.created"


def subject_of(item: Item) -> str:
    return f"{item.key}: {item.title}"


def _lines(tables: Tables, change: Change) -> Iterator[str]:
    """Yield the text of a wake: a heading, a line for each changed field, and the comment.

    The item's body is included if it has changed, or if the item has a new assignee.
    """
    who = name_of(change.by)
    verb = "filed" if change.created else "changed" if change.fields else "commented on"
    yield f"{who} {verb} {subject_of(change.item)}"
    for name, (old, new) in change.fields.items():
        if name == plans.PLAN:
            yield f"plan: {_PLAN_STEP_TEXTS.get(new, new)}"
        elif change.created:
            if name not in ("key", "title", "body"):
                yield f"{name}: {new}"
        elif name in _LISTS:
            parts = (f"added {new}" if new else "", f"removed {old}" if old else "")
            yield f"{name}: {'; '.join(filter(None, parts))}"
        elif name == HOLD:
            yield f"hold: it now merges only after a person's yes, because: {new}"
        elif name == "body":
            yield "body: edited" if new else "body: cleared"
        else:
            yield f"{name}: {old or '(none)'} -> {new or '(none)'}"
    needs_body = "body" in change.fields or change.fields.get("assignee", ("", ""))[1]
    if change.reason:
        yield from ("", change.reason)
    if (needs_body or _starts_task(change)) and (body := body_of(tables, change.item)):
        yield from ("", body)
    yield from _comment_lines(change, who)


def _comment_lines(change: Change, who: str) -> Iterator[str]:
    if (comment := change.comment) is None:
        return
    acts = []
    if comment.answers:
        choice = f" with {comment.choice!r}" if comment.choice else ""
        acts.append(f"answers comment {comment.answers}{choice}")
    if comment.ask:
        acts.append(f"asks {comment.ask}")
    yield from ("", f"Comment {change.number}, {who} {' and '.join(acts) or 'writes'}:")
    yield comment.text
    if comment.options:
        yield f"Options: {' | '.join(comment.options)}"
    if comment.ask:
        how = answer_call(change.item.key, change.number)
        yield from ("", f"The question stays open until {comment.ask} answers it: {how}")


def answer_call(key: str, number: int) -> str:
    """Return an example of the tool call that answers the question in comment `number`."""
    return f'work_comment {{"key": "{key}", "answers": {number}, ...}}'
