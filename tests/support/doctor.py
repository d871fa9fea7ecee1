"""Runs `coord doctor` on the test's event loop."""

from __future__ import annotations

import contextlib
import json
from typing import Any
from unittest.mock import patch

import typer

from coord.cli.cluster.doctor import doctor
from coord.cli.common import Common
from coord.cli.output import Format
from coord.cli.remote import Remote


async def report_of(endpoints: str | None, **options: Any) -> Any:
    """Return the output of `coord doctor -o json`."""
    cli = Remote(Common(endpoints, Format.JSON, **options))
    # Nodes in this process log to the standard output too.
    with patch.object(cli.out, "json") as printing, contextlib.suppress(typer.Exit):
        await doctor(cli)
    return json.loads(json.dumps(printing.call_args.args[0]))


async def findings_of(endpoints: str | None, **options: Any) -> list[str]:
    """Return each finding as `STATUS CHECK NODE: MESSAGE`."""
    found = (await report_of(endpoints, **options))["findings"]
    return ["{status} {check} {node}: {message}".format(**one) for one in found]


def has(findings: list[str], beginning: str) -> bool:
    return any(one.startswith(beginning) for one in findings)
