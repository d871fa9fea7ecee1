"""A sentence about each workload and each promise, and a note on what no store can promise."""

from __future__ import annotations

from typing import Final

from chaos.run.settle import WRITE_WITHIN_S

WORKLOADS: Final = {
    "register": "Each key behaves as one register that all clients share, in real time.",
    "cas-register": "The same with compare-and-set: each one succeeds exactly when it should.",
    "set": "An element whose add was acknowledged is in every later read.",
    "append": "Transactions on lists happen one after the other, in an order that time allows.",
    "bank": "Transfers between accounts neither lose money nor make any.",
    "locks": "Fencing tokens increase with each grant, and an old one is rejected.",
    "semaphores": "No more permits are held than the limit allows, and none is leaked.",
    "elections": "There is one leader at a time, and none writes after its successor.",
    "leases": "Nobody gets a lock before the lease of its holder is over.",
    "schedules": "Each due time starts exactly one run, and none starts early.",
    "watches": "Every watcher receives each change once and in order.",
    "key-leases": "A key lasts as long as its lease, and is deleted afterwards.",
    "topics": "No message is lost, stored twice, reordered, or delivered once acknowledged.",
    "tasks": "No acknowledged task is lost, and none is committed twice or under an old token.",
    "limits": "No more tasks run at once than limits, keys and workers allow; all is given back.",
    "agents": "The same with real agent processes, which are killed and stopped as well.",
    "journal": "No recorded step runs again, and no effect happens twice.",
    "transfers": "A run keeps its locks until its block ends, so no transfer of money is lost.",
    "scripts": "No two scripts run under one lock, unless a worker is frozen and then fenced out.",
    "workflows": "Each node runs once and in its turn, and every workflow ends as it should.",
}
PROMISES: Final = {
    "write after heal": f"Within {WRITE_WITHIN_S:.0f} s of the end of the last fault, a write "
    "succeeds.",
    "equal states": "In the end, all nodes have the same state at the same index of the log.",
    "no call hung": "Every call ends by its deadline, with an answer or with an error.",
    "no node ended": "No node exits unless a fault stops it.",
    "a spared majority goes on": "While a fault leaves a majority alone, writes stop only for a "
    "limited time.",
    "faulty disks are noticed": "A node whose disk failed or was damaged stops and says why.",
    "holders match": "In the end, the store has exactly the grants and waiters that the code of "
    "long-lived clients has.",
    "no valid call rejected": "A fault never causes an error that tells such a client not to "
    "retry a valid call.",
    "founders replaced": "Every member is replaced by a new node, despite kills and lost disks.",
    "no lease lost": "If half-open connections are the only fault, no agent loses a lease.",
    "available": "Writes succeed in the share of the time that was asked for.",
}
USER_CHECKS: Final = {
    "check command": "The --check command exits with 0.",
    "load command": "The --load command exits with 0.",
    "run completed": "The run is not interrupted.",
    "tasks ran": "The workers complete at least one task.",
    "faults hit work": "At least one fault happens while a task is unfinished. If faults are "
    "meant to take tasks from workers, at least one does.",
    "no worker exited": "No worker exits unless a fault kills it.",
    "no run parked": "In the end, no task is parked.",
    "no run dead": "No top-level task or workflow fails, and no message becomes a dead letter.",
    "no run stuck": "After the last fault, every run finishes and every message is acknowledged.",
    "load succeeded": "Each workload has a successful call during the load.",
    "fault command": "Every run of --fault-command exits with 0.",
}
NO_MAJORITY: Final = (
    "No consistent store can accept writes while a majority of its nodes is down or cut off. The "
    "share of windows with writes is therefore also given separately for that time and for the "
    "rest, which includes the recovery from earlier faults."
)
