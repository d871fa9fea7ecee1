"""The counts in the usage objects of clients and frameworks, under the names of `genai-prices`."""

from __future__ import annotations

import enum
import functools
import re
from collections import Counter
from collections.abc import Mapping
from typing import Any, Final

# Anthropic and Bedrock count cached input separately; the others include it.
_CACHED_INPUT: Final = (
    "cache_creation_input_tokens",
    "cache_read_input_tokens",
    "cache_write_input_tokens",
)
_ACP_CACHED_INPUT: Final = ("cached_read_tokens", "cached_write_tokens")  # Agent Client Protocol
_GEMINI_INPUT: Final = (
    "prompt_token_count",
    "tool_use_prompt_token_count",
    "total_input_tokens",
    "total_tool_use_tokens",
)
_GEMINI_OUTPUT: Final = (
    "candidates_token_count",
    "response_token_count",
    "thoughts_token_count",
    "total_output_tokens",
    "total_thought_tokens",
)
# Bedrock reports these for Amazon Nova, in addition to its usual names or instead of them.
_NOVA_NAMES: Final = {
    "cache_read_input_token_count": "cache_read_input_tokens",
    "cache_write_input_token_count": "cache_write_input_tokens",
}
# A usage in camel case has at least one of these.
_CAMEL_CASE: Final = frozenset(
    ["inputTokens", "outputTokens", "totalTokens", "promptTokenCount", "totalTokenCount"]
)
_TOTALS: Final = ("total_tokens", "total_token_count")
_WORD_START: Final = re.compile(r"(?<=[a-z])(?=[A-Z])")
_COUNT: Final = re.compile(r"(?!_|max_)(\w+_)?(tokens|token_count)|tokens_\w+(?<!_second)(?<!_sec)")
ADVISOR: Final = "advisor_message"  # types of Anthropic's iterations
_FALLBACK: Final = "fallback_message"
UNLISTED: Final = "unlisted_charges"
"""The count of tools and services that are billed separately, at a price that the list lacks."""
TOOL_ITEMS: Final = {
    "web_search_call": "web_searches",
    "file_search_call": "storage_searches",
    "image_generation_call": UNLISTED,
    "code_interpreter_call": UNLISTED,
}
"""The items of OpenAI's output that are billed separately, and the names of their counts."""
_UNLISTED_GROUNDING: Final = ("image_search_queries", "retrieval_queries", "maps")
_LIVE_SECONDS: Final = ("total_audio_seconds", "total_audio_video_seconds", "total_standby_seconds")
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
        "total_cached_tokens",
        "cached_read_tokens",
        "cached_tokens",
        "num_cached_tokens",
    ),
    "cache_write_tokens": (
        "prompt_tokens_details.cache_write_tokens",
        "input_tokens_details.cache_write_tokens",
        "cache_creation_input_tokens",
        "input_token_details.cache_creation",
        "cache_write_input_tokens",
        "cached_write_tokens",
    ),
    "cache_write_5m_tokens": (
        "cache_creation.ephemeral_5m_input_tokens",
        "input_token_details.ephemeral_5m_input_tokens",
    ),
    "cache_write_1h_tokens": (
        "cache_creation.ephemeral_1h_input_tokens",
        "input_token_details.ephemeral_1h_input_tokens",
        "prompt_tokens_details.cache_creation_token_details.ephemeral_1h_input_tokens",
        "cache_details.1h.input_tokens",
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
        "thought_tokens",
        "reasoning_tokens",
    ),
    "input_audio_tokens": (
        "prompt_tokens_details.audio_tokens",
        "input_token_details.audio",
        "input_token_details.audio_tokens",
        "prompt_tokens_details.AUDIO.token_count",
        "input_tokens_by_modality.audio.tokens",
    ),
    "output_audio_tokens": (
        "completion_tokens_details.audio_tokens",
        "output_token_details.audio",
        "output_token_details.audio_tokens",
        "candidates_tokens_details.AUDIO.token_count",
        "response_tokens_details.AUDIO.token_count",
        "output_tokens_by_modality.audio.tokens",
    ),
    "cache_audio_read_tokens": (
        "input_token_details.cached_tokens_details.audio_tokens",
        "cache_tokens_details.AUDIO.token_count",
        "cached_tokens_by_modality.audio.tokens",
    ),
    "input_image_tokens": (
        "input_tokens_details.image_tokens",
        "prompt_tokens_details.IMAGE.token_count",
        "input_tokens_by_modality.image.tokens",
    ),
    "output_image_tokens": (
        "completion_tokens_details.image_tokens",
        "output_tokens_details.image_tokens",
        "candidates_tokens_details.IMAGE.token_count",
        "output_tokens_by_modality.image.tokens",
    ),
    "input_video_tokens": (
        "prompt_tokens_details.VIDEO.token_count",
        "input_tokens_by_modality.video.tokens",
    ),
    "output_video_tokens": (
        "candidates_tokens_details.VIDEO.token_count",
        "output_tokens_by_modality.video.tokens",
    ),
    "web_searches": ("server_tool_use.web_search_requests",),
}
_KNOWN: Final = frozenset(
    [
        *_DETAILS,
        *(path for paths in _DETAILS.values() for path in paths),
        *_GEMINI_INPUT,
        *_GEMINI_OUTPUT,
        *("input_tokens", "output_tokens", "prompt_tokens", "completion_tokens"),
        *(*_TOTALS, "initial_input_tokens"),
        "prompt_cache_miss_tokens",  # DeepSeek's name for the rest of the input
        *_NOVA_NAMES,
    ]
)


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


def in_snake_case(value: Any) -> Any:
    """Rename the fields of JSON from Gemini, Bedrock or ACP as Python clients do."""
    if isinstance(value, Mapping):
        return {_snake_case(key): in_snake_case(one) for key, one in value.items()}
    return [in_snake_case(one) for one in value] if isinstance(value, list) else value


@functools.lru_cache(maxsize=256)
def _snake_case(name: object) -> str:
    return _WORD_START.sub("_", str(name)).lower()


def _names_in(usage: object) -> list[str]:
    if isinstance(usage, Mapping):
        return list(map(str, usage))
    # Pydantic keeps the fields that a client's schema lacks apart from the others.
    return [*getattr(usage, "__dict__", ()), *(getattr(usage, "model_extra", None) or ())]


def _normalized(usage: object) -> object:
    names = _names_in(usage)
    if _CAMEL_CASE.isdisjoint(names):
        return usage
    fields = in_snake_case({name: field(usage, name) for name in names})
    return {new: fields[old] for old, new in _NOVA_NAMES.items() if old in fields} | fields


def _parts_of(reported: object) -> tuple[int, int, int]:
    """Return the input tokens, the output tokens, and the unexplained rest of the total."""
    usage = _normalized(reported)

    def count(*names: str) -> int:
        return sum(int(field(usage, name) or 0) for name in names)

    # A gateway may add Anthropic's cache fields to `prompt_tokens`, which already includes them.
    read = count("prompt_tokens") or count("input_tokens", *_CACHED_INPUT)
    written = count("output_tokens") or count("completion_tokens")
    if not (read or written):
        read, written = count(*_GEMINI_INPUT), count(*_GEMINI_OUTPUT)
    total = count("total_tokens") or count("total_token_count")
    # ACP's schema includes these counts in the input and the output, but Claude Code and OpenCode
    # report them separately. The total shows which applies.
    cached, thoughts = count(*_ACP_CACHED_INPUT), count("thought_tokens")
    if cached > read or total - read - written in (cached, cached + thoughts):
        read += cached
    if thoughts > written or total - read - written == thoughts:
        written += thoughts
    rest = max(0, total - read - written)
    # Some APIs in OpenAI's format report reasoning tokens only in the total, and bill them as
    # output. The other formats have a field for them.
    if (
        rest
        and read
        and field(reported, "total_tokens")
        and {"thought_tokens", "total_input_tokens"}.isdisjoint(_names_in(usage))
    ):
        return read, written + rest, 0
    return read, written, rest


def totals_of(usage: object) -> tuple[int, int]:
    """Return the input and the output tokens, which include all other tokens."""
    read, written, rest = _parts_of(usage)
    written += rest
    # Anthropic bills every iteration, but leaves some, such as compaction, out of the top level.
    parts = [totals_of(one) for one in _list_at(usage, "iterations")]
    return max(read, sum(one[0] for one in parts)), max(written, sum(one[1] for one in parts))


def unknown_counts(usage: object) -> list[str]:
    """Return the counts whose price is not known: fields with an unknown name, and a total that
    exceeds its parts. A nested field only breaks another count down."""
    unknown = [
        name
        for name in _names_in(usage)
        if _COUNT.fullmatch(known_as := _snake_case(name)) and known_as not in _KNOWN
        if isinstance(amount := field(usage, name), int | float) and amount > 0
    ]
    return unknown or (["a part of the total"] if _parts_of(usage)[2] else [])


class Known(enum.IntEnum):
    """Which numbers of tokens are certain. Each member includes the earlier ones."""

    NOTHING = enum.auto()
    TOTAL = enum.auto()
    INPUT_AND_OUTPUT = enum.auto()
    EVERY_KIND = enum.auto()


def known_despite_unknown_counts(usage: object) -> Known:
    """Return what is certain about a usage with `unknown_counts`. If its input and output add up to
    its total, those counts only break them down."""
    fields = _normalized(usage)
    if not any(field(fields, name) for name in _TOTALS):
        return Known.NOTHING
    # Without the total, its unexplained rest cannot be taken for output.
    parts = {name: field(fields, name) for name in _names_in(fields) if name not in _TOTALS}
    return Known.INPUT_AND_OUTPUT if totals_of(parts) == totals_of(usage) else Known.TOTAL


def counts_of(usage: object) -> Counter[str]:
    """Return the positive counts. `input_tokens` and `output_tokens` include all other tokens."""
    read, written = totals_of(usage)
    counts, usage = Counter(input_tokens=read, output_tokens=written), _normalized(usage)
    for name, paths in _DETAILS.items():
        for path in name, *paths:
            if isinstance(found := _at(usage, path), int) and found:
                counts[name] = found
                break
    by_lifetime = counts["cache_write_5m_tokens"] + counts["cache_write_1h_tokens"]
    counts["cache_write_tokens"] = max(counts["cache_write_tokens"], by_lifetime)
    return counts | sum(map(counts_of, _list_at(usage, "iterations")), Counter[str]())


def tools_in(response: object, usage: object, model: str) -> Counter[str]:
    """Return the searches and other tool calls that OpenAI and Gemini bill on top of the tokens."""
    counts: Counter[str] = Counter()
    for item in _list_at(response, "output") or _list_at(response, "content"):  # LangChain's name
        # Opening a page that a search has found is free.
        is_billed = field(field(item, "action"), "type") in (None, "search")
        name = TOOL_ITEMS.get(field(item, "type"))
        if name and is_billed and field(item, "status") != "failed":
            counts[name] += 1
    grounded = [billed_grounding(one) for one in _list_at(response, "candidates")]
    searches = len(
        {query for one in grounded for query in one.get("web_search_queries", ())} - {""}
    )
    counts[UNLISTED] += sum(name in one for one in grounded for name in _UNLISTED_GROUNDING)
    counts[UNLISTED] += sum(bool(field(usage, name)) for name in _LIVE_SECONDS)
    for one in _list_at(usage, "grounding_tool_count"):
        if field(one, "type") == "google_search":
            searches += field(one, "count") or 0
        else:
            counts[UNLISTED] += field(one, "count") or 0
    if searches:  # before Gemini 3, the price is for each prompt
        counts["web_searches"] = 1 if "gemini-1" in model or "gemini-2" in model else searches
    return +counts


def billed_grounding(candidate: object) -> dict[str, Any]:
    """Return the parts of a Gemini candidate's grounding metadata that affect its price."""
    metadata = field(candidate, "grounding_metadata") or in_snake_case(
        field(candidate, "groundingMetadata")
    )
    found = {name: field(metadata, name) for name in ("web_search_queries", *_UNLISTED_GROUNDING)}
    if any(field(one, "maps") for one in _list_at(metadata, "grounding_chunks")):
        found["maps"] = True
    return {name: one for name, one in found.items() if one}


def fallback_model(usage: object) -> str:
    """Return the model that answered after Anthropic's server-side fallback, or ""."""
    served = [one for one in _list_at(usage, "iterations") if field(one, "type") == _FALLBACK]
    return str(field(served[-1], "model") or "") if served else ""


def other_models_in(usage: object) -> list[tuple[str, object]]:
    """Return the iterations of an Anthropic request that ran on another model than the one that
    answered, each with that model: advisors, and the attempts before a fallback."""
    found, served = [], fallback_model(usage)
    model = served
    for one in reversed(_list_at(usage, "iterations")):
        if field(one, "type") == ADVISOR:
            found.append((field(one, "model"), one))
        elif served:
            model = field(one, "model") or model  # an unnamed iteration belongs to the next one
            if model != served:
                found.append((model, one))
    return found[::-1]


def _list_at(value: object, name: str) -> list[Any]:
    found = field(value, name)
    return found if isinstance(found, list) else []
