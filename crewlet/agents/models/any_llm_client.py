"""The client for providers that have none of their own here. It uses any-llm-sdk.

It does not stream. No other module imports that library.
"""

import contextlib
import inspect
from collections.abc import Callable
from typing import Any

from msgspec import structs

from crewlet.agents.models import openrouter
from crewlet.agents.models.openai import wire
from crewlet.agents.models.reply import Json
from crewlet.agents.models.sdk_clients import SdkClient
from crewlet.company.sections.models import ModelSpec


class AnyLlmClient(SdkClient):
    """The client of one model."""

    def __init__(self, spec: ModelSpec) -> None:
        endpoint = structs.replace(spec.endpoint, stream=False)
        super().__init__(structs.replace(spec, endpoint=endpoint), wire, None)

    def _create(self) -> Any:
        from any_llm import AnyLLM
        from any_llm.exceptions import UnsupportedParameterError

        arguments = self._provider, self._key or None, self._endpoint.base_url or None
        # The chain and the seat's hold decide about retries, not the vendor's client.
        with contextlib.suppress(UnsupportedParameterError):
            return AnyLLM.create(*arguments, max_retries=0, unified_exceptions=True)
        return AnyLLM.create(*arguments, unified_exceptions=True)

    async def _close(self) -> None:
        """Close the vendor's client inside the library, which has no `close` of its own."""
        client = getattr(self._sdk, "client", None)
        self._sdk = None
        close = getattr(client, "aclose", None) or getattr(client, "close", None)
        if close is not None and inspect.isawaitable(closing := close()):
            await closing

    async def _list_models(self) -> object:
        return await self._sdk.alist_models()

    async def _send(self, fields: Json, stream: bool, on_event: Callable[[Json], None]) -> Json:
        if self._provider == "openrouter":
            fields = openrouter.with_cache_marks(fields)
        # Not every provider has `tool_choice: none`, and all know `max_tokens`.
        names = {"max_completion_tokens": "max_tokens"}
        asked = {names.get(key, key): one for key, one in fields.items() if key != "tool_choice"}
        answer = await self._sdk.acompletion(**asked)
        found: Json = answer.model_dump(exclude_none=True)
        for choice in found.get("choices", ()):
            if isinstance(reasoning := choice.get("message", {}).get("reasoning"), str):
                choice["message"]["reasoning_content"] = reasoning
        return found
