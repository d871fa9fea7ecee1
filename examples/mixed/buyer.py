"""Submits purchases and audits them: `python -m examples.mixed.buyer load|audit`.

The directory CHAOS_DIR has the logs of the systems that the tools call, and the results of the
purchases. The audit compares the two, and never asks the cluster.
"""

from __future__ import annotations

import asyncio
import json
import os
import sys
from collections import defaultdict
from pathlib import Path
from typing import Any

from agentnode import CoordError, minutes
from examples.mixed.planner import agent, buy

PER_SECOND = 3
PATIENCE_MS = minutes(3)


async def load(directory: Path, seconds: float) -> None:
    """Make purchases at a steady rate for this long, and store their results."""
    async with agent.connect():
        items = [f"item-{number}" for number in range(round(seconds * PER_SECOND))]
        results = await asyncio.gather(
            *(_purchase(item, number / PER_SECOND) for number, item in enumerate(items))
        )
    _store(directory, results)


async def _purchase(item: str, delay_s: float) -> dict[str, Any]:
    await asyncio.sleep(delay_s)
    async with asyncio.timeout(PATIENCE_MS / 1_000):
        while True:
            try:
                handle = await buy.options(idempotency_key=item).submit(item)
                return dict(await handle.result(timeout_ms=PATIENCE_MS))
            except CoordError as error:
                if error.definite and not error.retryable:
                    raise
                await asyncio.sleep(0.5)  # the key makes it safe to submit again


def _store(directory: Path, results: list[dict[str, Any]]) -> None:
    lines = [f"{json.dumps(result)}\n" for result in results]
    (directory / "results.jsonl").write_text("".join(lines), encoding="utf-8")


def audit(directory: Path) -> int:
    """Print what differs between the results and the logs, and return an exit status."""
    results, orders, mail = (_by_item(directory, name) for name in ("results", "orders", "mail"))
    problems = [f"{item} was ordered, but has no result" for item in orders if item not in results]
    for item, (result,) in results.items():
        placed = {(one["key"], one["supplier"], one["cents"]) for one in orders[item]}
        if [order[1:] for order in placed] != [(result["supplier"], result["cents"])]:
            problems.append(f"{item} has the result {result}, but the orders {sorted(placed)}")
        if len(mail[item]) not in ({1} if result["receipt"] == "sent" else {0, 1}):
            problems.append(f"{item} has {len(mail[item])} receipts")
    if not results:
        problems.append("no purchase has a result")
    success = f"{len(results)} purchases, each with one order and at most one receipt"
    print("\n".join(problems) or success)
    return 1 if problems else 0


def _by_item(directory: Path, name: str) -> dict[str, list[dict[str, Any]]]:
    found, path = defaultdict(list), directory / f"{name}.jsonl"
    for line in path.read_text(encoding="utf-8").splitlines() if path.exists() else ():
        record = json.loads(line)
        found[record["item"]].append(record)
    return found


if __name__ == "__main__":
    shared = Path(os.environ["CHAOS_DIR"])
    if sys.argv[1:] == ["audit"]:
        sys.exit(audit(shared))
    asyncio.run(load(shared, float(os.environ["CHAOS_DURATION"])))
