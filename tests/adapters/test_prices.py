"""The tokens and prices that are read from responses."""

from __future__ import annotations

import json
import subprocess
import sys
from types import SimpleNamespace

import pytest

from coord.integrations.model_calls import prices
from coord.integrations.model_calls.recording import describe
from coord.integrations.model_calls.replies import Reply
from coord.integrations.model_calls.tokens import counts_of, in_snake_case, unknown_counts
from coord.integrations.usage import set_price

PLAIN = {"input_tokens": 1_000, "output_tokens": 100}
CLAUDE = {
    "input_tokens": 100,
    "output_tokens": 100,
    "cache_read_input_tokens": 700,
    "cache_creation_input_tokens": 200,
}


@pytest.fixture(autouse=True)
def _no_overrides(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(prices, "_overrides", {})


def micro_usd(model: str, usage: object, provider: str = "", **fields: str) -> float | None:
    price = describe({"model": model, "usage": usage, **fields}, "", provider)["nano_usd"]
    return None if price is None else price / 1_000


@pytest.mark.parametrize(
    "usage",
    [
        {
            "prompt_tokens": 1_000,
            "completion_tokens": 100,
            "prompt_tokens_details": {"cached_tokens": 800},
            "completion_tokens_details": {"reasoning_tokens": 60},
        },
        {
            **PLAIN,
            "input_tokens_details": {"cached_tokens": 800},
            "output_tokens_details": {"reasoning_tokens": 60},
        },
        {
            **PLAIN,
            "input_token_details": {"cache_read": 800},
            "output_token_details": {"reasoning": 60},
        },
        {
            **PLAIN,
            "input_token_details": {"flex_cache_read": 800},
            "output_token_details": {"flex_reasoning": 60},
        },
        {**PLAIN, "cache_read_tokens": 800, "output_reasoning_tokens": 60},
        {
            "prompt_token_count": 1_000,
            "cached_content_token_count": 800,
            "candidates_token_count": 40,
            "thoughts_token_count": 60,
        },
    ],
)
def test_every_format_has_the_same_price(usage: object) -> None:
    call = describe(usage, "gpt-5-2025-08-07", "")
    assert (call["provider"], call["cache_read_tokens"], call["reasoning_tokens"]) == (
        "openai",
        800,
        60,
    )
    assert call["nano_usd"] == 200 * 1_250 + 800 * 125 + 100 * 10_000


def test_anthropic_counts_cached_tokens_separately() -> None:
    assert micro_usd("claude-sonnet-4-5", CLAUDE) == 300 + 210 + 750 + 1_500
    for_an_hour = {**CLAUDE, "cache_creation": {"ephemeral_1h_input_tokens": 200}}
    assert micro_usd("claude-sonnet-4-5", for_an_hour) == 300 + 210 + 1_200 + 1_500


def test_bedrock_and_litellm_report_the_lifetime_of_a_cache() -> None:
    bedrock = {
        "inputTokens": 100,
        "outputTokens": 100,
        "cacheReadInputTokens": 700,
        "cacheWriteInputTokens": 200,
        "cacheDetails": [{"ttl": "1h", "inputTokens": 200}],
    }
    details = {"cache_creation_token_details": {"ephemeral_1h_input_tokens": 200}}
    for usage in bedrock, {**CLAUDE, "prompt_tokens": 1_000, "prompt_tokens_details": details}:
        assert micro_usd("claude-sonnet-4-5", usage) == 300 + 210 + 1_200 + 1_500


def test_other_forms_of_bedrocks_usage() -> None:
    plain = {"inputTokens": 100, "outputTokens": 100, "totalTokens": 1_100}
    converse = {"cacheReadInputTokens": 700, "cacheWriteInputTokens": 200}
    nova = {"cacheReadInputTokenCount": 700, "cacheWriteInputTokenCount": 200}
    for usage in SimpleNamespace(**plain, **converse), plain | nova, plain | converse | nova:
        assert describe(usage, "claude-sonnet-4-5", "") == describe(CLAUDE, "claude-sonnet-4-5", "")


@pytest.mark.slow
def test_the_usage_of_pydantic_ai_keeps_its_price_as_json() -> None:
    kind = pytest.importorskip("pydantic_ai.usage").RequestUsage
    adapter = pytest.importorskip("pydantic").TypeAdapter(kind)
    as_json = adapter.dump_python(kind(**PLAIN, input_text_tokens=1_000), mode="json")
    assert (as_json["input_text_tokens"], micro_usd("gpt-5", as_json)) == (1_000, 2_250)


ACP = {"cachedReadTokens": 700, "cachedWriteTokens": 200, "thoughtTokens": 60, "totalTokens": 1_100}


@pytest.mark.parametrize(
    "counts",
    [
        {"inputTokens": 1_000, "outputTokens": 100},  # as the schema defines them
        {"inputTokens": 100, "outputTokens": 100},  # without the cached tokens
        {"inputTokens": 100, "outputTokens": 40},  # and without the thoughts
        {"inputTokens": 1_000, "outputTokens": 40},
        {"inputTokens": 100, "outputTokens": 100, "totalTokens": None},
    ],
)
def test_the_total_of_acp_shows_what_its_input_and_output_include(counts: dict) -> None:
    sent = ACP | counts
    for usage in sent, SimpleNamespace(**in_snake_case(sent)):  # as the Python library has it
        call = describe({"stopReason": "end_turn", "usage": usage}, "claude-sonnet-4-5", "")
        assert call == describe(CLAUDE, "claude-sonnet-4-5", "") | {"reasoning_tokens": 60}


@pytest.mark.slow
def test_gemini_has_the_same_price_in_json_as_in_its_client() -> None:
    types = pytest.importorskip("google.genai.types")
    usage = {
        "promptTokenCount": 9_000,
        "promptTokensDetails": [{"modality": "AUDIO", "tokenCount": 900}],
        "cachedContentTokenCount": 8_000,
        "cacheTokensDetails": [{"modality": "AUDIO", "tokenCount": 100}],
        "toolUsePromptTokenCount": 30,
        "candidatesTokenCount": 200,
        "thoughtsTokenCount": 50,
        "totalTokenCount": 9_280,
    }
    sent = {"modelVersion": "gemini-2.5-flash", "usageMetadata": usage}
    plain = describe(sent, "", "")
    assert (plain["input_tokens"], plain["output_tokens"]) == (9_030, 250)
    assert describe(usage, "gemini-2.5-flash", "") == plain
    sent["candidates"] = [{"groundingMetadata": {"webSearchQueries": ["a"]}}]
    call = describe(sent, "", "")
    assert call == describe(types.GenerateContentResponse.model_validate(sent), "", "")
    assert call["nano_usd"] > plain["nano_usd"] > 0


@pytest.mark.parametrize(
    ("usage", "tokens"),
    [
        ({**PLAIN, "citation_tokens": 5_000}, 1_100),
        ({**PLAIN, "citation_tokens": 5_000, "total_tokens": 6_100}, 6_100),
        ({**PLAIN, "tokens_from_cache": 900, "total_tokens": 1_100}, 1_100),
        (SimpleNamespace(**PLAIN, model_extra={"newTokenCount": 1}, newTokenCount=1), 1_100),
        ({"inputTokens": 100, "outputTokens": 10, "cachedInputTokens": 5_000}, 110),
        ({"inputTokens": 100, "outputTokens": 10, "totalTokens": 5_110}, 5_110),
        (SimpleNamespace(**PLAIN, thought_tokens=None, total_tokens=5_110), 5_110),
        ({"promptTokenCount": 100, "totalTokenCount": 5_110}, 5_110),
        ({"totalTokens": 5_110}, 5_110),
        ({"total_tokens": 5_110}, 5_110),
    ],
)
def test_usage_with_unknown_counts_is_unpriced(usage: object, tokens: int) -> None:
    call = describe(usage, "gpt-5", "")
    assert (call["input_tokens"] + call["output_tokens"], call["nano_usd"]) == (tokens, None)
    set_price("gpt-5", input=1, output=2, cache_read=0.1)
    assert micro_usd("gpt-5", usage) is None


@pytest.mark.parametrize(
    ("usage", "output_rate", "price"),
    [
        ({**PLAIN, "cached_prompt_tokens": 900, "total_tokens": 1_100}, 2, 1_200),  # CrewAI
        ({**PLAIN, "cached_prompt_tokens": 900}, 1, None),
        ({**PLAIN, "citation_tokens": 5_000, "total_tokens": 6_100}, 1, 6_100),
        ({**PLAIN, "citation_tokens": 5_000, "total_tokens": 6_100}, 2, None),
        ({"total_tokens": 5_110}, 1, 5_110),  # embeddings
        ({"total_tokens": 5_110}, 2, None),
    ],
)
def test_an_own_price_applies_if_unknown_counts_cannot_change_it(
    usage: dict, output_rate: int, price: int | None
) -> None:
    set_price("own", input=1, output=output_rate)
    assert micro_usd("own", usage) == price


@pytest.mark.parametrize(
    "more",
    [
        {"citation_tokens": 0, "other_tokens": None},
        {"prompt_cache_hit_tokens": 0, "prompt_cache_miss_tokens": 1_000},
        {"reasoning_tokens": 60},
        {"total_tokens_per_sec": 70.5, "time_to_first_token": 1, "tokens_per_second": 70},
        {"_cache_read_input_tokens": 5},
        {"output_tokens_details": {"accepted_prediction_tokens": 5}},
        {"output_tokens": 40, "total_tokens": 1_100},  # hidden reasoning
        {"citation_tokens": 5, "cost": 0.00225},
    ],
)
def test_harmless_fields_leave_the_price_alone(more: dict) -> None:
    assert micro_usd("gpt-5", PLAIN | more) == 2_250


@pytest.mark.slow
@pytest.mark.parametrize(
    "name",
    [
        "openai.types:CompletionUsage",
        "openai.types.responses:ResponseUsage",
        "anthropic.types:Usage",
        "anthropic.types.beta:BetaUsage",
        "google.genai.types:GenerateContentResponseUsageMetadata",
        "google.genai.interactions:Usage",
    ],
)
def test_every_count_of_the_providers_clients_is_known(name: str) -> None:
    module, kind = name.split(":")
    fields = getattr(pytest.importorskip(module), kind).model_fields
    assert [one for one in fields if one in unknown_counts({one: 1})] == []


def test_audio_is_not_priced_as_text() -> None:
    realtime = {
        **PLAIN,
        "input_token_details": {
            "audio_tokens": 1_000,
            "cached_tokens": 500,
            "cached_tokens_details": {"audio_tokens": 500},
        },
        "output_token_details": {"audio_tokens": 100},
    }
    assert micro_usd("gpt-realtime", realtime) == 16_000 + 200 + 6_400
    parts = [{"modality": "TEXT", "token_count": 100}, {"modality": "AUDIO", "token_count": 900}]
    usage = {"prompt_token_count": 1_000, "prompt_tokens_details": parts}
    gemini = {"model_version": "models/gemini-2.5-flash", "usage_metadata": usage}
    assert counts_of(usage)["input_audio_tokens"] == 900
    assert describe(gemini, "", "")["provider"] == "google"


def test_the_fee_of_a_gateway_is_not_the_whole_price() -> None:
    usage = {**PLAIN, "cost": 0.01, "cost_details": {"upstream_inference_cost": 0.2}}
    assert micro_usd("gpt-5", usage) == 10_000
    assert micro_usd("gpt-5", {**usage, "is_byok": True}) == 210_000
    assert micro_usd("gpt-5", {**PLAIN, "cost": 0.01, "is_byok": True}) == 2_250


def test_the_service_tier_changes_the_price() -> None:
    assert micro_usd("gpt-5", PLAIN, service_tier="flex") == micro_usd("gpt-5", PLAIN) / 2


GEMINI = {"promptTokenCount": 1_000, "candidatesTokenCount": 100}


@pytest.mark.parametrize(
    ("terms", "tier"),
    [
        ({"serviceTier": "standard"}, ""),
        ({"serviceTier": "unspecified"}, ""),
        ({"trafficType": "ON_DEMAND"}, ""),
        ({"serviceTier": "priority", "trafficType": "ON_DEMAND"}, ""),
        ({"serviceTier": "priority"}, "priority"),
        ({"trafficType": "ON_DEMAND_PRIORITY"}, "priority"),
        ({"trafficType": "ON_DEMAND_FLEX"}, "flex"),
        ({"trafficType": "PROVISIONED_THROUGHPUT"}, None),
    ],
)
def test_a_tier_has_its_own_rate_or_none(terms: dict, tier: str | None) -> None:
    with_rates, without = "gemini-4-neon", "gemini-3.5-flash"
    expected = None if tier is None else micro_usd(with_rates, GEMINI, service_tier=tier)
    assert micro_usd(with_rates, GEMINI | terms) == expected
    assert (expected == micro_usd(with_rates, GEMINI)) == (tier == "")
    assert (expected is None) == (tier is None)
    assert micro_usd(without, GEMINI | terms) == (2_400 if tier == "" else None)


@pytest.mark.parametrize(
    ("terms", "price"),
    [
        ({"inference_geo": "global", "speed": "standard", "service_tier": "standard"}, 7_500),
        ({"inference_geo": "not_available"}, 7_500),
        ({"inference_geo": "us"}, 8_250),
        ({"inference_geo": "us", "speed": "fast"}, 16_500),
        ({"inference_geo": "us", "server_tool_use": {"web_search_requests": 1}}, 18_250),
        ({"inference_geo": "moon"}, None),
        ({"service_tier": "priority"}, None),
    ],
)
def test_the_terms_of_a_claude_call(terms: dict, price: int | None) -> None:
    assert micro_usd("claude-opus-5", PLAIN | terms) == price


def by_modality(name: str, tokens: int) -> list[dict]:
    return [{"modality": name, "tokens": tokens}]


def grounded(tool: str) -> dict:
    return {"grounding_tool_count": [{"type": tool, "count": 3}]}


@pytest.mark.parametrize(
    ("model", "more", "price"),
    [
        ("3.1-flash-lite", {}, 400),
        ("3.1-flash-lite", {"input_tokens_by_modality": by_modality("audio", 1_000)}, 650),
        ("3.1-flash-lite", {"total_tool_use_tokens": 1_000, "total_tokens": 2_100}, 650),
        ("3.1-flash-lite", {"total_thought_tokens": 100, "total_tokens": 1_200}, 550),
        ("3.1-flash-lite", {"total_tokens": 9_000}, None),
        ("3.1-flash-lite", grounded("google_search"), 42_400),
        ("2.5-flash", grounded("google_search"), 35_550),
        ("3.1-flash-lite", grounded("google_maps"), None),
        (
            "3.1-flash-image-preview",
            {"output_tokens_by_modality": by_modality("image", 100)},
            6_500,
        ),
        ("omni-1.1-flash", {"output_tokens_by_modality": by_modality("video", 100)}, 3_250),
    ],
)
def test_a_gemini_interaction_is_priced_by_what_it_used(
    model: str, more: dict, price: int | None
) -> None:
    usage = {"total_input_tokens": 1_000, "total_output_tokens": 100, "total_tokens": 1_100}
    assert micro_usd(f"gemini-{model}", usage | more) == price


@pytest.mark.parametrize(
    "more",
    [
        {"output": [{"type": "image_generation_call", "status": "completed"}]},
        {"output": [{"type": "code_interpreter_call", "status": "completed"}]},
        {"candidates": [{"groundingMetadata": {"groundingChunks": [{"maps": {"title": "a"}}]}}]},
        {"serviceTier": {"type": "reserved"}},
    ],
)
def test_a_charge_that_the_list_lacks_leaves_a_call_unpriced(more: dict) -> None:
    response, reply = {"model": "gpt-5", "usage": PLAIN, **more}, Reply(is_stream=False)
    reply.feed(json.dumps(response).encode())
    reply.finish()
    assert [describe(one, "", "")["nano_usd"] for one in (response, reply.summary)] == [None, None]


def test_a_batch_has_its_own_rate_or_none() -> None:
    def price(model: str) -> int | None:
        response = {"usage": PLAIN, "provider_details": {"processing": "batch"}}
        return describe(response, model, "")["nano_usd"]

    assert price("gpt-4o") == (2_500_000 + 1_000_000) / 2
    assert micro_usd("claude-3-haiku", PLAIN) is not None
    assert price("claude-3-haiku") is None


def test_only_openrouter_means_free_by_a_cost_of_zero() -> None:
    usage = {**PLAIN, "cost": 0}
    assert micro_usd("openai/gpt-oss-120b", usage, "openrouter") == 0
    assert micro_usd("openai/gpt-oss-120b", {**usage, "is_byok": True}, "openrouter") > 0
    assert micro_usd("gpt-5", usage) == 2_250


@pytest.mark.parametrize(
    ("served", "is_priced"),
    [
        ("gpt-4o-2024-08-06", True),
        ("o3-mini", True),
        ("anthropic/claude-sonnet-4-5", True),
        ("models/gemini-2.5-flash", True),
        ("grok-4.3", True),
        ("deepseek-r1:8b", False),
        ("openai/gpt-oss-120b", False),
        ("mistral-nemo", False),
        ("command-r", False),
        ("kimi-k2", False),
        ("GLM-4.7", False),
        ("Qwen3-27B-claude-opus-4-6-distilled", False),
    ],
)
def test_on_an_unknown_host_only_closed_models_have_list_prices(
    served: str, is_priced: bool
) -> None:
    for requested in served, "gpt-4o":  # many servers ignore the name in the request
        response = {"model": served, "usage": PLAIN}
        call = describe(response, requested, "", prices.ListPrices.CLOSED_MODELS)
        assert (call["nano_usd"] is not None) == is_priced


def test_a_name_may_start_with_its_provider() -> None:
    assert micro_usd("anthropic/claude-sonnet-4-5", PLAIN) == 3_000 + 1_500
    assert micro_usd("ollama/our-own", PLAIN) is None


def test_what_is_unknown_is_not_free() -> None:
    assert micro_usd("our-own", PLAIN) is None
    assert micro_usd("", PLAIN) is None
    assert micro_usd("gpt-5", None) is None
    assert micro_usd("gpt-5", PLAIN, "our-reseller") is None
    assert micro_usd("whisper-1", PLAIN, "openai") is None


def test_own_prices_precede_reported_ones_and_list_prices() -> None:
    billed = {**CLAUDE, "cost": 0.5}
    assert micro_usd("gpt-5", billed) == 500_000
    set_price("gpt-5*", input=1, output=2, cache_read=0.1)
    set_price("gpt-*", input=0, output=0)
    assert (micro_usd("gpt-5", billed), micro_usd("gpt-4o", billed)) == (570, 0)


OBSERVED = """
import sys

events = []
sys.addaudithook(lambda event, _: events.append(event))
from coord.integrations.model_calls.recording import describe

assert not {"socket.connect", "socket.getaddrinfo"} & set(events)
events.clear()
assert describe({"input_tokens": 9}, "claude-sonnet-4-5", "")["nano_usd"]
assert describe({"input_tokens": 9}, "unknown", "")["nano_usd"] is None
assert not [one for one in events if one.startswith(("import", "open", "socket"))], events
"""


@pytest.mark.slow
def test_the_first_price_needs_no_import_file_or_network() -> None:
    subprocess.run([sys.executable, "-c", OBSERVED], check=True)


@pytest.mark.parametrize("rate", [-1, "3", True, float("nan"), float("inf")])
def test_an_invalid_price_is_refused(rate: float) -> None:
    with pytest.raises(ValueError, match="output must be 0 or more dollars"):
        set_price("m", input=1, output=rate)
