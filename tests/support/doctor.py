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


async def findings_of(endpoints: str | None, **options: Any) -> list[str]:
    """Return each finding as `STATUS CHECK NODE: MESSAGE`."""
    with contextlib.redirect_stdout(io.StringIO()) as out, contextlib.suppress(typer.Exit):
        await doctor(Remote(Common(endpoints, Format.JSON, **options)))
    found = json.loads(out.getvalue())["findings"]
    return ["{status} {check} {node}: {message}".format(**one) for one in found]


def has(findings: list[str], beginning: str) -> bool:
    return any(one.startswith(beginning) for one in findings)
