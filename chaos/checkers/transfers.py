"""The checker for runs that move money under their locks.

The evidence is the ledger, a file outside of the cluster, and the orders and decisions in the
history. Verified, in addition to what `agents` verifies:

- Between the first and the last use of an account by one run, the ledger accepts no other run's.
- The ledger rejects only the tokens of claims that a later claim of the same run has replaced.
- Every final balance is the sum of the transfers that were approved or needed no approval.
"""

from __future__ import annotations

import json
from collections import Counter, defaultdict
from collections.abc import Iterator, Mapping, Sequence
from itertools import groupby
from typing import Any

from chaos.checkers.agents import check_agents
from chaos.checkers.result import CheckBounds, CheckResult, judged
from chaos.histories.history import HistoryEvent, calls

Entry = Mapping[str, Any]


def check_transfers(events: Sequence[HistoryEvent], bounds: CheckBounds) -> CheckResult:
    tasks, made = check_agents(events, bounds), list(calls(events))
    ended = {call.invoke.f: call for call in made if call.ok}
    ledger, final = ended.get("look-outside"), ended.get("list-tasks")
    if ledger is None or final is None:
        return judged(tasks.anomalies, tasks.facts, enough=False)
    decisions = {call.invoke.key: call.invoke.value for call in made if call.invoke.f == "decide"}
    accounts: dict[str, list[Entry]] = defaultdict(list)
    for entry in ledger.result:
        accounts[entry["account"]].append(entry)
    wrong = [f"{name}: {line}" for name, one in accounts.items() for line in _overlaps(one)]
    if tasks.valid is True:  # an unfinished run may have written one of its accounts
        wrong += _wrong_balances(final.result, decisions, accounts)
    facts = {
        **tasks.facts,
        "approvals": len(decisions),
        "ledger_entries": len(ledger.result),
        "fenced_out": sum(not entry["accepted"] for entry in ledger.result),
        "renewed_tokens": len({(one["task"], one["token"]) for one in ledger.result})
        - len({(one["task"], one["account"]) for one in ledger.result}),
    }
    enough = tasks.valid is True and bool(accounts)
    return judged([*wrong, *tasks.anomalies], facts, [ledger], enough=enough)


def _overlaps(entries: Sequence[Entry]) -> Iterator[str]:
    users = [task for task, _ in groupby(one["task"] for one in entries if one["accepted"])]
    for place, task in enumerate(users):
        if task in users[:place]:
            yield f"{users[place - 1]} used it in the middle of the block of {task}"
    latest: dict[str, int] = {}
    for entry in entries:
        task, token = entry["task"], entry["token"]
        if not entry["accepted"] and token >= latest.get(task, 0):
            yield f"another run had a higher token than {token}, while {task} was in its block"
        latest[task] = max(token, latest.get(task, 0))


def _wrong_balances(
    tasks: Sequence[Mapping[str, Any]],
    decisions: Mapping[Any, bool],
    accounts: Mapping[str, Sequence[Entry]],
) -> Iterator[str]:
    expected = Counter[str]()
    for task in tasks:
        order = json.loads(task["payload"].rpartition("#")[2])
        moves = decisions.get(task["task"]) if order["needs_approval"] else True
        if task["result"]["moved"] is not moves:
            yield f"{task['task']} reports moved={task['result']['moved']}, but not as decided"
        expected.update(order["changes"] if moves else {})
    for name in sorted({*expected, *accounts}):
        balance = accounts[name][-1]["balance"] if name in accounts else 0
        if balance != expected[name]:
            yield f"{name} has {balance}, but its transfers add up to {expected[name]}"
