"""What a node knows of an unfinished erasure, and which other conversations it concerns. No I/O."""

from actors.delivery import ReceivedMessage
from crewlet.broker.queue.decode import RUN_ENDS, event_of
from crewlet.company import Company
from crewlet.events import types
from crewlet.node.erasure.row import Progress
from crewlet.turns.context import event_of_log, log_of_event
from crewlet.turns.pending import PendingTurn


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
        # It continues the log of an earlier message, which only the store names.
        return any(seat == handle and event_of_log(name) for seat, name in self.rewritten)

    def waits_for(self, work: PendingTurn, company: Company) -> bool:
        """Whether this turn of another conversation must end before the erasure can go on."""
        handle = work.seat.handle
        return handle in self.row.held and (
            has_shared_state(company, handle)
            or any(self.rewrites_log_of(handle, one) for one in work.partition.messages)
        )


def has_shared_state(company: Company, handle: str) -> bool:
    """Whether an erasure of the seat's lessons must hold all its conversations.

    Each session of an agent program is dropped. In a repository, a turn may begin with the log
    of the conversation that has made its branch.
    """
    seat, workspace = company.seat(handle), company.workspaces.get(handle)
    handler = seat and company.handler_of(seat)
    return bool((handler and handler.program) or (workspace and workspace.repo))
