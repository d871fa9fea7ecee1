"""The checkers by name: the values of `chaos check --model` and the judges of the workloads."""

from __future__ import annotations

from chaos.checkers.agents import check_agents
from chaos.checkers.append import check_append
from chaos.checkers.bank import check_bank
from chaos.checkers.fenced_lock import check_fenced_locks
from chaos.checkers.grants import check_elections, check_semaphores
from chaos.checkers.journal import check_journal
from chaos.checkers.lease import check_leases
from chaos.checkers.limits import check_limits
from chaos.checkers.models import MODELS
from chaos.checkers.queue import check_queue
from chaos.checkers.register import linearizable_as
from chaos.checkers.result import Checker
from chaos.checkers.schedules import check_schedules
from chaos.checkers.scripts import check_scripts
from chaos.checkers.sets import check_sets
from chaos.checkers.topics import check_topics
from chaos.checkers.transfers import check_transfers
from chaos.checkers.watches import check_key_leases, check_watches
from chaos.checkers.workflows import check_workflows

CHECKERS: dict[str, Checker] = {
    **{name: linearizable_as(model) for name, model in MODELS.items()},
    "set": check_sets,
    "bank": check_bank,
    "fenced-lock": check_fenced_locks,
    "semaphore": check_semaphores,
    "election": check_elections,
    "append": check_append,
    "lease": check_leases,
    "watch": check_watches,
    "key-lease": check_key_leases,
    "topic": check_topics,
    "queue": check_queue,
    "limits": check_limits,
    "schedules": check_schedules,
    "agents": check_agents,
    "journal": check_journal,
    "transfers": check_transfers,
    "scripts": check_scripts,
    "workflows": check_workflows,
}
