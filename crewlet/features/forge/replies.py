"""Posts what an item's agent says on the issue or pull request where a writer has last spoken."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

import structlog

from crewlet.features.checks.machine.row import Landing
from crewlet.features.checks.store import LandingStore
from crewlet.features.forge.client import Forge
from crewlet.features.forge.forges import Forges
from crewlet.features.forge.links import place_of
from crewlet.features.forge.markup import as_quotation, within
from crewlet.features.outbound.failure import PostFailed
from crewlet.features.tracker.queries import Changes, Show
from crewlet.features.tracker.questions import CHANGES, SHOW
from crewlet.features.tracker.results import CommentView, Entry
from crewlet.storage.statelog.answers import Freshness
from crewlet.storage.statelog.domain import Rejected

POST_BYTES: Final = 30_000
_ANSWERS_START: Final = 100

log = structlog.get_logger(__name__)


async def post_replies(forges: Forges, forge: Forge) -> None:
    """The node's own comments are not posted, because they may quote a log."""
    logs = forges.host.state_logs
    since = await forges.links.posted(forge.address)
    while True:
        known = Freshness(level="stale")
        page = await logs.read(CHANGES, Changes(since=since), surface="rest", freshness=known)
        if not page.value.changes:
            return
        for one in page.value.changes:
            if one.field == "comment" and one.turn and one.by in forges.host.company().workspaces:
                await _post(
                    forges, forge, one, Freshness(level="stale", min_position=page.position)
                )
        since = page.value.changes[-1].position
        await forges.links.set_posted(forge.address, since)


async def _post(forges: Forges, forge: Forge, change: Entry, known: Freshness) -> None:
    wanted = Show(key=change.key, comments=1, comments_before=int(change.new or 0) + 1)
    try:
        shown = await forges.host.state_logs.read(SHOW, wanted, surface="rest", freshness=known)
    except Rejected:  # purged
        return
    item = shown.value
    link = await forges.links.of_item(item.id)
    if link.place != place_of(forge.address) or not link.replies_to or change.by != item.assignee:
        return
    [comment] = item.comments
    rows = await LandingStore(forges.host.store).of_item(item.id)
    verdict, words = _verdict_and_words(comment, rows)
    quoted = as_quotation(within(words, POST_BYTES))
    options = as_quotation("\n".join(comment.options)) if comment.options else ""
    text = f"The agent `{comment.by}` {'asks' if comment.ask else 'says'} on {item.key}:\n{quoted}"
    if verdict:
        text = f"The verdict of crewlet:\n{as_quotation(verdict)}\n{text}"
    try:
        await forge.comment_once(
            link.replies_to, f"{text}\n{options}".strip(), f"{item.id}-{comment.number}"
        )
    except PostFailed as failure:
        if failure.kind != "permanent" and failure.status != 422:
            raise
        log.warning("reply_not_posted", item=item.key, reason=str(failure))


def _verdict_and_words(comment: CommentView, rows: Sequence[Landing]) -> tuple[str, str]:
    """A turn's answer stands below the node's lines, which are not the agent's words."""
    for row in rows:
        if row.check is not None and row.answer and row.source.origin.turn_id == comment.turn:
            _, start, rest = comment.text.partition(f"`\n\n{row.answer[:_ANSWERS_START]}")
            if start:
                return row.check.text, (start + rest).removeprefix("`\n\n")
    return "", comment.text
