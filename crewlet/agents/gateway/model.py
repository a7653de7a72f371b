"""The gateway's route `/model`: a proxy between an agent program and its model provider.

It adds the API key, which the program never gets. It refuses models and web access that the seat
may not use, reserves what each request may cost, and charges the usage that the answer reports.
"""

import asyncio
import json
from collections.abc import AsyncIterator, Callable
from typing import Any, Final

import httpx2
from msgspec import Struct

from actors.tasks import cancel_and_wait
from crewlet.agents.gateway.exchange import Exchange, Refusal
from crewlet.agents.gateway.meter import Meter, RunStopped
from crewlet.agents.gateway.providers import Api
from crewlet.agents.gateway.refusals import Refusals
from crewlet.agents.gateway.requests import (
    REFUSED,
    UsageReader,
    most_output,
    other_models_in,
    read_request,
    unbounded_in,
    unknown_field,
    web_access_in,
    with_limit,
)
from crewlet.agents.gateway.upstream import NotSent, Upstream, passed_on
from crewlet.agents.models.errors import error_inside
from crewlet.agents.models.parts import RequestSizes, thinking_budget
from crewlet.agents.models.payment import Payment
from crewlet.agents.models.reply import Json, ModelError, decoded
from crewlet.common.redaction import redacted

MAX_REQUEST_BYTES: Final = 32 * 1024 * 1024
"""The largest request that is accepted. It is Anthropic's limit."""

MAX_ERROR_BYTES: Final = 64 * 1024
MAX_AT_ONCE: Final = 16
"""The most requests that are served at once. Others wait, because each is held in memory."""

ESCAPED_AT: Final = "\ufdd0\\@"
"""Stands for `@` in a program's input, until this route turns it back.

Gemini CLI takes `@word` for a file to attach unless a backslash precedes it, and then leaves the
backslash in the text. The noncharacter marks the backslashes that the node has added.
"""

_ESCAPED_AT: Final = json.dumps(ESCAPED_AT, ensure_ascii=False).strip('"').encode()
_JSON: Final = b"application/json"
_ENCODED: Final = (b"content-length", b"content-encoding")


class Provider(Struct, frozen=True, kw_only=True):
    """The provider to which a program's model requests go.

    - `key`: the API key. Without it, the program's own credentials are passed on.
    - `bearer`: a token that is sent beside the key or, for a subscription, in its place.
    - `allows`: whether the program may use the model with this name.
    - `may_browse`: whether the provider may reach other hosts for the program. If not, a request
      may have only the API's known fields and `other_fields`.
    """

    api: Api
    url: str
    key: str
    allows: Callable[[str], bool]
    bearer: str = ""
    may_browse: bool = True
    other_fields: tuple[str, ...] = ()


class ModelRoute:
    """Serves one run of a program. `failed_with` is the last request's error status, or 0."""

    def __init__(self, provider: Provider, meter: Meter, refusals: Refusals) -> None:
        self.failed_with = 0
        self._provider = provider
        self._api = provider.api
        self._meter = meter
        self._refusals = refusals
        self._upstream = Upstream()
        self._slots = asyncio.Semaphore(MAX_AT_ONCE)
        self._serving: set[asyncio.Task[Any] | None] = set()

    async def aclose(self) -> None:
        """Cut off the requests that are under way. Afterwards the meter has counted all."""
        await cancel_and_wait(*self._serving)
        await self._upstream.aclose()

    async def __call__(self, exchange: Exchange) -> None:
        self._serving.add(task := asyncio.current_task())
        try:
            async with self._slots:
                await self._serve(exchange)
        except Refusal as refusal:
            if exchange.is_answered:
                raise
            self.failed_with = refusal.status
            text = redacted(f"crewlet: {refusal}")
            error = {"type": "invalid_request_error", "code": refusal.status, "message": text}
            body = json.dumps({"type": "error", "error": error}).encode()
            await exchange.answer(refusal.status, body, _JSON)
        finally:
            self._serving.discard(task)

    async def _serve(self, exchange: Exchange) -> None:
        """Check one request, reserve its cost, and forward it. Raises Refusal."""
        path = self._api.paths.fullmatch(exchange.path)
        if path is None or exchange.method != "POST":
            raise Refusal(404, "only the provider's inference paths pass the gateway")
        body = unescaped(await exchange.whole_body(MAX_REQUEST_BYTES))
        try:
            request = read_request(body)
        except ValueError as error:
            raise Refusal(400, f"the request cannot be read: {error}") from None
        model = path.groupdict().get("model") or request.get("model")
        if not isinstance(model, str) or not model.isprintable() or not 0 < len(model) <= 200:
            raise Refusal(400, "the request names no model")
        self._check(model, request)
        if path.groupdict().get("free"):
            await self._forward(exchange, body, None)
            return
        if self._meter.has_budget and (field := unbounded_in(self._api, request)):
            raise Refusal(400, f"a budget cannot bound a request with `{field}`")
        limit = most_output(self._api, request)
        parts = RequestSizes(request)
        try:
            thinking = thinking_budget(request)
            payment = await self._meter.begin(model, parts, limit, thinking, self._provider.url)
        except RunStopped as stopped:
            raise Refusal(400, str(stopped)) from None
        reader = UsageReader(self._api)
        try:
            if self._meter.has_budget and payment.output_limit != limit:
                body = json.dumps(
                    with_limit(request, self._api.limit, payment.output_limit)
                ).encode()
            await self._forward(exchange, body, (payment, reader))
        except NotSent:
            await payment.end(REFUSED)
            raise
        finally:
            if parts.has_tools:
                self._meter.bad_reason = reader.bad_reason
            await payment.end(reader.ending())

    def _check(self, model: str, request: Json) -> None:
        """Raise Refusal if the request names a forbidden model, or has forbidden web access."""
        provider = self._provider
        for name in (model, *other_models_in(request)):
            if not provider.allows(name):
                raise Refusal(400, self._refusals.model(name))
        if provider.may_browse:
            return
        if way := web_access_in(request):
            raise Refusal(400, self._refusals.web_access(way))
        if field := unknown_field(self._api, request, provider.other_fields):
            raise Refusal(400, self._refusals.field(field))

    async def _forward(
        self, exchange: Exchange, body: bytes, paid: tuple[Payment, UsageReader] | None
    ) -> None:
        """Send the request with the key, and stream the answer back.

        `paid` is None for a free request, such as one that counts tokens.
        """
        api = self._api
        key = self._provider.key
        headers = passed_on(exchange.headers, *_ENCODED) | {b"accept-encoding": b"identity"}
        if key:
            headers[api.key_header] = (api.key_prefix + key).encode()
        else:
            own = (b"authorization", api.key_header)
            headers |= {name: value for name, value in exchange.headers if name in own}
        if bearer := self._provider.bearer:
            headers[b"authorization"] = f"Bearer {bearer}".encode()
        query = f"?{exchange.query}" if exchange.query else ""
        url = self._provider.url.rstrip("/") + exchange.path + query
        async with self._upstream.request("POST", url, headers, body) as response:
            chunks: AsyncIterator[bytes] = response.aiter_bytes()
            self.failed_with = response.status_code if response.is_error else 0
            if not response.is_success:
                if paid is not None:
                    await paid[0].end(REFUSED)
                chunks = self._error(response)
            elif paid is not None:
                chunks = self._metered(chunks, *paid)
            # A redirect would lead the program past the meter.
            answered = passed_on(response.headers.raw, *_ENCODED, b"location")
            await exchange.stream(response.status_code, answered.items(), chunks)

    async def _metered(
        self, chunks: AsyncIterator[bytes], payment: Payment, reader: UsageReader
    ) -> AsyncIterator[bytes]:
        """Pass the answer on, and count its usage.

        The payment ends before the last event goes out. Otherwise the program's next request could
        find the budget still taken by this one's reservation.
        """
        async for chunk in chunks:
            try:
                reader.feed(chunk)
            except ValueError as error:
                raise Refusal(502, str(error)) from None
            self._note(reader.error)
            if reader.is_over:
                await payment.end(reader.ending())
            yield chunk
        reader.end()
        self._note(reader.error)
        await payment.end(reader.ending())

    async def _error(self, response: httpx2.Response) -> AsyncIterator[bytes]:
        """Yield an error's body without secrets, since some providers repeat a refused key."""
        text = b""
        async for chunk in response.aiter_bytes():
            if len(text := text + chunk) > MAX_ERROR_BYTES:
                break
        self._note(error_inside(decoded(text)))
        yield redacted(text.decode(errors="replace")).encode()

    def _note(self, error: ModelError | None) -> None:
        """Stop the run if the error is the provider's safety stop."""
        if error is not None and error.is_safety_stop:
            self._meter.stop_as_unsafe(error.reason)


def escaped(text: str) -> str:
    return text.replace("@", ESCAPED_AT)


def unescaped(body: bytes) -> bytes:
    """Undo `escaped` in the JSON of a request."""
    return body.replace(_ESCAPED_AT, b"@")
