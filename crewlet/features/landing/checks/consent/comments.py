"""Applies a comment such as `crewlet approve` or "Thanks!" to the work on its item.

Such a comment is for the node, so it starts no turn of the agent. For each branch of the item (its
stored state is a `Landing`), a comment has one effect:

- `yes` or `no` approves or refuses the merge, and `courtesy` changes nothing.
- `answer` replies to another request, such as one to approve a tool call.
- `words` is any other comment. It goes to the agent as usual.

The comment is taken from the notification that it puts into the seat's mailbox, and never from the
item's history. There are two reasons. Only the notification says whether a person or their
assistant wrote it. And an old comment has no notification, so it cannot count a second time.
"""

from contextlib import aclosing, suppress
from typing import Final

from msgspec.structs import replace

from crewlet.broker.queue.decode import event_of
from crewlet.errors import CorruptEvent
from crewlet.events import Event
from crewlet.features.approvals.answers import decide, events_ahead, verdict_from
from crewlet.features.landing.checks.consent import hints
from crewlet.features.landing.checks.lineage.read_cache import ReadCache
from crewlet.features.landing.checks.lineage.threads import comments_on
from crewlet.features.landing.checks.machine import inputs
from crewlet.features.landing.checks.machine.acts import Act, CommentEffect
from crewlet.features.landing.checks.machine.comment_rules import answers_request, is_waiting
from crewlet.features.landing.checks.machine.landing import HandledComment, Landing
from crewlet.features.landing.checks.merging.controller import LandingController
from crewlet.features.work.tracker.lookup import read_item
from crewlet.features.work.tracker.queries import start_of
from crewlet.framework.skipping import skip_message
from crewlet.inbound.acts import act_in
from crewlet.sources import Notification, native
from crewlet.storage.statelog.domain import Rejected
from crewlet.storage.statelog.envelope import OPERATOR
from crewlet.storage.statelog.position import Position
from crewlet.turns.pending import PendingTurn
from crewlet.turns.runs.active import NoRun
from crewlet.turns.runs.request import Verdict
from crewlet.turns.runs.state_machine import IllegalInput

SKIP_REASON: Final = "a yes, a no or courtesy about work that waits for its merge needs no turn"


async def apply_from_messages(controller: LandingController, work: PendingTurn) -> None:
    """Apply such comments among a turn's messages, and remove those that need no turn."""
    for message in work.messages:
        if (comment := _comment_in(controller, event_of(message))) and await comment.apply():
            await skip_message(controller.host, work, message, SKIP_REASON)


async def apply_from_mailbox(controller: LandingController) -> None:
    """Take the comments that wait in the mailbox of a paused, held or busy seat."""
    host = controller.host
    keys = {
        key
        for landing in controller.landings.values()
        if is_waiting(landing)
        for key in landing.keys
    }
    handled_ids = {
        one.event_id for landing in controller.landings.values() for one in landing.handled_comments
    }
    if not keys:
        return
    async with aclosing(events_ahead(host, controller.seat)) as events:
        async for event in events:
            with suppress(CorruptEvent):
                comment = None if event.id in handled_ids else _comment_in(controller, event)
                if comment is None or comment.key not in keys:
                    continue
                if (
                    not await host.ledger.worked(controller.seat, [event.id])
                    and await comment.apply()
                ):
                    await _mark_handled(controller, event.id)


def _comment_in(controller: LandingController, event: Event) -> _Comment | None:
    """Return the event as a `_Comment` if it reports a person's comment on an item."""
    notification = event.value("notification", Notification, None)
    if notification is None or notification.source != native.TRACKER:
        return None
    has_comment = native.COMMENT_NUMBER in notification.metadata or native.comment_of(notification)
    is_persons = notification.metadata.get("author_role") == OPERATOR
    return _Comment(controller, event, notification) if has_comment and is_persons else None


async def _mark_handled(controller: LandingController, id: str) -> None:
    """Note the message as handled, so that it starts no turn when it is delivered."""
    host = controller.host
    await host.ledger.record(
        controller.seat,
        [id],
        turn_id="",
        node=host.node_id,
        at=host.clock.now(),
        fence=controller.fence,
    )


class _Comment:
    """One notification of a comment, in the mailbox of the controller's seat.

    Methods raise CrewletError.
    """

    def __init__(self, controller: LandingController, event: Event, found: Notification) -> None:
        self.key = found.conversation_identity.partition(":")[2]
        self._controller = controller
        self._host = controller.host
        self._event = event
        self._notification = found
        self._authorship = act_in(found, self._host.company())
        self._position = start_of(native.position_of(found))

    async def apply(self) -> bool:
        """Apply the comment to the item's passed branches. Return True if it needs no turn."""
        logs = self._host.state_logs
        # From now on, even a cheap read of the tracker must include this comment.
        logs.raise_floor(Position.parse(native.position_of(self._notification)))
        item = await read_item(logs, self.key, stale=True)
        landings = await self._controller.store.of_item(item.id) if item else []
        landings = [landing for landing in landings if landing.passed is not None]
        own = [landing for landing in landings if landing.seat == self._controller.seat]
        if not own and self._controller.seat in self._notification.addressed:
            return False  # the work is another seat's, and this seat is meant to read the comment
        is_unambiguous = sum(map(is_waiting, landings)) <= 1
        with suppress(Rejected, inputs.Stale):  # the item was purged, or has a new assignee
            return any(
                [
                    await self._apply_to_landing(landing, is_unambiguous=is_unambiguous)
                    for landing in own or landings
                ]
            )
        return False

    async def _apply_to_landing(self, landing: Landing, *, is_unambiguous: bool) -> bool:
        """Apply the comment to one branch, and return whether it needs no turn.

        `is_unambiguous` says that at most one branch of the item waits for its merge.
        """
        post, effect, is_reply = await self._read(landing)
        if post is None or post.parsed is None:
            return False
        # A comment that came with another change of the item needs a turn for that change.
        has_no_other_change = self._notification.event_type.startswith("comment")
        if post.parsed.meaning == "words":
            return has_no_other_change and await self._was_stored_as_answer(landing)
        # The agent gets the comment if it is for another request, which has not taken it. It also
        # does if several branches wait and the comment names no request.
        if effect == "answer" or not (is_unambiguous or post.parsed.run_id):
            effect = "words"
        # An operator who has the name of the work's seat cannot approve that work.
        if effect == "yes" and self._authorship.namesake_of == landing.seat:
            effect = "words"
        if landing.seat == self._controller.seat:
            effect = await self._earlier_answer(landing) or await self._apply(
                landing, post, effect, is_reply=is_reply
            )
            await hints.post_on_items(self._host, await self._controller.apply(landing))
        if effect == "words" or not has_no_other_change:
            return False
        # Courtesy is withheld only from a model. A user's own code may want each comment.
        return effect != "courtesy" or self._host.is_agent_or_program(self._controller.seat)

    async def _read(self, landing: Landing) -> tuple[Act | None, CommentEffect, bool]:
        """Return the post, what it does, and whether it answers the landing's request.

        The post is this comment as the item's thread has it, or None if it is not found there.
        """
        # Judge the comment as if it were new. After a crash, the landing may have noted it as taken
        # while the request is still open.
        others = tuple(one for one in landing.handled_comments if one.position != self._position)
        reads = ReadCache(self._host, exact=False)
        posts, thread = await comments_on(
            reads, replace(landing, handled_comments=others), self.key
        )
        if (post := next((one for one in posts if one.position == self._position), None)) is None:
            return None, "words", False
        # Only a new text that a verified person has written can approve or refuse.
        if not (self._authorship.person and self._authorship.said):
            return post, "courtesy" if post.handled_as == "courtesy" else "words", False
        known = next(
            (one.effect for one in landing.handled_comments if one.position == self._position), None
        )
        return post, known or post.handled_as, answers_request(landing, thread, post)

    async def _was_stored_as_answer(self, landing: Landing) -> bool:
        """Whether this comment was already stored as an approval or a refusal.

        It then stays one, even if its text would be read as an ordinary comment today.
        """
        stored_effects = (
            one.effect for one in landing.handled_comments if one.event_id == self._event.id
        )
        return next(stored_effects, await self._earlier_answer(landing)) in ("yes", "no")

    async def _earlier_answer(self, landing: Landing) -> CommentEffect | None:
        """Return the answer that an earlier delivery of this comment gave to the request."""
        run = await self._host.runs.find(landing.seat, landing.request) if landing.request else None
        if (verdict := verdict_from(self._event, run)) is None:
            return None
        return "yes" if verdict.answer == "yes" else "no"

    async def _apply(
        self, landing: Landing, post: Act, effect: CommentEffect, *, is_reply: bool
    ) -> CommentEffect:
        """Store the comment's effect, and return it. It is safe to repeat.

        If the comment replies to the landing's request (`is_reply`), an approval or a refusal goes
        to that request. Otherwise it goes to the landing. If the landing no longer accepts it, it
        counts as an ordinary comment ("words").
        """
        handled = HandledComment(post.position, effect, self._event.id)
        at = post.at if post.thread else self._event.timestamp
        if effect not in ("yes", "no"):
            await self._controller.apply(landing, inputs.CommentHandled(handled))
            return effect
        verdict = Verdict(
            answer="yes" if effect == "yes" else "no",
            at=at,
            by=post.by,
            text=post.parsed.reason if post.parsed else "",
            event_id=self._event.id,
        )
        if is_reply and await self._answer(landing, handled, verdict):
            return effect
        if handled in landing.handled_comments:
            return effect
        decided = inputs.Decided(landing.head, landing.base, verdict)
        with suppress(inputs.Stale):  # a command such as `crewlet approve` works without a request
            await self._controller.apply(landing, inputs.CommentHandled(handled, decided))
            return effect
        await self._controller.apply(
            landing, inputs.CommentHandled(replace(handled, effect="words"))
        )
        return "words"

    async def _answer(self, landing: Landing, handled: HandledComment, verdict: Verdict) -> bool:
        """Answer the open request with the verdict. Return False if it has just ended.

        The landing then gets the verdict from the request, as for any other answer
        (consent/answers.py).
        """
        await self._controller.apply(landing, inputs.CommentHandled(handled))
        try:
            run = await self._host.runs.get(landing.seat, landing.request)
            await decide(self._host.runs, run, replace(verdict, at=max(verdict.at, run.opened_at)))
        except NoRun, IllegalInput:
            return False
        return True
