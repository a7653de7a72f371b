"""What a node knows of an unfinished erasure, and which other conversations it concerns. No I/O."""

from actors.delivery import ReceivedMessage
from crewlet.broker.queue.decode import RUN_ENDS, event_of
from crewlet.events import types
from crewlet.node.erasure.row import Progress
from crewlet.turns.context import event_of_log, log_of_event
from crewlet.turns.pending import PendingTurn
from crewlet.turns.runs.state_machine import Run


class OpenErasure:
    """An erasure in which this node has something left to do.

    - `scope` was read from the stored pages that `pages` names. Until that read, it has only the
      conversation's name.
    - `rewritten` has the seat and name of each log of another conversation that must be rewritten.
    - `is_withheld` is true once this node gives the erased lessons and episodes to no turn.
    - `delays` has the seats of which a message has had to wait for this erasure.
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
        if message.conversation or not self.rewritten:
            return (handle, message.conversation) in self.rewritten
        if event_of(message).type not in (types.A2A_MESSAGE, *RUN_ENDS):
            return (handle, log_of_event(message.id)) in self.rewritten
        return self._rewrites_unnamed_log(handle)

    def rewrites_log_of_run(self, run: Run) -> bool:
        if conversation := run.origin.conversation_identity:
            return (run.handle, conversation) in self.rewritten
        return self._rewrites_unnamed_log(run.handle)

    def _rewrites_unnamed_log(self, handle: str) -> bool:
        """Whether any rewritten log of the seat is named after a message instead of a conversation.

        A reply or a run's end may continue such a log, and only the store knows which one.
        """
        return any(seat == handle and event_of_log(name) for seat, name in self.rewritten)

    def waits_for(self, work: PendingTurn) -> bool:
        """Whether this turn of another conversation must end before the erasure can go on."""
        return any(self.rewrites_log_of(work.seat.handle, one) for one in work.partition.messages)
