"""Decides which tokens a model request is charged for, also if it was cut off. No I/O.

The provider's own count is used if there is one. Otherwise it is estimated from what was sent and
what arrived, so that no budget is passed unseen.
"""

from typing import Final

from msgspec import Struct, structs

from crewlet.agents.models import anthropic_wire, gemini_wire
from crewlet.agents.models.answers.finish import is_known_as_bad, reason_in
from crewlet.agents.models.openai.wire import reported_cost, usage_in
from crewlet.agents.models.reply import BYTES_PER_TOKEN, Json, ModelError, ModelReply, Usage

_OUTPUT_FIELDS: Final = ("delta", "choices", "candidates", "content", "output")
"""Where the events and whole answers of the four APIs have what the model wrote."""

_NOT_WRITTEN: Final = frozenset(
    {"type", "role", "id", "status", "signature", "thoughtSignature", "encrypted_content"}
    | {"finish_reason", "finishReason", "stop_reason", "safetyRatings", "logprobs"}
)
"""Fields inside those that are not the model's text, and so do not count as output."""

_AFTER_SENDING: Final = ("ReadError", "ReadTimeout", "RemoteProtocolError", "TimeoutError")
_BEFORE_SENDING: Final = ("ConnectError", "ConnectTimeout", "PoolTimeout", "ProxyError")


class RequestEnd(Struct, frozen=True, kw_only=True):
    """What is known when a request is over.

    - `usage`, `cost_usd`: what the provider stated.
    - `output_bytes`: the size of the text that arrived.
    - `is_cut`: the provider may have worked on the request, but no whole answer came. A request
      with an `error_kind` that was not cut was refused, or never sent.
    - `model`: the model that the answer names.
    - `side_work`: further steps that the provider bills beside `usage`, each with its model.
    """

    usage: Usage = Usage()
    cost_usd: float | None = None
    output_bytes: int = 0
    is_cut: bool = False
    stop_reason: str = ""
    error_kind: str = ""
    model: str = ""
    side_work: tuple[tuple[str, Usage], ...] = ()

    @property
    def is_estimated(self) -> bool:
        """Whether the answer was cut off, or has succeeded without a count of its input."""
        return self.is_cut or not (self.error_kind or self.usage.input_tokens)

    def counted(self, sent_tokens: int) -> Usage:
        """Return the usage to charge.

        An estimate has the stated input, or else `sent_tokens`, and at least the output that
        arrived.
        """
        if not self.is_estimated:
            return self.usage
        return structs.replace(
            self.usage,
            input_tokens=self.usage.input_tokens or sent_tokens,
            # A stream's first event states an output of 1, and only its last corrects that.
            output_tokens=max(self.usage.output_tokens, self.output_bytes // BYTES_PER_TOKEN),
        )


class ReceivedAnswer:
    """What has arrived of an answer, in any of the APIs.

    `reply` is set if the request was cancelled while only the end of its stream was missing.
    `bad_reason` is its finish reason if that is known to be bad, and otherwise empty."""

    def __init__(self) -> None:
        self.reply: ModelReply | ModelError | None = None
        self.bad_reason = ""
        self._counts: Json = {}
        self._model = ""
        self._output_bytes = 0

    def add_counts(self, event: Json) -> None:
        """Take only what an answer says about its bill."""
        inner = event.get("message") or event.get("response")
        holder = inner if isinstance(inner, dict) else event
        if isinstance(counts := holder.get("usage") or holder.get("usageMetadata"), dict):
            self._counts |= {name: value for name, value in counts.items() if value}
        if isinstance(model := holder.get("model") or holder.get("modelVersion"), str):
            self._model = model

    def add(self, event: Json) -> None:
        """Take an event of a stream, or an answer in one piece."""
        self.add_counts(event)
        if is_known_as_bad(reason := reason_in(event)):
            self.bad_reason = reason
        left = [event[name] for name in _OUTPUT_FIELDS if name in event]
        while left:
            if isinstance(found := left.pop(), str):
                self._output_bytes += len(found.encode(errors="replace"))
            elif isinstance(found, list):
                left += found
            elif isinstance(found, dict):
                left += (one for name, one in found.items() if name not in _NOT_WRITTEN)

    @property
    def has_begun(self) -> bool:
        return bool(self._counts or self._output_bytes)

    @property
    def usage(self) -> Usage:
        counts = self._counts
        if "promptTokenCount" in counts:
            return gemini_wire.usage_in(counts)
        if "prompt_tokens" in counts:
            return usage_in(counts, "prompt_tokens", "completion_tokens")
        if "input_tokens_details" in counts:
            return usage_in(counts, "input_tokens", "output_tokens")
        return anthropic_wire.usage_in(counts)

    def whole(self, stop_reason: str) -> RequestEnd:
        """Return the `RequestEnd` of an answer that has arrived in full."""
        return RequestEnd(
            usage=self.usage,
            cost_usd=reported_cost(self._counts),
            output_bytes=self._output_bytes,
            stop_reason=stop_reason,
            model=anthropic_wire.fallback_in(self._counts) or self._model,
            side_work=tuple(anthropic_wire.side_work_in(self._counts)),
        )

    def cut(self, error_kind: str) -> RequestEnd:
        """Return the `RequestEnd` of an answer that has broken off."""
        return structs.replace(self.whole(""), is_cut=True, error_kind=error_kind)


def was_sent(error: BaseException | None) -> bool:
    """Whether a connection failed only after the request had left, so that it may be billed.

    It goes by names, because each SDK wraps the errors of its own HTTP library.
    """
    names: list[str] = []
    while error is not None and len(names) < 10:
        names.append(type(error).__name__)
        error = error.__cause__
    if any(name in _BEFORE_SENDING for name in names):
        return False
    return any(name in _AFTER_SENDING for name in names)
