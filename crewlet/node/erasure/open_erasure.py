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

    - `scope` was read from `pages`. Until then it has only the conversation's name.
    - `rewritten` are the seats and names of the other logs that are written again.
    - `is_withheld` says that this node hands none of its lessons and episodes to a turn.
    - `delays` are the seats with a message that has waited for it.
    """

    def __init__(self, row: Progress) -> None:
        self.row = row
        self.pages: tuple[str, ...] | None = None
        self.scope = row.empty_scope()
        self.rewritten: set[tuple[str, str]] = set()
        self.is_withheld = False
        self.delays: set[str] = set()

    def rewrites_log_of(self, handle: str, message: ReceivedMessage) -> bool:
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
        """For work that continues the log of an earlier message, which only the store names."""
        return any(seat == handle and event_of_log(name) for seat, name in self.rewritten)

    def waits_for(self, work: PendingTurn) -> bool:
        """Whether this turn of another conversation must end before the erasure can go on."""
        return any(self.rewrites_log_of(work.seat.handle, one) for one in work.partition.messages)
