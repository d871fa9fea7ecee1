"""The counts in the usage objects of clients and frameworks, under the names of `genai-prices`."""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping
from typing import Any, Final

# Anthropic counts cached input separately; the others include it.
_CACHED_INPUT: Final = ("cache_creation_input_tokens", "cache_read_input_tokens")
_BEDROCK_INPUT: Final = ("inputTokens", "cacheReadInputTokens", "cacheWriteInputTokens")
_GEMINI_INPUT: Final = ("prompt_token_count", "tool_use_prompt_token_count")
_GEMINI_OUTPUT: Final = ("candidates_token_count", "response_token_count", "thoughts_token_count")
SEARCH_ITEMS: Final = {"web_search_call": "web_searches", "file_search_call": "storage_searches"}
"""The items of OpenAI's output that are billed one by one, and the names of their counts."""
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
        "total_cached_tokens",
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
        "total_thought_tokens",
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


def field(value: Any, name: str) -> Any:
    """Return an attribute or an item, or None if there is none."""
    if value is None:
        return None
    is_mapping = type(value) is dict or isinstance(value, Mapping)  # the first test is faster
    return value.get(name) if is_mapping else getattr(value, name, None)


def _part(value: object, name: str) -> Any:
    """Gemini and Bedrock break a count down in a list, by modality and by lifetime."""
    if isinstance(value, list):
        named = (one for one in value if name in (field(one, "modality"), field(one, "ttl")))
        return next(named, None)
    return field(value, name)


def _at(usage: object, path: str) -> Any:
    value = usage
    for name in path.split("."):
        if (value := _part(value, name)) is None:
            break
    return value


def totals_of(usage: object) -> tuple[int, int]:
    """Return the input and the output tokens, which include all other tokens."""

    def count(*names: str) -> int:
        return sum(int(field(usage, name) or 0) for name in names)

    # A gateway may add Anthropic's cache fields to `prompt_tokens`, which already includes them.
    read = count("prompt_tokens") or count("input_tokens", *_CACHED_INPUT)
    written = count("output_tokens") or count("completion_tokens")
    if not (read or written):
        read = count(*_BEDROCK_INPUT, *_GEMINI_INPUT, "total_input_tokens")
        written = count("outputTokens", *_GEMINI_OUTPUT, "total_output_tokens")
    # Some providers report reasoning tokens only in the total. They are billed as output.
    written = max(written, count("total_tokens") - read)
    # Anthropic bills every iteration, but leaves some, such as compaction, out of the top level.
    parts = [totals_of(one) for one in _list_at(usage, "iterations")]
    return max(read, sum(one[0] for one in parts)), max(written, sum(one[1] for one in parts))


def counts_of(usage: object) -> Counter[str]:
    """Return the positive counts. `input_tokens` and `output_tokens` include all other tokens."""
    read, written = totals_of(usage)
    counts = Counter(input_tokens=read, output_tokens=written)
    for name, paths in _DETAILS.items():
        for path in name, *paths:
            if isinstance(found := _at(usage, path), int) and found:
                counts[name] = found
                break
    by_lifetime = counts["cache_write_5m_tokens"] + counts["cache_write_1h_tokens"]
    counts["cache_write_tokens"] = max(counts["cache_write_tokens"], by_lifetime)
    return counts | sum(map(counts_of, _list_at(usage, "iterations")), Counter[str]())


def searches_in(response: object, model: str) -> Counter[str]:
    """Return the searches that OpenAI and Gemini bill, but report only in the content."""
    counts: Counter[str] = Counter()
    for item in _list_at(response, "output") or _list_at(response, "content"):  # LangChain's name
        # Opening a page that a search has found is free.
        is_search = field(field(item, "action"), "type") in (None, "search")
        name = SEARCH_ITEMS.get(field(item, "type"))
        if name and is_search and field(item, "status") != "failed":
            counts[name] += 1
    grounded = (field(one, "grounding_metadata") for one in _list_at(response, "candidates"))
    queries = {query for one in grounded for query in _list_at(one, "web_search_queries") if query}
    if queries:  # before Gemini 3, the price is for each prompt
        counts["web_searches"] = 1 if "gemini-1" in model or "gemini-2" in model else len(queries)
    return counts


def advisors_in(usage: object) -> list[object]:
    """Return the usage of the other models that Anthropic has consulted during a request."""
    return [one for one in _list_at(usage, "iterations") if field(one, "type") == "advisor_message"]


def _list_at(value: object, name: str) -> list[Any]:
    found = field(value, name)
    return found if isinstance(found, list) else []
