"""A cost report as CSV that a spreadsheet opens safely."""

from __future__ import annotations

import csv
import io
import re
from decimal import Decimal
from typing import Final

from coord.cli.output import printable
from coord.common.terminal.stdout import data_output
lazy from coord.client import Cost, CostReport

_COUNTS: Final = tuple(name for name in Cost._fields if name != "nano_usd")
_COLUMNS: Final = ("kind", "usd", *_COUNTS, "budget", "amount")
# Where a formula could start. Spreadsheets in many locales split a line at semicolons, and some
# accept the full-width signs.
_FORMULA: Final = re.compile(r'(^|;)(?=[\s"]*[-=+@\uff0d\uff1d\uff0b\uff20])')


def write_csv(report: CostReport, by: str) -> None:
    """Print a row for the calls of each group, and one for each of the charges. There is no total,
    so that columns can be added up."""
    title = by.removeprefix("label:") or "key"
    text = io.StringIO()
    writer = csv.writer(text)
    writer.writerow([_text(by if title in _COLUMNS else title), *_COLUMNS])
    for key, cost in report.groups.items():
        counts = [getattr(cost, name) for name in _COUNTS]
        writer.writerow([_text(key), "calls", _usd(cost), *counts, "", 0])
    for one in report.charges:
        zeros = [0] * (1 + len(_COUNTS))
        writer.writerow([_text(one.key), one.kind, *zeros, _text(one.budget), one.amount])
    # Without a byte order mark, Excel assumes a legacy encoding.
    encoded = text.getvalue().encode("utf-8" if text.getvalue().isascii() else "utf-8-sig")
    stream = data_output()
    stream.flush()
    stream.buffer.write(encoded)
    stream.buffer.flush()


def _text(value: str) -> str:
    """Return a user's text without control characters, and with an apostrophe before a formula."""
    return _FORMULA.sub(r"\1'", printable(value))


def _usd(cost: Cost) -> str:
    """Return the exact price, or nothing if no call has one."""
    if cost.calls == cost.unpriced_calls:
        return ""
    return f"{Decimal(f'{cost.nano_usd}e-9'):f}"
