"""Runs a turn with a model, which may reply and ask colleagues.

Each round is one model request. The turn ends with a reply, questions or a failure.
"""

from __future__ import annotations

import hashlib
from typing import Final

import httpx
import msgspec

from crewlet.company.endpoint import ModelEndpoint
from crewlet.errors import AskRefused
from crewlet.handlers.openai.client import Client
from crewlet.handlers.openai.errors import cut
from crewlet.handlers.openai.markup import is_call_markup
from crewlet.handlers.openai.prompt import opening
from crewlet.handlers.openai.reply import Call, Json, ModelError, ModelReply
from crewlet.handlers.openai.tools import NAMES, Ask, Reply, tools_for
from crewlet.handlers.openai.wire import tool_result
from crewlet.turn import Abandon, Ack, Misconfigured, Nak, Outcome, Turn, Unavailable

SHORTER: Final = (
    "Your last answer was cut off at the length limit and dropped. Answer more briefly."
)
CUT_OFF: Final = (
    "the model's answer was cut off at its length limit twice; "
    "raise `max_completion_tokens` or the server's context size"
)
UNREADABLE_CALL: Final = "That tool call could not be read. Call the tool again, or answer in text."
NOT_SENT: Final = "not sent, because another call failed; reply again"


class OpenAi:
    """The handler for one endpoint. CallableHandler wraps it and enforces the turn's timeout."""

    def __init__(
        self, endpoint: ModelEndpoint, transport: httpx.AsyncBaseTransport | None = None
    ) -> None:
        self._endpoint = endpoint
        self.provider = _provider(endpoint)
        self._client = Client(endpoint, transport)

    async def __call__(self, turn: Turn) -> Outcome:
        endpoint, colleagues = self._endpoint, turn.colleagues()
        rounds = _Rounds(turn, opening(turn, endpoint.system, colleagues, tools=endpoint.tools))
        tools = tools_for(colleagues)
        async with self._client.http() as http:
            for _ in range(endpoint.rounds):
                turn.checkpoint()
                found = await self._client.complete(rounds.messages, tools, http=http)
                if isinstance(found, ModelError):
                    return outcome_for(found)
                if (ended := await rounds.step(found)) is not None:
                    return ended
        return rounds.unanswered(f"the model made no reply in {endpoint.rounds} rounds")

    async def available(self) -> Unavailable | None:
        """Check without a turn whether the endpoint answers."""
        error = await self._client.available()
        return None if error is None else Unavailable(error.reason, error.retry_after_s)


def outcome_for(error: ModelError) -> Outcome:
    """Return the outcome of a turn whose model request failed."""
    reason = f"{error.reason}; {error.fix}" if error.fix else error.reason
    match error.kind:
        case "outage":
            return Unavailable(reason, error.retry_after_s)
        case "setup":
            return Misconfigured(error.reason, error.fix)
        case "declined":
            return Abandon(reason)  # every retry would be declined too
        case "too_long":
            return Nak(reason, retry=False)
    return Nak(reason)


def _provider(endpoint: ModelEndpoint) -> str:
    """Name the provider by URL, model and a digest of the key.

    The key matters because one key may be out of credit while another works.
    """
    key = endpoint.key.reveal() if endpoint.key is not None else ""
    digest = hashlib.sha256(key.encode()).hexdigest()[:16]
    return f"{endpoint.base_url} {endpoint.model} {digest}"


class _CallFailed(Exception):
    """The text tells the model what was wrong with its call."""


class _Rounds:
    """The conversation with the model during one turn."""

    def __init__(self, turn: Turn, messages: list[Json]) -> None:
        self.messages = messages
        self._turn = turn
        self._asked: dict[Ask, str] = {}
        self._was_cut = False

    async def step(self, reply: ModelReply) -> Outcome | None:
        """Act on one answer of the model. Return the outcome, or None for another round."""
        if reply.finish_reason == "length":
            return self._cut_off()
        if reply.calls:
            return await self._run_calls(reply)
        if is_call_markup(reply.text):
            self.messages += [reply.message, {"role": "user", "content": UNREADABLE_CALL}]
            return None
        return Ack(reply.text) if reply.text else self.unanswered("the model said nothing")

    def unanswered(self, reason: str) -> Ack | Nak:
        """End without a reply. That is no failure if a question went out: its answer will come."""
        if self._asked:
            return Ack("\n".join(self._asked.values()))
        return Nak(
            f"{reason}; its answer was cut off at the length limit" if self._was_cut else reason
        )

    def _cut_off(self) -> Nak | None:
        if self._was_cut:
            return Nak(CUT_OFF, retry=False)
        self._was_cut = True
        # The note joins the last message, because some servers need roles to alternate.
        self.messages[-1]["content"] += f"\n\n{SHORTER}"
        return None

    async def _run_calls(self, reply: ModelReply) -> Outcome | None:
        """Run every call. If one fails, the model gets all results and another round."""
        texts: list[str] = []
        failed = False
        self.messages.append(reply.message)
        for call in reply.calls:
            try:
                result = await self._run_call(call, texts)
            except _CallFailed as error:
                result, failed = str(error), True
            self.messages.append(tool_result(call, result))
        if failed:
            return None
        return Ack("\n\n".join(dict.fromkeys(texts) or self._asked.values()))

    async def _run_call(self, call: Call, texts: list[str]) -> str:
        """Run one call and return its result. The text of a reply is added to `texts`."""
        try:
            match call.name:
                case "reply":
                    text = msgspec.json.decode(call.arguments, type=Reply).text.strip()
                    if not text:
                        raise _CallFailed("the text of a reply is never empty")
                    texts.append(text)
                    return NOT_SENT  # the model sees a result only if the turn goes on
                case "a2a_ask":
                    return await self._ask(msgspec.json.decode(call.arguments, type=Ask))
        except AskRefused as error:
            raise _CallFailed(f"refused: {error}") from None
        except (msgspec.MsgspecError, UnicodeError, RecursionError) as error:
            why = cut(str(error))
            raise _CallFailed(f"the arguments of {call.name} do not fit: {why}") from None
        raise _CallFailed(f"there is no tool {cut(call.name)!r}; there are: {NAMES}")

    async def _ask(self, ask: Ask) -> str:
        """Ask once, also if the model repeats the question in a later round."""
        if ask not in self._asked:
            self._asked[ask] = (await self._turn.ask(ask.handle, ask.brief)).answer or ""
        return self._asked[ask]
