"""The ledger and the progress of the upgrade, in files that both builds share."""

from __future__ import annotations

import asyncio
import os
from collections import Counter
from pathlib import Path

FOLDER_VARIABLE = "UPGRADE_LEDGER"
WAIT_MS = 900_000

MIXED = "mixed"  # a new node leads two old ones
UPGRADED = "upgraded"  # all nodes are new
REPLACED = "replaced"  # the worker is new too
RETIRED = "retired"  # so is the caller


def _file(name: str) -> Path:
    return Path(os.environ[FOLDER_VARIABLE], name)


def write(line: str, book: str = "ledger") -> None:
    with _file(book).open("a") as file:
        file.write(f"{line}\n")


def read(book: str = "ledger") -> Counter[str]:
    return Counter(_file(book).read_text().splitlines() if _file(book).exists() else ())


async def pay(line: str) -> str:
    write(line)
    return line


def expect(*lines: str) -> None:
    """Declare lines that the ledger must have in the end. It may have no others."""
    for line in lines:
        write(line, "expected")


def announce(moment: str) -> None:
    _file(moment).touch()


def has_come(moment: str) -> bool:
    return _file(moment).exists()


async def reached(moment: str) -> None:
    while not has_come(moment):  # noqa: ASYNC110 - another process announces it
        await asyncio.sleep(0.25)


async def hold(name: str, moment: str) -> None:
    """Note in the book "held" that a run is waiting, and wait."""
    write(name, "held")
    await reached(moment)


async def held(name: str, times: int = 1) -> None:
    while read("held")[name] < times:  # noqa: ASYNC110 - another process writes it
        await asyncio.sleep(0.25)
