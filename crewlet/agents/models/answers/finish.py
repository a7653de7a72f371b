"""Says whether a model's answer is whole, from its finish reason. No I/O.

Every API and every adapter asks `finish_of`. A reason that is not listed here counts as broken. A
server that aborts a request may still send half a sentence with status 200, and each server has its
own word for that, so the bad reasons cannot be listed.
"""

from collections.abc import Collection, Iterator, Mapping
from typing import Any, Final, Literal

from crewlet.agents.models.errors import cut

type Finish = Literal["whole", "cut", "declined", "broken"]
"""`cut` at a limit of tokens, `declined` by the model or a filter, `broken` in any other way."""

CONTEXT_FULL: Final = "model_context_window_exceeded"

_WHOLE: Final = (
    *("stop", "tool_calls", "function_call"),  # OpenAI, llama.cpp, Ollama, vLLM, SGLang, Gemini
    *("end_turn", "stop_sequence", "tool_use"),  # Anthropic, Bedrock
    *("eos", "eos_token"),  # Together; Hugging Face TGI, watsonx
    *("complete", "tool_call"),  # Cohere; the second also pydantic-ai and LangChain
    "completed",  # the Responses API
    "end",  # some gateways
)
_CUT: Final = ("length", "max_tokens", "max_output_tokens", "model_length", CONTEXT_FULL)
_DECLINED: Final = (
    *("content_filter", "refusal"),  # OpenAI, Anthropic
    *("content_filtered", "guardrail_intervened"),  # Bedrock
    *("safety", "recitation", "blocklist", "prohibited_content", "spii", "model_armor"),  # Gemini
    *("image_safety", "image_recitation", "image_prohibited_content"),
    "sensitive",  # Z.ai
    "error_toxic",  # Cohere
)

_BROKEN: Final = (
    *("error", "abort", "aborted", "cancelled", "failed", "incomplete", "timeout", "repetition"),
    *("insufficient_system_resource", "network_error", "pause_turn", "malformed_model_output"),
    *("malformed_function_call", "unexpected_tool_call", "too_many_tool_calls", "other"),  # Gemini
)
"""These are listed only to overrule a router or a program that reports a good end for them."""

_NO_REASON: Final = ("null", "none")
"""Some servers write the missing reason of a stream's earlier pieces as a text."""

REASONS: Final[Mapping[str, Finish]] = {
    **dict.fromkeys((*_WHOLE, *_NO_REASON), "whole"),
    **dict.fromkeys(_BROKEN, "broken"),
    **dict.fromkeys(_CUT, "cut"),
    **dict.fromkeys(_DECLINED, "declined"),
}

STREAM_ENDED: Final = "the endpoint's stream ended before the answer"


def finish_of(reason: str | None) -> Finish:
    """Classify a finish reason, in any letter case.

    A missing reason counts as whole. So the caller must first check that the reply has ended
    properly, and was not just cut off.
    """
    if not reason:
        return "whole"
    if reason.lower().startswith("content_filter:"):  # Gemini's chat completions add the cause
        return "declined"
    return REASONS.get(reason.lower(), "broken")


def stated(reason: object) -> str:
    """Return the reason as a text, or '' if the server gives none."""
    return "" if not reason or str(reason).lower() in _NO_REASON else str(reason)


def is_known_as_bad(reason: str | None) -> bool:
    return finish_of(reason) != "whole" and not _is_unknown(reason)


def _is_unknown(reason: str | None) -> bool:
    return finish_of(reason) == "broken" and str(reason).lower() not in REASONS


def deciding(earlier: str | None, later: str | None) -> str:
    """Return the reason that counts if a stream has sent two.

    The later one counts, unless the earlier was not whole: `stop` after `abort` is still `abort`.
    """
    return stated(earlier) if finish_of(earlier) != "whole" else stated(later) or stated(earlier)


def _native_reason(choice: Mapping[str, Any]) -> str:
    """Return the provider's own reason that a router passes on, if that is known to be bad.

    OpenRouter and LiteLLM turn some into `stop`. Each provider has its own words for a good end.
    """
    further = choice.get("provider_specific_fields")
    holders = (choice, further if isinstance(further, dict) else {})
    reasons = (stated(one.get("native_finish_reason")) for one in holders)
    return next(filter(is_known_as_bad, reasons), "")


def reason_in(event: dict[str, Any]) -> str:
    """Return the finish reason in an answer or in an event of its stream, or ''."""
    for holder, key in _reason_fields(event):
        return deciding(holder.get(key) and str(holder[key]), _native_reason(holder))
    return ""


def as_declared(reason: str, whole_reasons: Collection[str]) -> str:
    """Return `stop` for an unknown reason that the model's entry has declared as whole."""
    is_declared = reason.lower() in (one.lower() for one in whole_reasons)
    return "stop" if is_declared and _is_unknown(reason) else reason


def apply_declared(event: dict[str, Any], whole_reasons: Collection[str]) -> None:
    """Apply `as_declared` to the finish reason in an answer or in an event of its stream."""
    for holder, key in _reason_fields(event) if whole_reasons else ():
        if isinstance(reason := holder.get(key), str):
            holder[key] = as_declared(reason, whole_reasons)


def _reason_fields(event: dict[str, Any]) -> Iterator[tuple[dict[str, Any], str]]:
    """Yield the object and the key at which the event has its finish reason, in any of the APIs."""
    for name, key in (("choices", "finish_reason"), ("candidates", "finishReason")):
        if isinstance(value := event.get(name), list) and value and isinstance(value[0], dict):
            yield value[0], key
    for holder in (event, event.get("delta")):
        if isinstance(holder, dict) and "stop_reason" in holder:
            yield holder, "stop_reason"
    for holder in (event, event.get("response")):
        if isinstance(holder, dict) and "output" in holder:
            yield holder, "status"


def broken_off(reason: str | None) -> str:
    """Describe a `broken` ending for a person."""
    return f"the model's answer broke off: its finish reason is {cut(repr(reason))}"


def fix_for(reason: str | None) -> str:
    """Return the advice for a `broken` ending, or '' if its reason is known to be bad."""
    fix = "if the server ends a whole answer so, add that word to the model's `whole_reasons`"
    return fix if _is_unknown(reason) else ""
