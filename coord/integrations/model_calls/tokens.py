"""The counts in the usage objects of clients and frameworks, under the names of `genai-prices`."""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping
from functools import reduce
from typing import Any, Final

# Anthropic counts cached input separately; the others include it.
_CACHED_INPUT: Final = ("cache_creation_input_tokens", "cache_read_input_tokens")
_BEDROCK_INPUT: Final = ("inputTokens", "cacheReadInputTokens", "cacheWriteInputTokens")
_GEMINI_INPUT: Final = ("prompt_token_count", "tool_use_prompt_token_count")
_GEMINI_OUTPUT: Final = ("candidates_token_count", "response_token_count", "thoughts_token_count")
# Where the providers' clients, LiteLLM and LangChain report each count. Pydantic AI uses the key.
_DETAILS: Final = {
    "cache_read_tokens": (
        "prompt_tokens_details.cached_tokens",
        "input_tokens_details.cached_tokens",
        "cache_read_input_tokens",
        "prompt_cache_hit_tokens",
        "input_token_details.cache_read",
        "input_token_details.priority_cache_read",
        "input_token_details.flex_cache_read",
        "input_token_details.cached_tokens",
        "cached_content_token_count",
        "cacheReadInputTokens",
    ),
    "cache_write_tokens": (
        "prompt_tokens_details.cache_write_tokens",
        "input_tokens_details.cache_write_tokens",
        "cache_creation_input_tokens",
        "input_token_details.cache_creation",
        "cacheWriteInputTokens",
    ),
    "cache_write_5m_tokens": (
        "cache_creation.ephemeral_5m_input_tokens",
        "input_token_details.ephemeral_5m_input_tokens",
    ),
    "cache_write_1h_tokens": (
        "cache_creation.ephemeral_1h_input_tokens",
        "input_token_details.ephemeral_1h_input_tokens",
        "prompt_tokens_details.cache_creation_token_details.ephemeral_1h_input_tokens",
        "cacheDetails.1h.inputTokens",
    ),
    "output_reasoning_tokens": (
        "completion_tokens_details.reasoning_tokens",
        "output_tokens_details.reasoning_tokens",
        "output_tokens_details.thinking_tokens",
        "output_token_details.reasoning",
        "output_token_details.priority_reasoning",
        "output_token_details.flex_reasoning",
        "details.reasoning_tokens",
        "thoughts_token_count",
    ),
    "input_audio_tokens": (
        "prompt_tokens_details.audio_tokens",
        "input_token_details.audio",
        "input_token_details.audio_tokens",
        "prompt_tokens_details.AUDIO.token_count",
    ),
    "output_audio_tokens": (
        "completion_tokens_details.audio_tokens",
        "output_token_details.audio",
        "output_token_details.audio_tokens",
        "candidates_tokens_details.AUDIO.token_count",
        "response_tokens_details.AUDIO.token_count",
    ),
    "cache_audio_read_tokens": (
        "input_token_details.cached_tokens_details.audio_tokens",
        "cache_tokens_details.AUDIO.token_count",
    ),
    "input_image_tokens": ("input_tokens_details.image_tokens",),
    "output_image_tokens": (
        "completion_tokens_details.image_tokens",
        "output_tokens_details.image_tokens",
        "candidates_tokens_details.IMAGE.token_count",
    ),
    "web_searches": ("server_tool_use.web_search_requests",),
}


def field(value: object, name: str) -> Any:
    """Return an attribute or an item, or None if there is none."""
    return value.get(name) if isinstance(value, Mapping) else getattr(value, name, None)


def _part(value: object, name: str) -> Any:
    """Gemini and Bedrock break a count down in a list, by modality and by lifetime."""
    if isinstance(value, list):
        named = (one for one in value if name in (field(one, "modality"), field(one, "ttl")))
        return next(named, None)
    return None if value is None else field(value, name)


def counts_of(usage: object) -> Counter[str]:
    """Return the positive counts. `input_tokens` and `output_tokens` include all other tokens."""

    def at(path: str) -> Any:
        return reduce(_part, path.split("."), usage)

    def count(*paths: str) -> int:
        return sum(int(at(path) or 0) for path in paths)

    # A gateway may add Anthropic's cache fields to `prompt_tokens`, which already includes them.
    read = count("prompt_tokens") or count("input_tokens", *_CACHED_INPUT)
    written = count("output_tokens") or count("completion_tokens")
    if not (read or written):
        read = count(*_BEDROCK_INPUT, *_GEMINI_INPUT)
        written = count("outputTokens", *_GEMINI_OUTPUT)
    # Some providers report reasoning tokens only in the total. They are billed as output.
    counts = Counter(input_tokens=read, output_tokens=max(written, count("total_tokens") - read))
    for name, paths in _DETAILS.items():
        found = map(at, (name, *paths))
        counts[name] = next((one for one in found if isinstance(one, int) and one), 0)
    by_lifetime = counts["cache_write_5m_tokens"] + counts["cache_write_1h_tokens"]
    counts["cache_write_tokens"] = max(counts["cache_write_tokens"], by_lifetime)
    # Anthropic bills every iteration, but leaves some, such as compaction, out of the top level.
    return counts | sum(map(counts_of, _iterations_in(usage)), Counter[str]())


def advisors_in(usage: object) -> list[object]:
    """Return the usage of the other models that Anthropic has consulted during a request."""
    return [one for one in _iterations_in(usage) if field(one, "type") == "advisor_message"]


def _iterations_in(usage: object) -> list[object]:
    iterations = field(usage, "iterations")
    return iterations if isinstance(iterations, list) else []
