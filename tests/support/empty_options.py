"""Finds out what each command does with an empty text option. As a script, it takes and prints
JSON, and uses the `coord` on its path, which can be a release."""

from __future__ import annotations

import io
import json
import re
import sys
from contextlib import redirect_stderr, redirect_stdout
from functools import cache
from typing import Any
from unittest import mock

import typer

from coord.cli import app, remote


class _Requested(BaseException):
    """Ends a command at its first request."""


class _Client:
    timeout_ms = 10_000

    def __init__(self, name: str) -> None:
        self._name = name

    def __getattr__(self, name: str) -> _Client:
        return _Client(f"{self._name}.{name}")

    def __call__(self, *arguments: Any, **options: Any) -> Any:
        raise _Requested(f"{self._name}{arguments}{options}")

    async def __aenter__(self) -> _Client:
        return self

    async def __aexit__(self, *_: object) -> None:
        return None


def _first_request(words: list[str]) -> str | None:
    """Return the first request of a command line, or None if it is refused without one."""
    with mock.patch.object(sys, "argv", ["coord", *words]):
        try:
            return None if app.run() else ""
        except _Requested as request:
            return re.sub(r"0x[0-9a-f]+|\d{10,}", "", str(request))  # addresses and times


def outcomes(lines: dict[str, tuple[list[str], list[str]]]) -> dict[str, str]:
    """Take pairs of command lines, without an option and with an empty one. For each pair whose
    first line works, return "refused", "default" if the requests are equal, or else "sent"."""
    found, request_of = {}, cache(lambda *words: _first_request(list(words)))
    with (
        mock.patch.object(remote, "Client", return_value=_Client("client")),
        mock.patch.object(typer.main, "get_command", cache(typer.main.get_command)),
        redirect_stdout(io.StringIO()),
        redirect_stderr(io.StringIO()),
    ):
        for name, (without, empty) in lines.items():
            if (usual := request_of(*without)) is not None:
                request = request_of(*empty)
                found[name] = {None: "refused", usual: "default"}.get(request, "sent")
    return found


if __name__ == "__main__":
    json.dump(outcomes(json.loads(sys.argv[1])), sys.stdout)
