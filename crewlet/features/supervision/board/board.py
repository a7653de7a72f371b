"""Skips a seat's waiting messages, and ends its requests, if their item no longer needs them.

It reads each item as it is now, because a person may have closed it since the message was sent.
rules.py decides.
"""

from contextlib import suppress
from typing import Final

from msgspec.structs import replace

from actors.delivery import ReceivedMessage
from crewlet.broker.queue.decode import event_of
from crewlet.errors import StoreUnavailable
from crewlet.events import Event, types
from crewlet.features.delegation.a2a.store import ChannelStore
from crewlet.features.knowledge.learning.in_turn import TurnLessons
from crewlet.features.knowledge.learning.teaching import may_teach
from crewlet.features.outbound.failure import PostFailed
from crewlet.features.supervision.board.rules import PURGED, ROUTE, Cause, Rules, describe_ending
from crewlet.features.work.tracker.answers import ItemComments
from crewlet.features.work.tracker.eligibility import ELIGIBILITY, Act, Eligibility, OfSeat
from crewlet.features.work.tracker.lookup import note_id
from crewlet.features.work.tracker.queries import Show
from crewlet.features.work.tracker.reads.questions import SHOW
from crewlet.features.work.tracker.results import Detail
from crewlet.features.work.tracker.schema import STREAM, pack_position
from crewlet.features.work.tracker.writes.commands import ADD_COMMENT, AddComment
from crewlet.framework.domains.seats import is_agent
from crewlet.framework.feature import Host
from crewlet.framework.skipping import skip_message
from crewlet.inbound.acts import act_in
from crewlet.inbound.recipients import matches
from crewlet.sources import Notification
from crewlet.sources.mentions import mentions
from crewlet.sources.native import FOLLOWED, NODE, PART, POSITION, TRACKER
from crewlet.storage.statelog.answers import Freshness, Level
from crewlet.storage.statelog.domain import Rejected
from crewlet.storage.statelog.envelope import SYSTEM, Author
from crewlet.storage.statelog.position import Position
from crewlet.turns.build import build_turn
from crewlet.turns.contract.turn import TurnEvent
from crewlet.turns.messages.coalesce import coalesce
from crewlet.turns.messages.constituent import Constituent, lenient_constituent_of
from crewlet.turns.pending import PendingTurn
from crewlet.turns.runs.active import NoRun
from crewlet.turns.runs.events import ENDS
from crewlet.turns.runs.request import Verdict
from crewlet.turns.runs.state_machine import IllegalInput, Run, Used

ALREADY_READ: Final = "the running turn has read this change"
WITHDRAWN: Final = "withdrawn"


class MessageFilter:
    """Reads items from the tracker, and applies `Rules` to a seat's messages and requests.

    Its reads raise CrewletError while the tracker or the store does not answer.
    """

    def __init__(self, host: Host) -> None:
        self._host = host

    async def rules(self, key: str, seat: str, level: Level = "stale") -> Rules:
        """Read the item, and return the rules for this seat's work on it.

        An unknown item counts as open, and a purged one as ended by an operator.
        """
        unknown = Eligibility(key=key, seat=seat, state="todo")
        try:
            answer = await self._host.state_logs.read(
                ELIGIBILITY,
                OfSeat(key=key, seat=seat),
                surface="rest",
                freshness=self._freshness(level),
            )
        except Rejected as missing:
            if not missing.details.get("purged"):
                return Rules(unknown, self._is_agent)
            purge = Act(self._host.clock.now(), 0, "an operator", "", PURGED, "", "")
            return Rules(
                Eligibility(key=key, seat=seat, state=PURGED, acts=(purge,)), self._is_agent
            )
        self._host.state_logs.raise_floor(answer.position)  # `detail` must not be older
        return Rules(answer.value, self._is_agent)

    async def detail(self, key: str) -> Detail:
        answer = await self._host.state_logs.read(
            SHOW, Show(key=key), surface="rest", freshness=self._freshness("stale")
        )
        return answer.value

    def _freshness(self, level: Level) -> Freshness:
        return Freshness(level=level, min_position=self._host.state_logs.floors.of(STREAM))

    def _is_agent(self, name: str) -> bool:
        return is_agent(self._host.company(), name)

    async def cause_of(self, event: TurnEvent | Constituent, seat: str) -> Cause:
        """Return why and when this event would make the seat work, as a `Cause`.

        The answer of a person or a colleague gets the time of its question, because it continues
        the work that asked. So if the item was closed after the question, the answer is overruled
        too.
        """
        metadata = event.metadata
        if event.type in ENDS:
            run = await self._host.runs.find(seat, str(metadata.get("run_id")))
            return Cause(at=event.timestamp if run is None else run.opened_at)
        if event.type == types.A2A_MESSAGE:
            stored = await ChannelStore(self._host.store).get(str(metadata.get("channel_id")))
            return Cause(at=event.timestamp if stored is None else stored.channel.opened_at)
        if event.type != types.EXTERNAL_NOTIFICATION:
            return Cause(at=event.timestamp)
        if event.source != TRACKER:
            notification = Notification(
                source=event.source,
                event_type=event.event_type,
                verdict="wake",
                sender=event.sender,
                metadata=metadata,
            )
            act = act_in(notification, self._host.company())
            by_person = act.person and act.is_talk
            return Cause(at=event.timestamp, reason=FOLLOWED, is_automatic=not by_person)
        position = Position.parse(metadata[POSITION])
        self._host.state_logs.raise_floor(position)
        return Cause(
            at=event.timestamp,
            position=pack_position(position),
            reason=str(metadata.get("reason")),
            sender=event.sender,
            part=str(metadata.get(PART, "")),
            mentions=seat in map(str.lower, mentions(event.body)),
            to_others=bool(metadata.get("addressed")) and not event.addressed,
            is_notice=metadata.get("author_role") == SYSTEM
            and event.event_type.startswith("comment"),
        )

    async def skip_needless(self, work: PendingTurn, key: str) -> None:
        """Take the messages out of `work` that, as the item is now, need no turn."""
        seat = work.seat.handle
        causes = [
            await self.cause_of(lenient_constituent_of(event_of(one)), seat)
            for one in work.messages
        ]
        rules = await self.rules(key, seat)
        note_ids = [note_id(cause.position) for cause in causes]
        read_notes = await self._host.ledger.worked(seat, note_ids, work.partition.fence)
        for message, cause in zip(work.messages, causes, strict=True):
            event = event_of(message)
            if not cause.position:  # the message is not a change in the tracker
                continue
            has_begun = (message.delivery.count or 1) > 1
            if act := rules.overruling(cause):
                # If an earlier attempt has begun the work, it gets a turn that stops at once. That
                # turn keeps what was done.
                why = "" if has_begun else describe_ending(act, key)
            elif note_id(cause.position) in read_notes and not rules.item.is_asked:
                why = ALREADY_READ
            else:
                why = rules.why_needless(self._with_route(cause, event, seat))
            if rules.goal_to_ask_about and not (why or has_begun):
                why = await self._ask_about_goal(rules, event)
            if why:
                if rules.item.state != PURGED:
                    await self._keep_lessons(work, message, key)
                await skip_message(self._host, work, message, why)

    async def _ask_about_goal(self, rules: Rules, event: Event) -> str:
        """Ask a person whether the seat should still do this part of a dropped goal.

        Return why the event starts no turn, or '' if there is no one to ask. The answer wakes the
        seat.
        """
        key, seat = rules.item.key, rules.item.seat
        if not (people := self._host.approvers_to_ask(seat)):
            return ""
        why = f"{key} is a part of {rules.goal_to_ask_about}, which was dropped"
        text = f"{why}. Should {seat} still do it? Answer yes, or else drop {key}."
        if not (await self.detail(key)).has_open_question(NODE, people[0], text):
            by = Author(name=NODE, role=SYSTEM, seat=seat, turn=event.id)
            question = AddComment(key=key, text=text, ask=people[0])
            written = await self._host.state_logs.write(ADD_COMMENT, question, by=by)
            if written.outcome == "unknown":
                raise StoreUnavailable(f"the broker did not confirm the question on {key}")
        return why

    async def _keep_lessons(self, work: PendingTurn, message: ReceivedMessage, key: str) -> None:
        """Keep the `remember:` lines of a message that gets no turn.

        A lesson is for all of the seat's work, so it counts whatever became of this item.
        """
        trigger = coalesce([event_of(message)])
        lessons = self._host.find(TurnLessons)
        if lessons is None or not may_teach(trigger.constituents[0].body):
            return
        turn = build_turn(
            (message,), trigger, seat=work.seat, company="", trace=trigger.trace, deadline=None
        )
        for text in await lessons.learn_without_turn(replace(turn, turn_id="")):
            with suppress(PostFailed):
                await self._host.use(ItemComments).notice(work.seat.handle, key, text, message.id)

    def _with_route(self, cause: Cause, event: Event, seat: str) -> Cause:
        """Change the reason from FOLLOWED to ROUTE if one of the seat's routes matches the event.

        The rules skip more messages for FOLLOWED than for ROUTE. A seat must not miss what its
        routes ask for just because it also follows the item.
        """
        notification = event.value("notification", Notification, None)
        routes = (route for route in self._host.company().routes if route.to == seat)
        if (
            cause.reason == FOLLOWED
            and notification
            and any(matches(one, notification) for one in routes)
        ):
            return replace(cause, reason=ROUTE)
        return cause

    async def withdraw_if_overruled(self, run: Run, key: str) -> None:
        """Withdraw the run's request if the work on the item `key` was ended after it was made."""
        origin = run.origin
        # A seat that helps a colleague is judged by the item's rules for the seat that asked first.
        is_help = not origin.conversation_identity and origin.chain
        rules = await self.rules(key, origin.chain[0] if is_help else run.handle)
        if act := rules.overruling(Cause(at=run.opened_at)):
            await self.withdraw(run, act, key)

    async def withdraw(self, run: Run, ending: Act, key: str) -> None:
        """End a request to a person, whose answer could no longer have an effect."""
        why = describe_ending(ending, key)
        verdict = Verdict(answer="no", at=self._host.clock.now(), by=ending.by, is_withdrawal=True)
        with suppress(NoRun, IllegalInput):
            await self._host.runs.decide(run, verdict, f"The request was withdrawn: {why}.")
            # Use the refusal up. If the work resumes, the same tool call then opens a new request.
            await self._host.runs.apply(run, Used(WITHDRAWN, WITHDRAWN))
