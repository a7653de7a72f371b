"""Names a model's provider as OpenTelemetry's gen_ai conventions do."""

from typing import Final

from crewlet.company.model_names import family_of

_NAMES: Final = {
    "azure": "azure.ai.inference",
    "azureanthropic": "azure.ai.inference",
    "azureopenai": "azure.ai.openai",
    "bedrock": "aws.bedrock",
    "gemini": "gcp.gemini",
    "mistral": "mistral_ai",
    "vertexai": "gcp.vertex_ai",
    "vertexaianthropic": "gcp.vertex_ai",
    "watsonx": "ibm.watsonx.ai",
    "xai": "x_ai",
}
_MAKERS: Final = {"claude": "anthropic", "gpt": "openai", "gemini": "gemini"}


def provider_name(provider: str, model: str) -> str:
    """A handler's own round may name no provider; then the model's maker stands for it."""
    provider = provider or _MAKERS.get(family_of(model)[0], "unknown")
    return _NAMES.get(provider, provider)
