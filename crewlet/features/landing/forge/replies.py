"""Posts what an item's agent says on its issue or its pull request."""

from collections.abc import Collection, Sequence
from typing import Final

import structlog

from crewlet.features.landing.checks.machine.landing import Landing
from crewlet.features.landing.checks.storage.landings import LandingStore
from crewlet.features.landing.forge.description import verdict_of
from crewlet.features.landing.forge.forges import Forges
from crewlet.features.landing.forge.hints import HintPoster
from crewlet.features.landing.forge.inert import as_markdown
from crewlet.features.landing.forge.links import ForgeLink, StatusComment, repository_key
from crewlet.features.landing.forge.markup import within
from crewlet.features.landing.forge.vendors.client import Forge
from crewlet.features.landing.polling.failures import NO_POSTS, ThreadFailures
from crewlet.features.outbound.failure import PostFailed
from crewlet.features.work.tracker.items import OPEN_STATES
from crewlet.features.work.tracker.lookup import read_item
from crewlet.features.work.tracker.queries import Changes, ItemHistory, Show, start_of
from crewlet.features.work.tracker.reads.questions import CHANGES, HISTORY, SHOW
from crewlet.features.work.tracker.reads.surroundings import GOAL_YES
from crewlet.features.work.tracker.records import RESTORED, UNDONE
from crewlet.features.work.tracker.results import CommentView, Detail, Entry
from crewlet.features.work.tracker.schema import position_text
from crewlet.sources.native import NODE
from crewlet.storage.statelog.answers import Freshness
from crewlet.storage.statelog.domain import Rejected

MAX_POST_BYTES: Final = 30_000
_ANSWERS_START: Final = 100
"""How many characters of an answer are searched for, to find its start in a comment."""

_LOOK_BACK: Final = 10
"""How many of an item's comments are read, up to the one that is posted."""

AUTOMERGE_REPLY_TAG: Final = "automerge"
"""The `turn` field of the replies of checks/consent/automerge_comment.py."""

MAX_UNPOSTED: Final = 1000
"""The most comments that may wait for threads that fail. With more, all posting stops."""

log = structlog.get_logger(__name__)


async def post_replies(forges: Forges, forge: Forge, failures: ThreadFailures) -> None:
    """Post the agents' comments since the last call, and retry those that have failed.

    Of the node's own comments, only its replies to a comment from the forge are posted. Others may
    quote a log. An undo is posted too.
    """
    logs = forges.host.state_logs
    links = forges.links
    since = await links.posted(forge.address)
    stored = waiting = await links.unposted(forge.address)  # the comments that have failed before
    failed: list[Entry] = []
    while True:
        freshness = Freshness(level="stale")
        page = await logs.read(CHANGES, Changes(since=since), surface="rest", freshness=freshness)
        freshness = Freshness(level="stale", min_position=page.position)
        seats = forges.host.company().workspaces
        new = (one for one in page.value.changes if _is_for_forge(one, seats))
        for one in dict.fromkeys([*waiting, *new]):
            # Post each item's comments in order: one that has failed holds back the later ones.
            no_earlier_failed = all(other.key != one.key for other in failed)
            if not (no_earlier_failed and await _post(forges, forge, one, freshness, failures)):
                failed.append(one)
        waiting = []
        if len(failed) > MAX_UNPOSTED:
            raise PostFailed("refused", failures.summary())
        if failed != stored:
            await links.set_unposted(forge.address, stored := list(failed))
        if not page.value.changes:
            return
        since = page.value.changes[-1].position
        await links.set_posted(forge.address, since)


def _is_for_forge(change: Entry, seats: Collection[str]) -> bool:
    if change.field in (UNDONE, RESTORED):
        return True
    is_comment = change.field == "comment" and bool(change.turn)
    return is_comment and (change.by in seats or _is_reply(change))


async def _post_undo(forges: Forges, forge: Forge, change: Entry, failures: ThreadFailures) -> bool:
    """Say who has undone the item and why, and have its status comment brought up to date."""
    if (item := await read_item(forges.host.state_logs, change.key)) is None:
        return True
    link = await forges.links.of_item(item.id)
    if link.repository != repository_key(forge.address) or not (number := link.issue or link.pull):
        return True
    shown = await forges.links.status_comments(forge.address)
    await forges.links.set_status_comments(
        forge.address, shown | {item.id: StatusComment(item.key)}
    )
    if change.field != UNDONE or not item.undone:
        return True
    text = verdict_of(f"This work was {item.undone.text}")
    return await _post_once(forge, failures, number, text, item, f"undone-{item.undone.commit}")


async def _post(
    forges: Forges, forge: Forge, change: Entry, freshness: Freshness, failures: ThreadFailures
) -> bool:
    """Post one comment if it belongs on the forge. Return False if it must be tried again."""
    if change.field != "comment":
        return await _post_undo(forges, forge, change, failures)
    # `change.new` is the comment's number. Read up to it, so that it is `item.comments[-1]`.
    wanted = Show(key=change.key, comments=_LOOK_BACK, comments_before=int(change.new or 0) + 1)
    try:
        shown = await forges.host.state_logs.read(SHOW, wanted, surface="rest", freshness=freshness)
    except Rejected:  # purged
        return True
    item = shown.value
    link = await forges.links.of_item(item.id)
    if link.repository != repository_key(forge.address):
        return True
    if _is_reply(change):
        number = await _thread_of_comment(forges, change, link, freshness)
        text = verdict_of(item.comments[-1].text)
        return not number or await _post_once(forge, failures, number, text, item)
    if change.by != item.assignee:
        return True
    comment = item.comments[-1]
    landings = await LandingStore(forges.host.store).of_item(item.id)
    verdict, answer = _verdict_and_answer(comment, landings)
    # Until a person writes on the forge, only answers with a check's result are posted there.
    is_private = not (link.replies_to or verdict)
    if is_private or any(_is_description(comment, landing) for landing in landings):
        return True
    # A question mentions the person who is asked by their login, unless their seat is disabled.
    asks_enabled_seat = comment.ask and comment.ask not in forges.host.disabled.known
    asked = forges.host.company().seat(comment.ask) if asks_enabled_seat else None
    login = asked.account(f"{forge.address.vendor}_login") if asked and not asked.is_agent else ""
    text = _text_of(comment, answer, verdict, login)
    hints = HintPoster(forges, forge)
    hint = None if comment.ask else await hints.for_reply(item.key, landings)
    if hint is not None:
        text += f"\n\n---\n\n{hint.text}"
    number = _thread_for(change, item, link, landings)
    is_posted = await _post_once(forge, failures, number, text, item)
    if is_posted and hint is not None:
        await hints.record_posted(item.id, hint, number)
    return is_posted


async def _post_once(
    forge: Forge, failures: ThreadFailures, number: int, text: str, item: Detail, name: str = ""
) -> bool:
    """Post `text` once for `name`, or else for the item's last comment. False means: try again."""
    marker = f"{item.id}-{name or item.comments[-1].number}"
    is_done = False
    async with failures.isolated(number, NO_POSTS):
        try:
            await forge.comment_once(number, text, marker)
        except PostFailed as failure:
            if failure.kind != "permanent" and failure.status != 422:
                raise
            log.warning("reply_not_posted", item=item.key, reason=str(failure))
        is_done = True
    return is_done  # noqa: RET504 - `isolated` can end the block early


def _is_reply(change: Entry) -> bool:
    """Whether the node tells a person what their comment has done."""
    is_reply = change.turn == AUTOMERGE_REPLY_TAG or change.turn.startswith(GOAL_YES)
    return change.by == NODE and is_reply


async def _thread_of_comment(
    forges: Forges, reply: Entry, link: ForgeLink, freshness: Freshness
) -> int:
    """Return the thread of the comment that the node replies to, or 0 if it is from no forge."""
    end = start_of(reply.position)
    earlier = (one for one in link.copies if one.position < end)
    if (copy := max(earlier, key=lambda one: one.position, default=None)) is None:
        return 0
    wanted = ItemHistory(key=reply.key, since=position_text(copy.position))
    page = await forges.host.state_logs.read(HISTORY, wanted, surface="rest", freshness=freshness)
    # The last comment copied from the forge is the one replied to, unless a person has commented
    # in the tracker since. A person's comment has no `turn`.
    between = (one for one in page.value.changes if start_of(one.position) < end)
    return 0 if any(one.field == "comment" and not one.turn for one in between) else copy.number


def _thread_for(change: Entry, item: Detail, link: ForgeLink, landings: Sequence[Landing]) -> int:
    """Return the number of the issue or pull request that gets the comment.

    An answer to a person goes where they wrote. All else goes to the pull request if that is open
    or the item is closed, and otherwise to the issue.
    """
    earlier = [one for one in item.comments if one.turn != change.turn and one.by != NODE]
    if link.replies_to and earlier and not earlier[-1].turn:
        return link.replies_to
    is_open = any(landing.pull is not None and landing.pull.state == "open" for landing in landings)
    if is_open or item.state not in OPEN_STATES:
        return link.pull or link.issue
    return link.issue or link.pull


def _text_of(comment: CommentView, answer: str, verdict: str, asked: str) -> str:
    """Return the post: the verdict, if any, and then the agent's words under its name.

    `asked` is the login of the person to whom a question goes, or ''.
    """
    verb = f"asks {asked and '@'}{asked}".strip() if comment.ask else "says"
    options = "\n".join(f"- {one}" for one in comment.options)
    markdown = as_markdown(f"{within(answer, MAX_POST_BYTES)}\n\n{options}")
    parts = [verdict and verdict_of(verdict), f"The agent `{comment.by}` {verb}:", markdown]
    return "\n\n".join(filter(None, parts))


def _is_description(comment: CommentView, landing: Landing) -> bool:
    """Whether the pull request's description already has this answer, uncut."""
    is_of_turn = landing.described_in == comment.turn and not comment.ask
    return is_of_turn and comment.text.strip().endswith(landing.description.strip())


def _verdict_and_answer(comment: CommentView, landings: Sequence[Landing]) -> tuple[str, str]:
    """Split a comment into the check's verdict, if any, and the agent's own words.

    On the item, the node's lines stand above the answer. They must not be posted as the agent's.
    """
    for landing in landings:
        if (
            landing.check is not None
            and landing.answer
            and landing.last_turn.origin.turn_id == comment.turn
        ):
            # The node's lines end with a backtick and an empty line, just before the answer.
            _, start, rest = comment.text.partition(f"`\n\n{landing.answer[:_ANSWERS_START]}")
            if start:
                return landing.last_turn.verdict or landing.check.text, (start + rest).removeprefix(
                    "`\n\n"
                )
    return "", comment.text
