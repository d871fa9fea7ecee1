"""The pages of the dashboard. Each module declares its pages and actions in a `section`."""

from coord.web.dashboard.pages import (
    approvals,
    audit,
    find,
    keys,
    limits,
    locks,
    overview,
    queues,
    remedies,
    workers,
)

MODULES = (
    approvals,
    audit,
    find,
    keys,
    limits,
    locks,
    overview,
    queues,
    remedies,
    workers,
)
SECTIONS = tuple(module.section for module in MODULES)
