"""`Caller` is the turn or the operator that waits for an MCP tool call.

It gets the server's reports of progress, and answers the questions that the server asks meanwhile.
"""

from collections.abc import Callable, Mapping, Sequence
from contextlib import AbstractAsyncContextManager
from pathlib import Path

from msgspec import Struct

from crewlet.agents.tools.forms import CANCEL, Form, Reply, reply_to


class Scope(Struct, frozen=True):
    """The turn for which a server is used. An operator has no turn.

    - `confined`: puts a command into the sandbox of the `checkout`. It may raise SeatBlocked.
    - `open`: yields a scope with its own `checkout` and `confined`, for as long as one server runs.
    - `hosts`: the hosts that this sandbox would reach.
    - `variables`: those that name the sandbox's home and tools.
    """

    turn_id: str = ""
    conversation: str = ""
    checkout: Path | None = None
    confined: Callable[[Sequence[str]], Sequence[str]] = tuple
    open: Callable[[], AbstractAsyncContextManager[Scope]] | None = None
    hosts: tuple[str, ...] = ()
    variables: Mapping[str, str] = {}


class Caller:
    """A caller that cannot wait for a person. It gives `answers` in order, and then cancels.

    - `unanswered`: the first question that it has cancelled.
    - `fault`: why one of `answers` did not fit its question.
    - `key`: names the call among those that wait for an answer.
    - `continues`: the server already has the call. If that call has ended, it must not be repeated.
    - `instance`: an id that changes when the called server restarts; empty if it has no session.
    """

    def __init__(self, scope: Scope | None = None, answers: Sequence[str] = ()) -> None:
        self.scope = scope or Scope()
        self._answers = answers
        self.unanswered: Form | None = None
        self.fault = ""
        self.key = ""
        self.continues = False
        self.instance = ""

    def on_progress(self, text: str) -> None:
        """Called with each report of the server."""

    def reply(self, form: Form, number: int) -> Reply | None:
        """Answer the call's question `number`, counted from 0. After None, the call waits."""
        if number < len(self._answers):
            try:
                return reply_to(form, self._answers[number])
            except ValueError as error:
                self.fault = str(error)
        self.unanswered = self.unanswered or form
        return CANCEL
