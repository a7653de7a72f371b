"""Embeds with an OpenAI-compatible endpoint, within the company's budget."""

import asyncio
from collections.abc import Sequence
from typing import Final

import httpx2
import msgspec
from msgspec import Struct

from crewlet.agents.models.connections import Connections
from crewlet.agents.models.ending import RequestEnd
from crewlet.agents.models.errors import trouble
from crewlet.agents.models.payment import Payment, Request
from crewlet.agents.models.prices import PriceList, price_list
from crewlet.agents.models.reply import BYTES_PER_TOKEN, Failed, ModelError, Usage
from crewlet.common import network
from crewlet.common.redaction import redacted
from crewlet.company.sections.models import ModelSpec
from crewlet.errors import BudgetExhausted
from crewlet.events import Event, Trace
from crewlet.events.bodies import AuxiliarySpend
from crewlet.events.ids import new_id
from crewlet.events.phases import Count, Round, Spend
from crewlet.features.knowledge.vectors.embedder import MAX_NUMBERS, NotEmbedded, TextRefused
from crewlet.features.spending.budgets.reservations import Budgets
from crewlet.framework.feature import Host

REQUEST_TIMEOUT_S: Final = 60.0
PURPOSE: Final = "embeddings"


class _NotBilled(NotEmbedded):
    """The request did not reach the endpoint, or was refused."""


class _Vector(Struct):
    embedding: list[float]
    index: int = 0


class _Usage(Struct):
    prompt_tokens: Count = 0


class _Answer(Struct):
    data: list[_Vector]
    usage: _Usage | None = None


class EndpointEmbedder:
    """Computes vectors at the endpoint.

    The cost of each request is reserved in the budget before it is sent, and is recorded without a
    seat.
    """

    def __init__(self, spec: ModelSpec, host: Host, budgets: Budgets) -> None:
        self._spec = spec
        self._host = host
        self._budgets = budgets
        self._url = f"{spec.endpoint.base_url.rstrip('/')}/embeddings"
        self.model = spec.endpoint.model
        self._connections = Connections()
        self._prices: PriceList | None = None

    async def prepare(self) -> None:
        self._prices = self._prices or await price_list(self._spec)

    async def close(self) -> None:
        await self._connections.aclose()

    async def embed(self, texts: Sequence[str]) -> list[list[float]]:
        """Return a vector for each text.

        Raises TextRefused if fewer or other texts may succeed, and NotEmbedded for any other
        failure.
        """
        await self.prepare()
        size = sum(len(text.encode()) for text in texts)
        assert self._prices is not None
        request = Request(
            model=self.model,
            provider="openai",
            prices=self._prices,
            approx_tokens=size // BYTES_PER_TOKEN + 1,
            most_tokens=size + 2 * len(texts),  # a token has at least one byte
        )
        payment = Payment(request, None, self._host.clock.now, self._record, self._budgets)
        try:
            await payment.reserve(within_s=REQUEST_TIMEOUT_S)
        except BudgetExhausted as error:
            # TextRefused makes the caller try the texts one by one, and a single one may still fit.
            if len(texts) > 1:
                raise TextRefused(str(error)) from None
            raise NotEmbedded(f"{error}; raise the budget" if error.fix else str(error)) from None
        # Unless an answer or a refusal says otherwise, assume that the request may be billed.
        ending = RequestEnd(is_cut=True)
        try:
            response = await self._post(texts)
            vectors, tokens = _vectors(response, len(texts))
            ending = RequestEnd(usage=Usage(tokens))
            return vectors
        except TextRefused, _NotBilled:
            ending = RequestEnd(error_kind="rejected")
            raise
        finally:
            await payment.end(ending)

    async def _post(self, texts: Sequence[str]) -> bytes:
        key = self._spec.endpoint.key
        headers = {"Authorization": f"Bearer {key.reveal()}"} if key else {}
        request = {"model": self.model, "input": texts, "encoding_format": "float"}
        try:
            async with asyncio.timeout(REQUEST_TIMEOUT_S):
                response = await self._connections.client(headers).post(self._url, json=request)
        except (httpx2.ConnectError, httpx2.ConnectTimeout) as error:
            raise _NotBilled(f"the endpoint cannot be reached: {network.describe(error)}") from None
        except Failed as failed:
            raise _NotBilled(_error_text(failed.error)) from None
        except (httpx2.HTTPError, TimeoutError) as error:
            raise NotEmbedded(redacted(f"the endpoint gave no answer: {error!r}")) from None
        if response.status_code == 200:
            return response.content
        now = self._host.clock.now()
        found = trouble(response.status_code, response.headers, response.content, now=now)
        raise (_NotBilled if found.kind in ("outage", "setup") else TextRefused)(_error_text(found))

    def _record(self, used: Round) -> None:
        """Record what one request has cost, as an event of no seat and no turn."""
        if not used.tokens:
            return
        now = self._host.clock.now()
        spend = Spend.of([used])
        started_at = used.started_at or now
        body = AuxiliarySpend(
            turn_id="",
            agent_role="",
            purpose=PURPOSE,
            started_at=started_at,
            duration_s=(now - started_at).total_seconds(),
            rounds=(used,),
            spend=spend,
            summary=f"{PURPOSE}: {spend}",
        )
        event = Event.new(body.TYPE, id=new_id(), at=now, trace=Trace.root(), body=body)
        self._host.queue.record_soon(event)


def _error_text(error: ModelError) -> str:
    return redacted("; ".join(filter(None, (error.reason, error.fix))))


def _vectors(content: bytes, count: int) -> tuple[list[list[float]], int]:
    """Return the vectors in the order of the texts, and the tokens if the endpoint states them."""
    try:
        answer = msgspec.json.decode(content, type=_Answer)
    except (msgspec.MsgspecError, UnicodeError, RecursionError) as error:
        raise NotEmbedded(f"the endpoint's answer has no vectors: {error}") from None
    vectors = [one.embedding for one in sorted(answer.data, key=lambda one: one.index)]
    if len(vectors) != count:
        raise NotEmbedded(f"the endpoint gave {len(vectors)} vectors for {count} texts")
    if len({*map(len, vectors)}) != 1 or not 0 < len(vectors[0]) <= MAX_NUMBERS:
        raise NotEmbedded(f"the endpoint's vectors must all have one size, at most {MAX_NUMBERS}")
    return vectors, 0 if answer.usage is None else answer.usage.prompt_tokens
