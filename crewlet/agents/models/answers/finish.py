"""Says whether a model's answer is whole, from its finish reason. No I/O.

Every API and every adapter asks `finish_of`. A reason that is not listed here counts as broken. A
server that aborts a request may still send half a sentence with status 200, and each server has its
own word for that, so the bad reasons cannot be listed.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final, Literal, TypeAlias

from crewlet.agents.models.errors import cut

Finish: TypeAlias = Literal["whole", "cut", "declined", "broken"]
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

REASONS: Final[Mapping[str, Finish]] = {
    **dict.fromkeys(_WHOLE, "whole"),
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


def deciding(earlier: str | None, later: str | None) -> str:
    """Return the reason that counts if a stream has sent two.

    The later one counts, unless the earlier was not whole: `stop` after `abort` is still `abort`.
    """
    return (earlier if finish_of(earlier) != "whole" else later or earlier) or ""


def broken_off(reason: str | None) -> str:
    """Describe a `broken` ending for a person."""
    return f"the model's answer broke off: its finish reason is {cut(repr(reason))}"
