"""Which seats a change of a page wakes, and the text that they read."""

from collections.abc import Iterable, Mapping
from typing import Final

from msgspec.structs import replace

from crewlet.features.knowledge.pages.records import PageRecord, Text
from crewlet.features.knowledge.pages.rows import Page
from crewlet.sources.native import OUTSIDERS_SEAT
from crewlet.storage.statelog.domain import Wake

MAX_PASSAGE_CHARS: Final = 1500
_CONTEXT_CHARS: Final = 200


def conversation(page_id: str) -> str:
    return f"pages:{page_id}"


def recipients(record: PageRecord, followers: Iterable[str], author: str) -> dict[str, str]:
    """Map each handle to wake to `mentioned`, or else to `followed`. The author is left out."""
    reasons = dict.fromkeys(followers, "followed")
    reasons.update(dict.fromkeys(record.text.mentions if record.text else (), "mentioned"))
    return {handle: reasons[handle] for handle in sorted(reasons) if handle != author}


def changed(
    old: Page, new: Page, change: str, note: str, passage: str, reasons: Mapping[str, str]
) -> Wake:
    """Return the wake for a change of a page: what has changed, the note, and the passage."""
    lines = [f"{new.address}: {change.replace('_', ' ')} (page {new.id}, version {new.version})"]
    fields = {
        "title": (old.address, new.address),
        "parent": (old.parent, new.parent),
        "owner": (old.owner, new.owner),
        "review_by": (old.review_by, new.review_by),
    }
    for name, (before, after) in fields.items():
        if before != after and old.version:
            lines.append(f"{name}: {before or 'none'} -> {after or 'none'}")
    lines += [f"note: {note}"] if note else []
    lines += ["", passage] if passage else []
    return _wake(new, f"page.{change}", "\n".join(lines), reasons)


def review_due(page: Page) -> Wake:
    """Return the wake that asks a page's owner to review it.

    If an outsider's turn has set the owner or the date, the wake is marked as coming from that
    seat's outsider.
    """
    text = (
        f"{page.address} (page {page.id}) is due for review by {page.review_by}, and you own it. "
        "Check that it is still correct and fix what is not. Then move review_by or clear it."
    )
    wake = _wake(page, "page.review_due", text, {page.owner: "review_due"})
    if not page.outsiders_seat:
        return wake
    return replace(wake, metadata={**wake.metadata, OUTSIDERS_SEAT: page.outsiders_seat})


def _wake(page: Page, event_type: str, text: str, reasons: Mapping[str, str]) -> Wake:
    return Wake(
        conversation=conversation(page.id),
        event_type=event_type,
        subject=page.address,
        text=text,
        to=reasons,
        metadata={"space": page.space, "title": page.title, "owner": page.owner},
    )


def passage(before: str, after: str, text: Text) -> str:
    """Show the changed lines: the old ones with `-`, the new ones with `+`."""
    start = max(before.rfind("\n", 0, text.start) + 1, text.start - _CONTEXT_CHARS)
    rest = before[text.end : text.end + _CONTEXT_CHARS].partition("\n")[0]
    old = before[start : text.end] + rest
    new = after[start : text.start + len(text.new)] + rest
    return "\n".join(_with_sign(sign, part) for sign, part in (("-", old), ("+", new)) if part)


def _with_sign(sign: str, text: str) -> str:
    lines = [f"{sign} {line}" for line in text[:MAX_PASSAGE_CHARS].strip("\r\n").split("\n")]
    if len(text) > MAX_PASSAGE_CHARS:
        lines.append(f"[{len(text) - MAX_PASSAGE_CHARS} more characters]")
    return "\n".join(lines)
