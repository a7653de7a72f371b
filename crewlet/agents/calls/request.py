"""One tool call, with what its caller knew when it made the call. No I/O."""

import json
from collections.abc import Mapping, Sequence, Set
from typing import Any, Final

from msgspec import Struct

from crewlet.agents.conversation.memory.log_state import (
    OpenCall,
    shortened,
)
from crewlet.agents.conversation.rows import (
    Message,
    Write,
)
from crewlet.agents.models.reply import Call
from crewlet.turns.contract.tool import Tool
from crewlet.turns.contract.tool_source import ToolSource

ARGUMENT_CHARS: Final = 300


class CallRequest(Struct, frozen=True, kw_only=True):
    """A call whose tool and arguments are known. Positions are those of rows in the log.

    - `logged`: the call's entry in the log, if the model loop made it.
    - `told`: the writes whose outcome the caller had when it chose this call.
    - `answered`: the writes whose outcome this attempt has returned by now.
    - `delivered`: the position of the last tool result that was logged for a model.
    - `max_writes`: the turn's limit of writing calls, or None if this call is exempt.
    - `context`: the messages that the calling model has read, if they are known.
    """

    call: Call
    tool: Tool
    source: ToolSource
    arguments: Mapping[str, Any]
    logged: OpenCall | None
    told: frozenset[int]
    answered: Set[int]
    delivered: int
    max_writes: int | None
    context: Sequence[Message] | None

    @property
    def by_code(self) -> bool:
        """Whether a user's Python code made the call. Only then it has no id."""
        return not self.call.id

    @property
    def shown(self) -> str:
        """The short form of the arguments for the log."""
        return shortened(json.dumps(self.arguments, ensure_ascii=False), ARGUMENT_CHARS)

    def was_told(self, write: Write) -> bool:
        """Whether the caller knew the outcome of this earlier write when it made this call.

        If it did, an equal call is meant as a new one. If not, the call repeats that write.

        A success counts as known as soon as it has been returned to any call. So if a rerun makes
        two equal calls, the first gets the first logged result and the second gets the second. An
        unknown outcome counts as known only if the caller could read it before it chose this call.
        """
        if write.status == "failed":  # a handler that starts over must be able to try again
            return self.logged is None or write.result_position <= self.delivered
        succeeded = write.status == "succeeded"
        if self.logged is None:
            return write.position in self.told or (succeeded and write.position in self.answered)
        if write.position in self.logged.told:
            return True
        return 0 < write.result_position < (self.delivered if succeeded else self.logged.position)
