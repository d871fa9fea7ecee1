"""Turns what a client or framework reports about a model call into its record."""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Callable, Mapping
from decimal import Decimal
from typing import Any, Final

from agentnode import AsyncTaskContext, TaskContext
from agentnode.handler.adapters import record_model_call, warn_once
from coord.client.durations import Duration, to_ms
from coord.integrations.model_calls.budgets import Tokens
from coord.integrations.model_calls.prices import ListPrices, list_price, own_price
from coord.integrations.model_calls.tokens import (
    ADVISOR,
    Known,
    counts_of,
    fallback_model,
    field,
    known_despite_unknown_counts,
    other_models_in,
    tools_in,
    totals_of,
    unknown_counts,
)

# The cluster's bounds. A record beyond them would fail the journal write that carries it.
_MAX_NAME_BYTES: Final = 256
_MAX_AMOUNT: Final = 10**15
# The terms that change a call's price, by the names of `genai-prices`, with their fields.
_TERMS: Final = {
    "service_tier": ("service_tier", "serviceTier"),
    "traffic_type": ("traffic_type", "trafficType"),
    "speed": ("speed",),
    "processing": ("processing",),
    "inference_geo": ("inference_geo",),
}
# The values of these terms that mean the standard price.
_STANDARD: Final = frozenset(
    ["", "auto", "default", "standard", "standard_only", "on_demand", "global", "not_available"]
)
_METADATA: Final = (
    "usage",
    "usage_metadata",
    "usageMetadata",
    "response_metadata",
    "provider_details",
)
_TOKENS: Final = ("input_tokens", "output_tokens", "cache_read_tokens", "cache_write_tokens")
_UNKNOWN_COUNTS: Final = (
    "a model call is unpriced, because its usage has token counts that coord does not know ({})."
    " Budgets are charged its total if it has one, and otherwise only the known counts. Add these"
    " tokens to input_tokens or output_tokens before you pass the usage to charge_usage"
)


def usage_in(reported: object) -> object:
    """Return the usage of a response, or `reported` itself if it is no response."""
    # LangChain's own summary leaves out Anthropic's searches and compaction.
    original = field(field(reported, "response_metadata"), "usage")
    is_richer = field(original, "server_tool_use") or field(original, "iterations")
    own = field(reported, "usage") or (is_richer and original)
    return own or field(reported, "usage_metadata") or field(reported, "usageMetadata") or reported


def tokens_in(reported: object) -> Tokens:
    """Return the tokens of a response or a usage, or none if they are malformed."""
    try:
        return Tokens(*totals_of(usage_in(reported)))
    except TypeError, ValueError, OverflowError:
        return Tokens(0, 0)


def record(
    ctx: AsyncTaskContext | TaskContext,
    reported: object,
    model: str,
    provider: str,
    latency_ms: Duration | None,
    charges: Mapping[str, int],
    end_request: Callable[[dict[str, Any], Mapping[str, int], str], None] | None = None,
    list_prices: ListPrices = ListPrices.ALL,
) -> None:
    """Record a call with what it costs each budget, by `end_request` if its start was reported. It
    has been paid for, so nothing that it reports may fail the task."""
    if field(field(reported, "usage_metadata"), "total_cost") == 0:  # from LangChain's cache
        for name in charges:
            ctx.charge(name, 0)  # it was free, so the task's estimate does not stand either
        return
    model, provider = _name(model), _name(provider)
    try:
        call = describe(reported, model, provider, list_prices)
        if call["nano_usd"] is None and (unknown := _unknown_in(reported)):
            warn_once(ctx, "counts", _UNKNOWN_COUNTS.format(", ".join(unknown)))
    except Exception as error:
        warn_once(ctx, "usage", f"cannot read a model call's usage, so it is unpriced: {error!r}")
        call = describe(None, model, provider)
    if latency_ms is not None:
        call["latency_ms"] = round(max(0, min(to_ms(latency_ms), _MAX_AMOUNT)))
    if end_request is None:
        record_model_call(ctx, call, model, charges)
    else:
        end_request(call, charges, model)
    for other, usage in _priced_separately(usage_in(reported)):
        terms, listed = _terms_of(reported), list_prices
        if field(usage, "type") == ADVISOR:
            terms.pop("speed", None)  # it is a setting of the model that consults the advisor
        elif field(usage, "type") == "message" and not field(usage, "output_tokens"):
            listed = ListPrices.NONE  # it declined before any output, which may be free
        record(ctx, {"model": other, "usage": usage, **terms}, "", provider, 0, {}, None, listed)


def _priced_separately(usage: object) -> list[tuple[str, object]]:
    """Return the parts of a call that ran on other models, unless its cost already covers them."""
    others = other_models_in(usage)
    return [] if others and field(usage, "cost") else others


def describe(
    reported: object, requested: str, provider: str, list_prices: ListPrices = ListPrices.ALL
) -> dict[str, Any]:
    """Return the fields of a coord.v1.ModelCall for a response or its usage, without the parts that
    ran on other models."""
    usage = usage_in(reported)
    counts, usd = counts_of(usage), None
    for _, other in _priced_separately(usage):
        counts -= counts_of(other)
    model = _text(reported, "model", "model_name", "model_version", "modelVersion") or requested
    if served := _name(fallback_model(usage)):  # a stream names only the model that it began with
        model = requested = served
    provider = provider or _text(reported, "pricing_provider", "provider_name", "model_provider")
    if counts:
        counts |= tools_in(reported, usage, model)
        models = [one for one in (model, requested) if one]
        usd, provider = _price(reported, counts, models, provider, list_prices.covers(model))
    return {
        "model": model,
        "provider": provider,
        **{name: min(counts[name], _MAX_AMOUNT) for name in _TOKENS},
        "reasoning_tokens": min(counts["output_reasoning_tokens"], _MAX_AMOUNT),
        "nano_usd": None if usd is None else min(math.ceil(usd * 10**9), _MAX_AMOUNT),
    }


def _price(
    reported: object, counts: Counter[str], models: list[str], provider: str, is_listed: bool
) -> tuple[Decimal | None, str]:
    usage, is_understood = usage_in(reported), not _unknown_in(reported)
    known = Known.EVERY_KIND if is_understood else known_despite_unknown_counts(usage)
    for model in models:
        if (usd := own_price(counts, model, known)) is not None:
            return usd, provider
    # Other gateways also report 0 if they do not know the price.
    is_free = provider == "openrouter" and field(usage, "cost") == 0 and not field(usage, "is_byok")
    # Pydantic AI's cost is a list price too, which it takes from any vendor of the model, and which
    # may ignore special terms.
    terms = _terms_of(reported)
    is_guess = (terms or not is_listed) and (
        is_priced_by_pydantic_ai(usage) or field(reported, "provider_url")
    )
    if not is_guess and ((billed := _billed(usage)) or is_free):
        return billed, provider
    if not (is_listed and is_understood):
        return None, provider
    for model in models:
        if (found := list_price(counts, model, provider, terms))[0] is not None:
            return found
    return None, provider


def _terms_of(reported: object) -> dict[str, str]:
    """Return the terms of a call that differ from the standard ones."""
    terms = {name: _text(reported, *fields).lower() for name, fields in _TERMS.items()}
    terms = {name: "" if one.endswith("unspecified") else one for name, one in terms.items()}
    # Vertex AI and Bedrock have their own fields for the tier that served the call.
    served = terms.pop("traffic_type") or _name(field(field(reported, "serviceTier"), "type"))
    terms["service_tier"] = served.removeprefix("on_demand_") or terms["service_tier"]
    if terms["service_tier"] == "batch":
        terms |= {"service_tier": "", "processing": "batch"}
    return {name: one for name, one in terms.items() if one not in _STANDARD}


def _unknown_in(reported: object) -> list[str]:
    usage = usage_in(reported)
    # Pydantic AI has many more counts, but its input and output always include them. Only its
    # usage has this field, also after a step has returned it as JSON.
    return unknown_counts(usage) if field(usage, "cache_audio_read_tokens") is None else []


def is_priced_by_pydantic_ai(usage: object) -> bool:
    """Return whether this is a usage object of Pydantic AI, and not a whole response."""
    return type(usage).__module__ == "pydantic_ai.usage"


def _billed(usage: object) -> Decimal:
    """Return what a gateway has billed, or what Pydantic AI reports for delegates, or else 0."""
    cost = _dollars(field(usage, "cost"))
    if field(usage, "is_byok") is not True:
        return cost
    # With the customer's own provider key, OpenRouter's cost is only its fee.
    upstream = _dollars(field(field(usage, "cost_details"), "upstream_inference_cost"))
    return upstream and upstream + cost


def _dollars(value: object) -> Decimal:
    is_amount = isinstance(value, str | int | float | Decimal) and 0 < float(value) < math.inf
    return Decimal(str(value) if is_amount else 0)


def _text(reported: object, *names: str) -> str:
    """Return the first of these fields that a response or its metadata has."""
    parts = [field(reported, one) for one in _METADATA]
    found = (_name(field(part, name)) for part in (reported, *parts) for name in names)
    return next(filter(None, found), "")


def _name(value: object) -> str:
    text = value if isinstance(value, str) else ""
    return text.encode(errors="replace")[:_MAX_NAME_BYTES].decode(errors="ignore")
