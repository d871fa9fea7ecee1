"""The price of a model call: the application's own, or that in the data of `genai-prices`."""

from __future__ import annotations

import enum
import functools
import math
import re
from collections import Counter
from collections.abc import Mapping
from contextlib import suppress
from decimal import Decimal
from fnmatch import fnmatchcase
from typing import Final, NamedTuple

from genai_prices import Usage, calc_price
from genai_prices.data_snapshot import get_snapshot
from genai_prices.types import PriceCalculation

from coord.integrations.model_calls.tokens import UNLISTED, Known

# Models that only their makers can run, with the prefixes that gateways and clouds add. The list
# errs on the side of leaving a model unpriced.
_CLOSED_MODEL: Final = re.compile(
    r"(?:.*/)?(?:[a-z-]+[.:])*"
    r"(?:claude|gemini|grok|(?:chat)?gpt-(?!oss)|o\d|codex|text-embedding|composer-|moonshot-v1)",
    re.IGNORECASE,
)
_DECISIONS: Final = "openai-decisions"  # this API has OpenAI's address, but its own prices
# The list has no regional rates. Anthropic multiplies the price of tokens by these factors.
_REGIONS: Final = {"global": Decimal(1), "us": Decimal("1.1")}
_SEARCHES: Final = ("web_searches", "storage_searches")


class ListPrices(enum.Enum):
    """Which list prices may apply to a call."""

    ALL = enum.auto()
    CLOSED_MODELS = enum.auto()
    """The host is unknown. It is a proxy if the model is closed, but may run any other itself."""
    NONE = enum.auto()
    """The endpoint is unknown, and may have its own rates."""

    def covers(self, model: str) -> bool:
        """Return whether the model's list price applies."""
        if self is ListPrices.CLOSED_MODELS:
            return _CLOSED_MODEL.match(model) is not None
        return self is ListPrices.ALL


class _Rates(NamedTuple):
    input: Decimal
    output: Decimal
    cache_read: Decimal
    cache_write: Decimal


_overrides: dict[str, _Rates] = {}

# The first calculation loads the bundled data, which must not happen on a worker's event loop.
with suppress(LookupError):
    calc_price(Usage(input_tokens=1), "gpt-4o")


def set_price(
    model: str,
    *,
    input: float,  # noqa: A002
    output: float,
    cache_read: float | None = None,
    cache_write: float | None = None,
) -> None:
    """Set what this process records for a model, in US dollars per million tokens. Call it at the
    top level of the module that declares your tasks. Earlier calls keep their recorded price.

    `model` is a name, or a pattern such as "llama-*"; the longest match wins. Cached tokens cost as
    much as other `input` unless they have their own prices."""
    if not isinstance(model, str) or not model:
        raise ValueError(f"model must be the name of a model, not {model!r}")
    rates = [input, output, *(input if one is None else one for one in (cache_read, cache_write))]
    for name, rate in zip(_Rates._fields, rates, strict=True):
        if type(rate) not in (int, float, Decimal) or not 0 <= float(rate) < math.inf:
            raise ValueError(f"{name} must be 0 or more dollars per million tokens, not {rate!r}")
    _overrides[model] = _Rates(*(Decimal(str(rate)) for rate in rates))


def own_price(counts: Counter[str], model: str, known: Known = Known.EVERY_KIND) -> Decimal | None:
    """Return the dollars according to `set_price`. Return None if it has not named the model, or
    has different rates for tokens that `counts` cannot tell apart."""
    matches = [one for one in tuple(_overrides) if one == model or fnmatchcase(model, one)]
    if not matches:
        return None
    rates = _overrides[model if model in matches else max(matches, key=len)]
    if known < Known.EVERY_KIND and not rates.input == rates.cache_read == rates.cache_write:
        return None
    if known < Known.INPUT_AND_OUTPUT and (known < Known.TOTAL or rates.input != rates.output):
        return None
    read, written = counts["cache_read_tokens"], counts["cache_write_tokens"]
    uncached = max(0, counts["input_tokens"] - read - written)
    of_input = uncached * rates.input + read * rates.cache_read + written * rates.cache_write
    return (of_input + counts["output_tokens"] * rates.output) / 1_000_000


@functools.lru_cache(maxsize=256)
def provider_at(url: str) -> str:
    """Return the provider whose API has this address, or "" if it is not known."""
    return next((one.id for one in get_snapshot().providers if re.match(one.api_pattern, url)), "")


def seller_at(url: str, hint: str = "") -> tuple[str, ListPrices]:
    """Return the provider of a request, and which of its prices apply. `hint` is the name that a
    framework gives it."""
    provider = provider_at(url) or hint
    if url.endswith("/decisions") and provider in ("", "openai"):
        provider = _DECISIONS
    return provider, ListPrices.ALL if provider_at(url) else ListPrices.CLOSED_MODELS


def list_price(
    counts: Counter[str], model: str, provider: str, terms: Mapping[str, str]
) -> tuple[Decimal | None, str]:
    """Return the dollars at today's list price, or None if that is unknown, and the provider.
    `terms` are the call's special terms, such as its service tier."""
    model = model.removeprefix("models/")  # Google's resource name
    seller = provider or ("litellm" if "/" in model else None)  # it reads "PROVIDER/MODEL"
    factor = _REGIONS.get(terms.get("inference_geo", "global"))
    if factor is None or counts[UNLISTED]:
        return None, provider

    def calculate(*without: str) -> PriceCalculation:
        without += ("inference_geo",)
        usage = Usage(**{name: one for name, one in counts.items() if name not in without})
        context = {name: one for name, one in terms.items() if name not in without}
        return calc_price(usage, model, provider_id=seller, price_context=context)

    try:
        found = calculate()
        usd = found.total_price
        # If the list lacks the rate for a term or a search, it ignores that without an error.
        for name in (*terms.keys() - {"inference_geo"}, *counts.keys() & _SEARCHES):
            if calculate(name).total_price == usd:
                return None, provider
        if factor != 1:
            usd += (factor - 1) * calculate(*_SEARCHES).total_price
    except LookupError, ValueError:  # the latter if the counts contradict each other
        return None, provider
    # The price is also zero for a model that is billed in other units, such as seconds.
    return usd or None, provider or found.provider.id
