"""Attributes from OpenTelemetry's semantic conventions for messaging and generative AI."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

_OF_MODEL_CALL: Final = {
    "gen_ai.provider.name": "provider",
    "gen_ai.response.model": "model",
    "gen_ai.usage.input_tokens": "input_tokens",
    "gen_ai.usage.output_tokens": "output_tokens",
    "gen_ai.usage.reasoning.output_tokens": "reasoning_tokens",
    "gen_ai.usage.cache_read.input_tokens": "cache_read_tokens",
    "gen_ai.usage.cache_write.input_tokens": "cache_write_tokens",
    "gen_ai.usage.cache_creation.input_tokens": "cache_write_tokens",  # its earlier name
}
# The conventions' names for the providers that `genai-prices` and the frameworks name otherwise.
_PROVIDERS: Final = {
    **dict.fromkeys(("amazon_bedrock", "aws", "bedrock"), "aws.bedrock"),
    "azure": "azure.ai.openai",
    **dict.fromkeys(("google", "google-gla", "google_genai"), "gcp.gemini"),
    **dict.fromkeys(("google-cloud", "google-vertex", "google_vertexai"), "gcp.vertex_ai"),
    "mistral": "mistral_ai",
    **dict.fromkeys(("grok", "x-ai", "xai"), "x_ai"),
}


def messaging(operation: str, queue: str) -> dict[str, str | int | bool]:
    """Return the attributes of a `send` or `process` span. `queue` may be empty."""
    attributes: dict[str, str | int | bool] = {
        "messaging.system.name": "coord",
        "messaging.system": "coord",  # its earlier name, which many backends still expect
        "messaging.operation.name": operation,
        "messaging.operation.type": operation,
    }
    if queue:
        attributes["messaging.destination.name"] = queue
    return attributes


def model_call(call: Mapping[str, Any], requested_model: str) -> tuple[str, dict[str, str | float]]:
    """Return the name and the attributes of the span for the fields of a coord.v1.ModelCall."""
    attributes = {name: call[field] for name, field in _OF_MODEL_CALL.items() if call[field]}
    if provider := _PROVIDERS.get(call["provider"]):
        attributes["gen_ai.provider.name"] = provider
    attributes["gen_ai.operation.name"] = "chat"
    if model := requested_model or call["model"]:
        attributes["gen_ai.request.model"] = model
    if call["nano_usd"] is not None:
        attributes["coord.cost.usd"] = call["nano_usd"] / 10**9
    return f"chat {model}".strip(), attributes
