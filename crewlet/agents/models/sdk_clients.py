"""Calls Claude and Gemini through their vendors' SDKs, which sign in and find the endpoint.

Bodies and events pass as plain JSON, because the SDKs' types drop what they do not know. The SDKs
take seconds to import, so that happens in a thread.
"""

import asyncio
import importlib
import os
import re
from abc import abstractmethod
from collections.abc import Callable, Mapping
from typing import Any, Final

import httpx2

from crewlet.agents.models import anthropic_wire, gemini_wire
from crewlet.agents.models.answers.streams import object_in
from crewlet.agents.models.base_client import BaseClient, Wire, without_key
from crewlet.agents.models.errors import cut
from crewlet.agents.models.exceptions import classified
from crewlet.agents.models.installed import not_installed
from crewlet.agents.models.reply import Json, ModelError
from crewlet.common import network
from crewlet.company.sections.models import BASE_URLS, ModelSpec

_KEY_FOR_FIELD: Final = {
    "temperature": "temperature",
    **dict.fromkeys(("max_tokens", "max_output_tokens"), "max_completion_tokens"),
    **dict.fromkeys(
        ("thinking", "effort", "thinking_level", "Thinking level", "reasoning_effort"),
        "reasoning_effort",
    ),
}
"""For each request field that a vendor's error may name, its key in the company file."""

_VERSION_IN_BODY: Final = ("bedrock", "vertexaianthropic")
"""The providers that take Anthropic's API version in the request's body, and not in a header."""

_ONLY_IN_BETA: Final = re.compile(r"-(latest|preview|exp)\b")
"""Marks the names that the Gemini API may lack in `v1`, which is its SDK's default."""


class SdkClient(BaseClient):
    """A client whose library is imported and set up at the first request."""

    def __init__(
        self, spec: ModelSpec, wire: Wire, transport: httpx2.AsyncBaseTransport | None
    ) -> None:
        super().__init__(spec.endpoint, wire, transport)
        self._provider = spec.provider
        self._sdk: Any = None
        self._loading = asyncio.Lock()

    @abstractmethod
    def _create(self) -> Any:
        """Import the library and return its client."""

    async def load(self) -> ModelError | None:
        """Create the SDK's client on first use. Returns the set-up error if that fails."""
        async with self._loading:
            try:
                if not self._sdk:
                    network.trust_in_libraries()  # a cloud's login has a client of its own
                    self._sdk = await asyncio.to_thread(self._create)
            except ImportError as error:
                return not_installed(self._provider, error.name or "")
            except Exception as error:
                fix = classified(error).fix or "check the model's keys"
                return without_key(ModelError("setup", cut(str(error)), fix), self._key)
        return None

    def _settings(self, fields: Json) -> Mapping[str, str]:
        return _KEY_FOR_FIELD

    def _url(self, variable: str) -> str | None:
        """Return `base_url`, else the value of this variable, else None for the SDK's default."""
        return self._endpoint.base_url or os.environ.get(variable) or None


class ClaudeClient(SdkClient):
    """Claude at Anthropic, Amazon Bedrock, Vertex AI or Microsoft Foundry.

    The variables are those that any-llm-sdk reads for these providers.
    """

    def __init__(self, spec: ModelSpec, transport: httpx2.AsyncBaseTransport | None) -> None:
        super().__init__(spec, anthropic_wire, transport)
        self._version = spec.anthropic_version

    def _create(self) -> Any:
        import anthropic

        # The SDK must not retry: crewlet tries a fallback model, or holds the seat and tries later.
        options: Json = {"http_client": self._connections.client(), "max_retries": 0}
        # We build the body for this API version, so it replaces the SDK's default version.
        headers = {"anthropic-version": self._version}
        if self._provider not in _VERSION_IN_BODY:
            options["default_headers"] = headers
        key = self._key or None
        getenv = os.environ.get
        if self._provider == "bedrock":
            importlib.import_module("botocore")  # the SDK needs it only once a stream has begun
            url = self._url("AWS_ENDPOINT_URL_BEDROCK_RUNTIME")
            return anthropic.AsyncAnthropicBedrock(api_key=key, base_url=url, **options)
        if self._provider == "azureanthropic":
            url = self._url("AZURE_ANTHROPIC_API_BASE")
            options |= (
                {"base_url": url} if url else {"resource": getenv("AZURE_ANTHROPIC_RESOURCE")}
            )
            key = key or getenv("AZURE_ANTHROPIC_API_KEY")
            return anthropic.AsyncAnthropicFoundry(api_key=key, **options)
        if self._provider == "anthropic":
            url = self._url("ANTHROPIC_BASE_URL")
            if key and (url or "").rstrip("/") != BASE_URLS["anthropic"]:
                headers["x-api-key"] = key  # not each gateway reads the SDK's bearer token
            return anthropic.AsyncAnthropic(api_key=key, base_url=url, **options)
        if not (project := getenv("GOOGLE_CLOUD_PROJECT")):
            raise ValueError("the node's variable GOOGLE_CLOUD_PROJECT is not set")
        region = getenv("GOOGLE_CLOUD_LOCATION")
        url = self._url("VERTEXAI_ANTHROPIC_API_BASE")
        # `global` is the default, because single regions offer no model newer than Sonnet 4.6.
        return anthropic.AsyncAnthropicVertex(
            project_id=project, region=region or "global", base_url=url, **options
        )

    async def _list_models(self) -> object:
        if self._provider != "anthropic":
            return None
        return await self._sdk.get("/v1/models", cast_to=object)

    async def _send(
        self, fields: Json, stream: bool, on_event: Callable[[Json], None]
    ) -> Json | None:
        from anthropic import AsyncStream

        if self._provider in _VERSION_IN_BODY:
            fields = fields | {"anthropic_version": self._version}
        events = await self._sdk.post(
            "/v1/messages", cast_to=object, body=fields, stream=True, stream_cls=AsyncStream[object]
        )
        async with events:
            kind = events.response.headers.get("content-type", "")
            if "stream" not in kind:  # none was asked for, or a gateway has ignored that
                return object_in(await events.response.aread())
            async for event in events:
                on_event(event)
        return None


class GeminiClient(SdkClient):
    """Gemini in Google's Gemini API or in Vertex AI."""

    def __init__(self, spec: ModelSpec, transport: httpx2.AsyncBaseTransport | None) -> None:
        super().__init__(spec, gemini_wire, transport)
        folder = "publishers/google/models" if spec.provider == "vertexai" else "models"
        name = spec.endpoint.model
        self._path = name if "/" in name else f"{folder}/{name}"

    def _create(self) -> Any:
        from google import genai

        is_vertex = self._provider == "vertexai"
        options = genai.types.HttpOptions(
            base_url=self._url("VERTEXAI_API_BASE" if is_vertex else "GOOGLE_GEMINI_BASE_URL"),
            httpx_async_client=self._connections.client(),
            client_args={"trust_env": False},  # for its synchronous client, which is not used
        )
        if not is_vertex and _ONLY_IN_BETA.search(self._endpoint.model):
            options.api_version = "v1beta"
        key = None if is_vertex else self._key or None
        return genai.Client(vertexai=is_vertex, api_key=key, http_options=options)

    async def _list_models(self) -> object:
        if self._provider == "vertexai":
            return None
        return await self._sdk._api_client.async_request("get", "models", {})

    async def _send(
        self, fields: Json, stream: bool, on_event: Callable[[Json], None]
    ) -> Json | None:
        api = self._sdk._api_client  # the SDK's public methods convert the body
        if not stream:
            response = await api.async_request("post", f"{self._path}:generateContent", fields)
            return object_in((response.body or "").encode())
        path = f"{self._path}:streamGenerateContent?alt=sse"
        async for chunk in await api.async_request_streamed("post", path, fields):
            if event := object_in(chunk.body.encode()):
                on_event(event)
        return None
