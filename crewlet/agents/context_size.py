"""Recognises a context that is too small, from a request's size and the server's count. No I/O."""

from typing import Final

from msgspec.structs import replace

from crewlet.agents.limits import Progress
from crewlet.agents.models.reply import ModelError

SMALLEST_CONTEXT: Final = 2000
"""Tokens. Servers that cut a prompt without an error do so at 2,048 tokens or more."""

SMALL_CONTEXT: Final = 16_000
"""Tokens. Below this, the prompt and a few files fill the context, and `doctor` warns."""

CONTEXT_STEP: Final = 2048
"""Tokens. Typical context sizes are multiples of this."""

GROWTH_BYTES: Final = 2000
"""Text of this size always adds tokens."""

FIX_TRUNCATED: Final = (
    "raise the server's context (Ollama: OLLAMA_CONTEXT_LENGTH), or state it in `context_tokens`"
)
FIX_SMALL: Final = (
    "start the server with more: OLLAMA_CONTEXT_LENGTH=32768, or llama.cpp's -c 32768"
)
FIX_FIXED: Final = (
    "use a larger context, or shorten the prompt: `read` and `write` of each tool server, "
    "`work_tools`, `page_tools`, `artifact_tools`, `memory`, `system`"
)


def with_count(progress: Progress, text_bytes: int, tokens: int) -> Progress:
    """Record how many tokens the server counted for a request of `text_bytes`.

    If the request has grown and the count has not, the earlier pair stays, for `is_truncated`.
    """
    if tokens > progress.read_tokens or text_bytes < progress.read_bytes:
        return replace(progress, read_tokens=tokens, read_bytes=text_bytes)
    return progress


def is_truncated(progress: Progress, text_bytes: int, tokens: int) -> bool:
    """Whether the server seems to have cut the prompt without an error.

    `tokens` is its count for a request of `text_bytes`. Either of two signs is enough:

    - The count is a typical context size, and too low for the text.
    - The request has grown since an earlier one, and the count has not. A lower count may come from
      another model's tokenizer, so it must be too low for any tokenizer.
    """
    is_typical_context_size = tokens > 0 and -tokens % CONTEXT_STEP <= 1  # also one below it
    if is_typical_context_size and text_bytes > 5 * tokens:
        return True
    count_has_not_grown = 0 < tokens <= progress.read_tokens
    if not count_has_not_grown or progress.read_tokens < SMALLEST_CONTEXT:
        return False
    # The most text that this count can explain. An unchanged count is the stronger sign of a cut.
    most_bytes = tokens * (3 if tokens == progress.read_tokens else 6)
    return text_bytes >= max(progress.read_bytes + GROWTH_BYTES, most_bytes)


def fixed_prompt_error(parts: dict[str, int], context_tokens: int, cause: ModelError) -> ModelError:
    """The error of a seat whose every request is too long. `parts` has tokens by description."""
    sizes = ", ".join(f"{name} {tokens:,}" for name, tokens in parts.items() if tokens)
    context = f"context of {context_tokens:,} tokens" if context_tokens else "context"
    reason = f"the seat's fixed prompt fills the model's {context} (about: {sizes}); {cause.reason}"
    return ModelError("setup", reason, FIX_FIXED)
