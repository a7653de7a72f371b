"""What a node knows of an unfinished erasure, and which other conversations must wait for it.

An erasure deletes one conversation: its messages, its turns, its log, and the lessons and episodes
that the seat has drawn from it. The log of another conversation may have a copy of such a lesson,
or share its storage with the erased log. The erasure rewrites each such log, and no turn may write
to it meanwhile. This module says which messages and runs would. No I/O.

A log is named after its conversation. If a turn has no conversation, its log is named after the
turn's first event.
"""

from actors.delivery import ReceivedMessage
from crewlet.broker.queue.decode import RUN_ENDS, event_of
from crewlet.events import types
from crewlet.node.erasure.row import Progress
from crewlet.turns.context import event_of_log, log_of_event
from crewlet.turns.pending import PendingTurn
from crewlet.turns.runs.state_machine import Run


class OpenErasure:
    """An erasure in which this node has something left to do.

    - `row` is the erasure's stored progress, as this node has last seen it.
    - `scope` has the ids of all that belongs to the erased conversation. They are stored apart from
      the row, in batches whose names are in `row.pages`. Until they are read, `scope` has only the
      conversation's name.
    - `pages` names the batches that `scope` was read from, or is None before the first read. If it
      differs from `row.pages`, more ids were found, and `scope` must be read again.
    - `rewritten` has the logs of other conversations that are to be rewritten, as (seat, log name).
      A log stays in it after its rewrite.
    - `is_withheld` is true once this node gives the erased lessons and episodes to no turn.
    - `delays` has the handles of the seats of which a message has had to wait for this erasure.
    """

    def __init__(self, row: Progress) -> None:
        self.row = row
        self.pages: tuple[str, ...] | None = None
        self.scope = row.empty_scope()
        self.rewritten: set[tuple[str, str]] = set()
        self.is_withheld = False
        self.delays: set[str] = set()

    def rewrites_log_of(self, handle: str, message: ReceivedMessage) -> bool:
        """Whether the message's turn would write to one of the logs that this erasure rewrites."""
        if not self.rewritten:
            return False  # without the cost of decoding the message
        if message.conversation:
            return (handle, message.conversation) in self.rewritten
        if event_of(message).type not in (types.A2A_MESSAGE, *RUN_ENDS):
            return (handle, log_of_event(message.id)) in self.rewritten
        return self._rewrites_any_event_log(handle)

    def rewrites_log_of_run(self, run: Run) -> bool:
        if conversation := run.origin.conversation_identity:
            return (run.handle, conversation) in self.rewritten
        return self._rewrites_any_event_log(run.handle)

    def _rewrites_any_event_log(self, handle: str) -> bool:
        """Whether any of the seat's logs to rewrite is named after an event.

        A colleague's reply or a run's end continues the log of an earlier turn. Without a
        conversation, only the store knows which log that is, so any such log counts.
        """
        # `event_of_log` returns the event's id, or None for the log of a conversation.
        event_ids = (event_of_log(name) for seat, name in self.rewritten if seat == handle)
        return any(event_ids)

    def waits_for(self, work: PendingTurn) -> bool:
        """Whether this turn of another conversation must end before the erasure can go on."""
        return any(self.rewrites_log_of(work.seat.handle, one) for one in work.partition.messages)
