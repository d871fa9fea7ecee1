"""Runs `coord doctor` on the test's event loop."""

from __future__ import annotations

import contextlib
import io
import json
from typing import Any

import typer

from coord.cli.cluster.doctor import doctor
from coord.cli.common import Common
from coord.cli.output import Format
from coord.cli.remote import Remote


async def report_of(endpoints: str | None, **options: Any) -> Any:
    """Return the output of `coord doctor -o json`."""
    with contextlib.redirect_stdout(io.StringIO()) as out, contextlib.suppress(typer.Exit):
        await doctor(Remote(Common(endpoints, Format.JSON, **options)))
    return json.loads(out.getvalue())


async def findings_of(endpoints: str | None, **options: Any) -> list[str]:
    """Return each finding as `STATUS CHECK NODE: MESSAGE`."""
    found = (await report_of(endpoints, **options))["findings"]
    return ["{status} {check} {node}: {message}".format(**one) for one in found]


def has(findings: list[str], beginning: str) -> bool:
    return any(one.startswith(beginning) for one in findings)
