"""Prepares the turn of an agent that reviews a colleague's commit, and reads its verdict.

The reviewer (`workspace.reviewer`) gets a checkout of that commit, and answers in a comment on the
item.
"""

from collections.abc import Sequence
from typing import Final

from msgspec.structs import replace

from crewlet import topics
from crewlet.agents.job import job_of
from crewlet.agents.prompt import FeatureBriefing
from crewlet.agents.tools.limits import cut
from crewlet.broker.queue.decode import event_of
from crewlet.features.approvals.grammar import read_answer
from crewlet.features.landing.checks.git.diff import diff_of
from crewlet.features.landing.checks.git.runner import workspaces_of
from crewlet.features.landing.checks.machine import sentences
from crewlet.features.landing.checks.machine.landing import AgentReview, Landing
from crewlet.features.landing.checks.people.tracker_reader import TrackerReader
from crewlet.features.landing.checks.storage.landings import LandingStore
from crewlet.features.work.tracker import reviews
from crewlet.features.work.tracker.lookup import item_of, read_item
from crewlet.features.work.tracker.queries import start_of
from crewlet.features.work.tracker.replaced import replaced_texts
from crewlet.features.work.tracker.results import CommentView, Detail
from crewlet.framework.feature import Host
from crewlet.framework.skipping import skip_message
from crewlet.sources.native import FOLLOWED, NODE, POSITION, TRACKER
from crewlet.storage.statelog.position import Position
from crewlet.turns.contract.turn import Turn, state_of
from crewlet.turns.messages.constituent import lenient_constituent_of
from crewlet.turns.pending import PendingTurn

MAX_DIFF_CHARS: Final = 24_000

# -- its turn --------------------------------------------------------------------------


async def prepare(host: Host, turn: Turn) -> bool:
    """If the turn is a reviewer's, give it a checkout of the commit, and return True."""
    if (landing := await _reviewed_landing(host, turn.seat.handle, item_of(turn))) is None:
        return False
    state = state_of(turn)
    state.reviews = landing.head
    state.item_branch = f"crewlet/{turn.seat.handle}/review-{landing.head[:12]}"
    return True


async def _reviewed_landing(host: Host, handle: str, key: str) -> Landing | None:
    """Return the item's branch that the seat `handle` reviews or has reviewed, or None.

    A finished review does not count if the seat has become the item's assignee.
    """
    if not key or (item := await read_item(host.state_logs, key, stale=True)) is None:
        return None
    for landing in await LandingStore(host.store).of_item(item.id):
        is_its_reviewer = (
            landing.agent_review is not None
            and landing.agent_review.reviewer == handle != landing.seat
        )
        if is_its_reviewer and (landing.open_review or item.assignee != handle):
            return landing
    return None


async def briefing(host: Host, turn: Turn) -> FeatureBriefing:
    """Return the briefing of a reviewer's turn: its instructions, the answer and the diff."""
    landing = await _reviewed_landing(host, turn.seat.handle, item_of(turn))
    if (
        landing is None
        or landing.head != state_of(turn).reviews
        or (review := landing.open_review) is None
    ):
        return FeatureBriefing()
    item = await TrackerReader(host, exact=False).item(review.key)
    if (question := _question(review, item.comments)) is None or question.answered_in:
        return FeatureBriefing()
    repository = await workspaces_of(turn).repository(job_of(turn).spec)
    diff = await diff_of(repository, landing.work.start, landing.head, binary=False)
    chars_left = MAX_DIFF_CHARS
    patches: dict[str, str] = {}
    # The smallest patches get their share first, so that a huge one cannot crowd them out.
    for file in sorted(diff.files, key=lambda one: len(one.patch)):
        share = chars_left // (len(diff.files) - len(patches))
        patches[file.path] = cut(file.patch.decode(errors="replace"), share)
        chars_left -= min(share, len(patches[file.path]))
    facts = await replaced_texts(host.state_logs, review.key)
    facts += [
        f"The answer of {landing.seat}:\n{landing.answer}\n",
        f"The diff from {diff.start[:7]}:",
    ]
    facts += [patches[file.path] for file in diff.files]
    if diff.more_files:
        facts.append(f"[{diff.more_files} more files are not shown]")
    return FeatureBriefing(
        sentences.for_reviewer(landing, review, question.number), "\n".join(facts)
    )


# -- its verdict -----------------------------------------------------------------------


async def verdict_on(host: Host, landing: Landing, review: AgentReview) -> AgentReview | None:
    """Return the review with its verdict, or None while the reviewer may still give one.

    An overdue review gets the verdict `none`. An exact read of the tracker is costly, so it only
    confirms what a cheap one has found.
    """
    known = await TrackerReader(host, exact=False).item(review.key)
    is_overdue = await _is_overdue(host, landing, review.reviewer)
    if verdict_in(known.comments, review) is None and not is_overdue:
        return None
    item = await TrackerReader(host, exact=True).item(review.key)
    given = verdict_in(item.comments, review)
    return replace(review, verdict="none") if given is None and is_overdue else given


def verdict_in(comments: Sequence[CommentView], review: AgentReview) -> AgentReview | None:
    """Return the review with the verdict in these comments, or None if it is not answered.

    If a person answers in their own words, anything but a plain "yes" counts as a refusal.
    """
    if (question := _question(review, comments)) is None or not question.answered_in:
        return None
    replies = reviews.replies_to(question, comments)
    (answer,) = [one for one in replies if one.number == question.answered_in]
    # The node has closed the question, or another agent than the reviewer has answered it.
    if answer.by == NODE or (answer.turn and answer.by != review.reviewer):
        return replace(review, verdict="none")
    is_yes = answer.choice == question.options[0]
    if not answer.choice and not answer.turn:
        is_yes = read_answer(answer.text).answer == "yes"
    own = (one for one in replies if one.by == answer.by and one.number <= answer.number)
    reason = cut("\n\n".join(one.text for one in own), sentences.MAX_REASON_CHARS)
    return replace(review, verdict="yes" if is_yes else "no", by=answer.by, reason=reason)


def _question(review: AgentReview, comments: Sequence[CommentView]) -> CommentView | None:
    """Return the latest comment that asks for a review of the commit `review.commit`."""
    questions = (one for one in reversed(comments) if reviews.is_review(one))
    return next(
        (one for one in questions if one.options == reviews.options_for(review.commit)), None
    )


async def _is_overdue(host: Host, landing: Landing, reviewer: str) -> bool:
    """Whether the review has taken too long, and the reviewer's mailbox is empty.

    A reviewer that is busy, paused or held still has the question in its mailbox, and may answer.
    """
    waited_s = (host.clock.now() - landing.changed_at).total_seconds()
    if not 0 < host.company().approvals.stalled_after_s <= waited_s:
        return False
    boxes = await host.broker.list(topics.inbox(reviewer))
    return not any(box.waiting + box.in_flight for box in boxes)


# -- who is woken ----------------------------------------------------------------------


async def skip_needless(host: Host, work: PendingTurn) -> None:
    """Remove from a turn's messages the notifications about a review that need no turn."""
    seat = work.seat.handle
    for message in work.messages:
        event = event_of(message)
        facts = lenient_constituent_of(event).metadata
        source, _, key = message.conversation.partition(":")
        if source != TRACKER or POSITION not in facts:
            continue
        host.state_logs.raise_floor(Position.parse(facts[POSITION]))
        items = TrackerReader(host, exact=False)
        item = await items.item(key)
        number = await items.comment_at(key, start_of(facts[POSITION]))
        if why := _why_needless(item, seat, number, facts.get("reason") == FOLLOWED):
            await skip_message(host, work, message, why)


def _why_needless(item: Detail, seat: str, number: str, only_follows: bool) -> str:
    """Return why the notification of the comment `number` needs no turn of `seat`, or ''."""
    if number in reviews.for_the_node(item.comments):
        return "the node acts on a review, and wakes the author after a no"
    questions = [one for one in item.comments if reviews.is_review(one) and one.ask == seat]
    if any(str(one.number) == number and one.answered_in for one in questions):
        return "the review is over"
    if questions and only_follows and item.assignee != seat:
        return "a reviewer is woken only when it is addressed"
    return ""
