"""The pages of the dashboard. Each module declares its pages and actions in a `section`."""

from coord.web.dashboard.pages import (
    approvals,
    audit,
    boards,
    bulk,
    find,
    keys,
    limits,
    locks,
    overview,
    queues,
    remedies,
    runs,
    schedules,
    task,
    task_approvals,
    topics,
    workers,
    workflow,
)

MODULES = (
    approvals,
    audit,
    boards,
    bulk,
    find,
    keys,
    limits,
    locks,
    overview,
    queues,
    remedies,
    runs,
    schedules,
    task,
    task_approvals,
    topics,
    workers,
    workflow,
)
SECTIONS = tuple(module.section for module in MODULES)
