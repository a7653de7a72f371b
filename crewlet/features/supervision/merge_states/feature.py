"""Adds the merge states of items to a node. The rest of this package is imported on first use.

An item's merge state says whether its work merges by itself, will ask a person, or is held. Lists
and the board show it, and a person is told when their act changes it.
"""

import asyncio
from collections import deque
from collections.abc import Mapping, Sequence
from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING, Final, override

from crewlet import topics
from crewlet.broker.queue.decode import CHAT, conversation_identity
from crewlet.common.chores import Chore
from crewlet.company import Company
from crewlet.events import Event, types
from crewlet.features.approvals.grammar import AUTOMERGE
from crewlet.features.landing.checks.recording import mentions
from crewlet.features.landing.checks.recording.recorder import Recorder
from crewlet.features.landing.checks.storage.acts import IN_CONVERSATIONS, conversation_key
from crewlet.features.work.wakes.singleton import WakeSingleton
from crewlet.framework.feature import Host, Parts
from crewlet.framework.merge_states import Effect, MergeState, MergeStates
from crewlet.framework.retrying import BackgroundRetrier
from crewlet.inbound.acts import act_of
from crewlet.sources.chats import CHATS
from crewlet.sources.native import TRACKER, Delivery
from crewlet.storage.statelog.domain import Rejected
from crewlet.storage.statelog.envelope import OPERATOR
from crewlet.storage.statelog.refusals import LogRefusal

if TYPE_CHECKING:
    from crewlet.features.supervision.merge_states.service import MergeStateService

CATCH_UP_S: Final = 10.0
"""How long after a change a node that has shown states reads them again, in the background.

Otherwise the first list in the morning would pay for all changes of the night.
"""

MANY_ITEMS: Final = 50
"""With more open items, all states are read right after a start or a revision.

With fewer, the first list reads them so quickly that no person notices.
"""

AFTER_REVISION_S: Final = 0.1
"""The wait before that read, in which the node's other parts take up the revision."""

MAX_REMEMBERED_MESSAGES: Final = 100
"""How many messages are remembered, so that one which wakes several seats gets one notice."""


class NodeStates(MergeStates):
    """Passes calls on to the `MergeStateService`, which reads and caches the states.

    The service is created on first use. The checks here keep it from being imported and asked for
    the many messages that cannot affect any item.
    """

    def __init__(self, host: Host) -> None:
        self._host = host
        self._recorder = host.use(Recorder)
        self._service: MergeStateService | None = None
        self.changed = asyncio.Event()
        self.revised = asyncio.Event()
        self._posting = BackgroundRetrier("merge-effect", host.closers)
        self._answered_ids: deque[str] = deque(maxlen=MAX_REMEMBERED_MESSAGES)

    def _in_use(self) -> MergeStateService | None:
        """Return the service, or None if the company has no tracker or merges nothing."""
        has_tracker = any(one.name == TRACKER for one in self._host.state_logs.domains())
        if not (has_tracker and self._host.company().has_merges):
            return None
        if self._service is None:
            from crewlet.features.supervision.merge_states.service import MergeStateService

            self._service = MergeStateService(self._host, self.changed)
            # Tell the cache of this node's own writes at once. The store's watch would report them
            # only after the person's command has returned.
            self._recorder.listeners.append(self._service.cache.note_row)
        return self._service

    @override
    async def of(self, keys: Sequence[str]) -> Mapping[str, MergeState]:
        return await service.of(keys) if (service := self._in_use()) else {}

    @override
    async def watch(self, verb: str, args: Mapping[str, object]) -> Effect | None:
        text = str(args.get("text", ""))
        is_approval = verb == "workspace.decide" or str(args.get("run_id")).startswith("approval-")
        if is_approval and text == "yes":  # the command's own note says what an approval does
            return None
        if verb == "send" and not args["automerge"]:
            has_keys = mentions.keys_of(text, self._host.company())
            name = str(args["conversation"]).removeprefix(CHAT)
            has_work = self._may_have_work(str(args["handle"]), name and CHAT + name)
            if not (has_keys or has_work or AUTOMERGE in text):
                return None  # most tasks bear on no item
        return await service.watch(verb, args) if (service := self._in_use()) else None

    async def catch_up(self) -> None:
        """Refresh the cached states, if any were ever asked for."""
        if self._service is not None and (service := self._in_use()):
            await service.catch_up()

    async def follow(self, company: Company) -> None:
        self.revised.set()

    async def read_ahead(self) -> None:
        """Fill the cache before a list asks for it, if there are more than MANY_ITEMS."""
        if not self._host.company().has_merges:
            return
        from crewlet.features.work.tracker.reads.ancestry import OPEN_ITEMS, listed_by

        has_many = len(await listed_by(self._host.state_logs, OPEN_ITEMS)) > MANY_ITEMS
        if has_many and (service := self._in_use()):
            await service.catch_up()

    def _may_have_work(self, handle: str, conversation: str) -> bool:
        """Whether any work may have begun in the conversation, so that a message can hold it."""
        return bool(conversation) and self._recorder.has_act_log(handle, conversation)

    def on_message(self, topic: str, event: Event) -> None:
        """Tell the cache of a message to a seat, because even an unread one can change a state.

        If a person wrote it in a chat, reply there with its effect on the merge states.
        """
        if event.type not in (types.TASK_ASSIGNED, types.EXTERNAL_NOTIFICATION):
            return
        company = self._host.company()
        if not company.has_merges or not (seat := topics.handle_of(topic)):
            return
        conversation = conversation_identity(event)
        if self._service is not None and conversation:
            key = IN_CONVERSATIONS.stored_key(conversation_key(seat, conversation))
            self._service.cache.note_change(key)
        act = act_of(event, company, if_said=True) if event.source in CHATS else None
        if act is None or not act.person or act.id in self._answered_ids:
            return
        may_affect_work = self._may_have_work(seat, conversation) or mentions.keys_in(
            event, seat, company
        )
        if (may_affect_work or AUTOMERGE in act.said) and (service := self._in_use()):
            from crewlet.features.supervision.merge_states import notices

            self._answered_ids.append(act.id)
            reply = partial(notices.in_chat, self._host, service, seat, event, act)
            self._posting.start(reply, waits_s=(0.0,))

    async def on_tracker_change(self, delivery: Delivery) -> None:
        """Reply to a person's change of an item, if it has come from a forge."""
        has_forge = any(spec.forge for spec in self._host.company().workspaces.values())
        is_change_by_person = delivery.role == OPERATOR and delivery.changes
        if has_forge and is_change_by_person and (service := self._in_use()):
            from crewlet.features.supervision.merge_states import notices

            with suppress(LogRefusal, Rejected):  # an error must not hold up the waking of seats
                await notices.on_forge(self._host, service, delivery)


async def setup(host: Host) -> Parts:
    states = NodeStates(host)
    host.use(WakeSingleton).listen_to(TRACKER, states.on_tracker_change)
    chores = (
        Chore("merge-states", states.catch_up, None, wake=states.changed, linger_s=CATCH_UP_S),
        Chore(
            "all-merge-states",
            states.read_ahead,
            None,
            wake=states.revised,
            linger_s=AFTER_REVISION_S,
        ),
    )
    return Parts(
        chores=chores, follow=(states.follow,), listeners=(states.on_message,), provides=(states,)
    )
