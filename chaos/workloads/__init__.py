"""The workloads by name."""

from __future__ import annotations

from chaos.workloads.agents import AgentsWorkload
from chaos.workloads.append import AppendWorkload
from chaos.workloads.bank import BankWorkload
from chaos.workloads.base import Workload
from chaos.workloads.grants import ElectionsWorkload, SemaphoresWorkload
from chaos.workloads.journal import JournalWorkload
from chaos.workloads.leases import LeasesWorkload
from chaos.workloads.limits import LimitsWorkload
from chaos.workloads.locks import LocksWorkload
from chaos.workloads.register import CasRegisterWorkload, RegisterWorkload
from chaos.workloads.schedules import SchedulesWorkload
from chaos.workloads.scripts import ScriptsWorkload
from chaos.workloads.sets import SetWorkload
from chaos.workloads.tasks import TasksWorkload
from chaos.workloads.topics import TopicsWorkload
from chaos.workloads.transfers import TransfersWorkload
from chaos.workloads.watches import KeyLeasesWorkload, WatchesWorkload
from chaos.workloads.workflows import WorkflowsWorkload

WORKLOADS: dict[str, type[Workload]] = {
    workload.name: workload
    for workload in (
        RegisterWorkload,
        CasRegisterWorkload,
        SetWorkload,
        AppendWorkload,
        BankWorkload,
        LocksWorkload,
        SemaphoresWorkload,
        ElectionsWorkload,
        LeasesWorkload,
        WatchesWorkload,
        KeyLeasesWorkload,
        TopicsWorkload,
        TasksWorkload,
        LimitsWorkload,
        SchedulesWorkload,
        AgentsWorkload,
        JournalWorkload,
        TransfersWorkload,
        WorkflowsWorkload,
        ScriptsWorkload,
    )
}
# What "all" means: the workloads whose promises hold under every fault, and that also run on the
# stores in memory. A script that `ctx.exec` did not start outlives the lease of a cut-off worker.
GENERAL_WORKLOADS = tuple(name for name in WORKLOADS if name != ScriptsWorkload.name)
