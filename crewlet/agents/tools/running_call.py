"""One call of a tool at an MCP server, with the server's progress reports and questions.

During a call, the server may ask for input with a `Form`. The call runs in its own asyncio task, so
it can outlast the turn while a person answers.
"""

import asyncio
import contextvars
from collections import deque
from collections.abc import Callable, Coroutine
from contextlib import suppress
from typing import Any, Final

from crewlet.agents.tools.caller import Caller
from crewlet.agents.tools.forms import CANCEL, Form, Reply
from crewlet.agents.tools.limits import Overdue
from crewlet.turns.contract.tool import ToolResult

MAX_QUESTIONS: Final = 10
"""The most questions that a server may ask in one call. Further ones are cancelled."""

CANCEL_TIMEOUT_S: Final = 2.0
"""How long a cancelled request may take to tell the server."""

CURRENT: Final[contextvars.ContextVar[RunningCall]] = contextvars.ContextVar("running_call")
"""The call that a callback of the `mcp` package belongs to, where the transport shows that."""


class RunningCall:
    """Starts `request`, which passes on the server's messages to `on_progress` and `ask`.

    `answered` counts the server's questions that have got a reply.
    """

    def __init__(self, request: Callable[[RunningCall], Coroutine[Any, Any, ToolResult]]) -> None:
        self.answered = 0
        self._questions: deque[tuple[Form, asyncio.Future[Reply]]] = deque()
        self._progress = ""
        self._changed = asyncio.Event()
        context = contextvars.copy_context()
        context.run(CURRENT.set, self)
        self.task = asyncio.create_task(request(self), context=context)
        self.task.add_done_callback(self._on_end)

    async def on_progress(self, progress: float, total: float | None, message: str | None) -> None:
        done = f"{progress:g} of {total:g}" if total else f"{progress:g}"
        self._progress = f"{done}, {message}" if message else done
        self._changed.set()

    async def ask(self, form: Form) -> Reply:
        """Wait until a caller replies to the server's question."""
        if self.answered + len(self._questions) >= MAX_QUESTIONS or self.task.done():
            return CANCEL
        reply = asyncio.get_running_loop().create_future()
        self._questions.append((form, reply))
        self._changed.set()
        result: Reply = await reply
        return result

    async def wait(self, caller: Caller, timeout_s: float, most_s: float) -> ToolResult | Form:
        """Return the result, or the question that the caller cannot answer yet.

        Each report of progress starts `timeout_s` again, up to `most_s` in all. Raises Overdue and
        the request's errors.
        """
        loop = asyncio.get_running_loop()
        deadline = loop.time() + timeout_s
        last = loop.time() + max(timeout_s, most_s)
        reason = f"did not answer within {timeout_s:g} s (`timeout_s`)"
        while not self.task.done():
            self._changed.clear()
            if (form := self._answer(caller)) is not None:
                return form
            if self._progress:
                caller.on_progress(self._progress)
                self._progress = ""
                deadline = min(loop.time() + timeout_s, last)
                if deadline == last and most_s > timeout_s:
                    reason = f"did not finish within {most_s:g} s (`max_timeout_s`)"
            if loop.time() >= deadline:
                raise Overdue(reason)
            with suppress(TimeoutError):
                async with asyncio.timeout_at(deadline):
                    await self._changed.wait()
        return self.task.result()

    async def cancel(self) -> None:
        if self.task.cancel():
            await asyncio.wait([self.task], timeout=CANCEL_TIMEOUT_S)

    def _answer(self, caller: Caller) -> Form | None:
        """Let the caller answer the waiting questions. Return the first that it cannot, or None."""
        while self._questions:
            form, waiting = self._questions[0]
            if not waiting.done():  # the server may have withdrawn it
                if (reply := caller.reply(form, self.answered)) is None:
                    return form
                waiting.set_result(reply)
                self.answered += 1
            self._questions.popleft()
        return None

    def _on_end(self, task: asyncio.Task[ToolResult]) -> None:
        if not task.cancelled():
            task.exception()  # marks an error as seen: the turn may never come back to read it
        for _, waiting in self._questions:
            if not waiting.done():
                waiting.set_result(CANCEL)
        self._changed.set()
