"""Posts on an item what would merge its work, after a person's comment has not done so.

machine/hint.py decides when such a hint is due, and has the wording. forge/hints.py posts hints on
GitHub and Gitea.
"""

from collections.abc import Mapping, Sequence
from contextlib import suppress
from datetime import datetime, timedelta
from typing import Final

from msgspec.structs import replace

from actors.delivery import MAX_BATCH
from crewlet import topics
from crewlet.broker.queue.decode import conversation_identity
from crewlet.errors import CorruptEvent
from crewlet.events import decode
from crewlet.features.approvals.namesakes import namesake_of
from crewlet.features.landing.checks.lineage.reader import consent_from
from crewlet.features.landing.checks.lineage.threads import merge_mode_of
from crewlet.features.landing.checks.machine.advice import Audience
from crewlet.features.landing.checks.machine.comment_rules import is_waiting
from crewlet.features.landing.checks.machine.consent import name_of_item
from crewlet.features.landing.checks.machine.hint import Hint, Situation, for_reply, hints
from crewlet.features.landing.checks.machine.landing import Landing
from crewlet.features.landing.checks.people.items import ItemWriter
from crewlet.features.landing.checks.people.requests import asked_merge_of
from crewlet.features.landing.checks.people.tracker_reader import ItemRecord, TrackerReader
from crewlet.features.landing.checks.storage.landings import LandingStore
from crewlet.features.work.tracker.queries import start_of
from crewlet.features.work.tracker.results import Detail
from crewlet.framework.feature import Host
from crewlet.sources.native import TRACKER
from crewlet.storage.statelog.operation_id import derived_op_id
from crewlet.turns.runs.state_machine import Run

REPLY_WITHIN: Final = timedelta(minutes=10)
"""How long a hint waits for the agent's reply, so that it can follow that."""


async def hints_on(
    host: Host,
    landing: Landing,
    key: str,
    approvers: Sequence[str] | None = None,
    logins: Mapping[str, str] | None = None,
) -> tuple[list[Hint], ItemRecord]:
    """Return the hints for the landing's item `key`, and the item's record that they are made from.

    For a hint on a forge, the caller gives `approvers` and their `logins`. Raises as the methods of
    `TrackerReader`.
    """
    tracker = TrackerReader(host, exact=False)
    record = await tracker.record(key)
    situation = Situation(
        consent=await consent_from(tracker.reads, landing, most=0),
        merge=merge_mode_of(host, landing),
        now=host.clock.now(),
        ancestor=name_of_item(record.item.id),
    )
    if approvers is None:
        approvers = host.disabled.without(host.company().approvers_of(landing.seat))
        # A person whose login is also the seat's handle cannot approve that seat's work here.
        namesake = await namesake_of(host, landing.seat)
        approvers = [one for one in approvers if one != namesake]
    audience = Audience(approvers, logins or {})
    found = hints(landing, situation, audience)
    if found and await has_other_requests(host, landing, record.item.id, key):
        found = hints(landing, situation, replace(audience, has_other_requests=True))
    return found, record


async def has_other_requests(host: Host, landing: Landing, item_id: str, key: str) -> bool:
    """Whether an approval on the item could also mean another branch or another request."""
    landings = await LandingStore(host.store).of_item(item_id)
    return any(one.id != landing.id and is_waiting(one) for one in landings) or any(
        run.origin.conversation_identity == f"{TRACKER}:{key}"
        for run in await host.runs.all()
        if run.request and not run.over and not _is_for(landing, run)
    )


def _is_for(landing: Landing, run: Run) -> bool:
    """Whether the run is a request to merge this landing.

    Its id is not enough, because a landing is stored just before its request opens or ends.
    """
    asked = asked_merge_of(run)
    return run.run_id == landing.request or (asked is not None and asked.landing == landing.id)


async def post_after_reply(host: Host, handle: str, item: Detail, op_id: str) -> None:
    """Post the hint below the seat's answer, if a person has last written on the item itself."""
    for landing in await LandingStore(host.store).of_item(item.id):
        if landing.seat == handle and is_waiting(landing):
            found, _ = await hints_on(host, landing, item.key)
            if (hint := for_reply(found)) and not hint.post.thread:
                await _post(host, landing, item.key, hint, op_id)
            return


async def _post(host: Host, landing: Landing, key: str, hint: Hint, op_id: str) -> None:
    is_outsiders = not landing.last_turn.is_trusted
    writer = ItemWriter(host.state_logs, landing.seat, hint.tag, outsider=is_outsiders)
    await writer.comment(op_id, key=key, text=hint.text)


async def post_on_items(host: Host, landing: Landing) -> None:
    """Post each due hint on the work's items, unless it is there or a reply will have it."""
    for key in landing.keys if is_waiting(landing) else ():
        found, record = await hints_on(host, landing, key)
        for hint in (one for one in found if not one.post.thread):
            if _is_posted(hint, record) or await awaits_reply(host, landing, hint, record):
                continue
            op_id = derived_op_id(
                max(hint.since, hint.post.at), landing.id, key, hint.next_step, step="hint"
            )
            await _post(host, landing, key, hint, op_id)


def _is_posted(hint: Hint, record: ItemRecord) -> bool:
    """Whether the node has already given this advice on the item."""
    return any(
        one.turn == hint.tag
        for one in record.item.comments
        if datetime.fromisoformat(one.at) >= hint.since
    )


async def awaits_reply(
    host: Host, landing: Landing, hint: Hint, record: ItemRecord, posted: int | None = None
) -> bool:
    """Whether to hold the hint back, because the agent's reply to the comment is still to come.

    For a hint on a forge, `posted` is the position in the tracker's log up to which the agent's
    comments have been copied to the forge. For a hint on the item it is None.
    """
    post = hint.post
    is_overdue = host.clock.now() - (post.read_at or post.at) > REPLY_WITHIN
    if is_overdue or not (hint.follows_agent_reply and landing.last_turn.posts_answer):
        return False
    if (latest := _latest_reply(landing, record)) > post.position:
        return posted is not None and latest > posted
    key = record.item.key
    if not await _has_turn_ended(host, landing, key, post.position):
        return not await host.is_paused(landing.seat)
    # The turn may have replied since the record was read.
    return _latest_reply(landing, await TrackerReader(host, exact=True).record(key)) > latest


def _latest_reply(landing: Landing, record: ItemRecord) -> int:
    """Return the position of the agent's last comment on the item, or 0."""
    comments = (one for one in record.changes if one.field == "comment" and one.turn)
    return max((start_of(one.position) for one in comments if one.by == landing.seat), default=0)


async def _has_turn_ended(host: Host, landing: Landing, key: str, position: int) -> bool:
    """Whether the agent has read the comment at `position`, and its turn is over.

    The turn may run on another node, so the mailbox is checked: a message stays until its turn
    ends.
    """
    if any(item.key == key and item.read_position < position for item in landing.items):
        return False
    for message in await host.broker.peek(topics.inbox_of(landing.seat), MAX_BATCH):
        with suppress(CorruptEvent):
            if conversation_identity(decode(message.body)) == f"{TRACKER}:{key}":
                return False
    return True
