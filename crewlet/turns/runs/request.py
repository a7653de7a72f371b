"""`Request` is the node's question to a person, such as an approval; `Verdict` is the answer.

Both are stored in the row of a long run, which keeps the turn waiting meanwhile.
"""

from datetime import datetime
from typing import Literal

from msgspec import Struct

from crewlet.turns.runs.proposal import PLAN
from crewlet.turns.runs.publication import MERGE

type Kind = Literal["approval", "question", "loop"]


class Verdict(Struct, frozen=True, kw_only=True):
    """The answer to a request to a person. It is not the verdict of a check.

    - `by` is the human seat or the operator who answered. It is empty if the request expired.
    - `event_id` is the message that gave the answer, if any.
    - `is_withdrawal` means that `by` did not answer the question, but ended the work that it was
      about.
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
    - For a merge or a plan, `title` is that of its items, and `agent_said` is the agent's summary
      of the work.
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
    def is_call(self) -> bool:
        """Whether it asks to approve a call, for which a turn waits."""
        return self.kind == "approval" and self.tool not in (MERGE, PLAN)

    @property
    def is_unread_refusal(self) -> bool:
        """Whether its call was refused or has expired, and no turn has been told that yet."""
        is_no = self.verdict is not None and self.verdict.answer != "yes"
        return self.is_call and is_no and not self.used_in

    @property
    def waits_for_lander(self) -> bool:
        """Whether a merge was answered, but the lander, which merges, has not used the answer yet.

        Until it has, the end of the run is not published.
        """
        return self.tool == MERGE and self.verdict is not None and not self.used_in

    @property
    def wakes(self) -> bool:
        """Whether the end of the request's run starts a turn of the seat.

        A merge never does, because it happens outside turns. For a plan, the tracker wakes seats.
        The loop guard has no turn to resume, so its request starts one only after a text.
        """
        if self.tool in (MERGE, PLAN):
            return False
        return self.kind != "loop" or (self.verdict is not None and self.verdict.answer == "text")

    @property
    def released(self) -> tuple[str, ...]:
        """The held events that go back to the inbox. Only a person's "no" drops them."""
        return () if self.verdict is not None and self.verdict.answer == "no" else self.held
