"""`Request` is the node's question to a person, such as an approval; `Verdict` is the answer.

Both are stored in the row of a long run, which keeps the turn waiting meanwhile.
"""

from __future__ import annotations

from datetime import datetime
from typing import Literal, TypeAlias

from msgspec import Struct

from crewlet.turns.runs.publication import MERGE

Kind: TypeAlias = Literal["approval", "question", "loop"]


class Verdict(Struct, frozen=True, kw_only=True):
    """The outcome of a request. `by` is a human seat or an operator; empty if it expired.

    `event_id` is the message that gave it, if any. `is_withdrawal`: `by` has ended the work.
    """

    answer: Literal["yes", "no", "text", "expired"]
    at: datetime
    by: str = ""
    text: str = ""
    event_id: str = ""
    is_withdrawal: bool = False


class Request(Struct, frozen=True, kw_only=True):
    """What a person is asked.

    - `tool` and `arguments` (JSON) are the call that an approval releases.
    - `notices` counts the notice and its reminders; `notice_error` is why the last one failed.
    - `used_by` names the call that received the verdict, and `used_in` its turn.
    - `held` has the events, as JSON, that the loop guard keeps from the seat.
    - A merge has the `title` of its items, and what the `agent_said` of the work.
    """

    kind: Kind
    tool: str = ""
    arguments: str = ""
    expires_at: datetime | None = None
    notices: int = 0
    notified_at: datetime | None = None
    notice_error: str = ""
    verdict: Verdict | None = None
    used_by: str = ""
    used_in: str = ""
    held: tuple[str, ...] = ()
    title: str = ""
    agent_said: str = ""

    @property
    def waits_for_lander(self) -> bool:
        """Whether this is an answer to a merge that is not applied yet. It stays unpublished."""
        return self.tool == MERGE and self.verdict is not None and not self.used_in

    @property
    def wakes(self) -> bool:
        """Whether the end of its run starts a turn. The loop guard has no turn to resume."""
        if self.tool == MERGE:
            return False
        return self.kind != "loop" or (self.verdict is not None and self.verdict.answer == "text")

    @property
    def released(self) -> tuple[str, ...]:
        """The held events that go back to the inbox. Only a person's "no" drops them."""
        return () if self.verdict is not None and self.verdict.answer == "no" else self.held
