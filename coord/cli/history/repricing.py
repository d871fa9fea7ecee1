"""`coord cost --price`: the totals of a model at rates that its workers did not know."""

from __future__ import annotations

import math
from collections.abc import Mapping
from decimal import Decimal, InvalidOperation
from typing import NamedTuple

from coord.cli.exits import USAGE, CommandError
lazy from coord.client import Cost, CostReport


class Rates(NamedTuple):
    """US dollars per million tokens."""

    input: Decimal
    output: Decimal
    cache_read: Decimal
    cache_write: Decimal


def parse_prices(texts: list[str], by: str) -> dict[str, Rates]:
    """Return the rates of each model. Cached tokens cost as much as other input by default."""
    if texts and by != "model":
        raise CommandError(
            "--price needs --by model. To price one tenant's calls, add --label KEY=VALUE", USAGE
        )
    prices = {}
    for text in texts:
        model, _, numbers = text.rpartition("=")
        try:
            rates = [Decimal(one) for one in numbers.split(",")]
        except InvalidOperation:
            rates = []
        is_valid = all(one.is_finite() and 0 <= one < 10**9 for one in rates)
        if not (model and is_valid and 2 <= len(rates) <= len(Rates._fields)):
            raise CommandError(
                "--price must be MODEL=INPUT,OUTPUT[,CACHE_READ[,CACHE_WRITE]] in dollars per"
                f" million tokens, such as llama3=0.2,0.6, not {text!r}",
                USAGE,
            )
        prices[model] = Rates(*[*rates, rates[0], rates[0]][: len(Rates._fields)])
    return prices


def repriced(report: CostReport, prices: Mapping[str, Rates]) -> CostReport:
    """Return a report by model in which these prices replace the recorded ones."""
    groups, total = dict(report.groups), report.total
    for model, rates in prices.items():
        old = groups.get(model, Cost())
        if not (old.input_tokens or old.output_tokens):
            raise CommandError(
                f"--price names {model!r}, which has no tokens in this report. Use a name from its"
                " first column",
                USAGE,
            )
        new = groups[model] = old._replace(
            nano_usd=_nano_usd(old, rates), unpriced_calls=old.unknown_calls
        )
        total = total._replace(
            nano_usd=total.nano_usd + new.nano_usd - old.nano_usd,
            unpriced_calls=total.unpriced_calls + new.unpriced_calls - old.unpriced_calls,
        )
    ordered = sorted(groups.items(), key=lambda item: -item[1].nano_usd)
    return report._replace(groups=dict(ordered), total=total)


def _nano_usd(sums: Cost, rates: Rates) -> int:
    uncached = max(0, sums.input_tokens - sums.cache_read_tokens - sums.cache_write_tokens)
    counts = uncached, sums.output_tokens, sums.cache_read_tokens, sums.cache_write_tokens
    return math.ceil(1_000 * sum(count * rate for count, rate in zip(counts, rates, strict=True)))
