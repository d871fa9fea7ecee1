"""Scheduling: named limits, the offers of workers, fairness between tenants."""

from __future__ import annotations

from typing import Final

from coord.core.domain import Holding, domain_of_tables
from coord.core.scheduling.access import ACCESS
from coord.core.scheduling.bounds import BOUNDS
from coord.core.scheduling.checks import check
from coord.core.scheduling.commands import (
    DeleteLimit,
    DrainWorker,
    PauseLimit,
    SetLimit,
    SetWorker,
)
from coord.core.scheduling.digests import DIGESTS
from coord.core.scheduling.handlers import (
    delete_limit,
    drain_worker,
    forget_worker,
    pause_limit,
    rebuild,
    set_limit,
    set_worker,
)
from coord.core.scheduling.keys import look
from coord.core.scheduling.kinds import KEY_TIMER, WORKER
from coord.core.scheduling.levels import TRIMS
from coord.core.scheduling.sentences import SENTENCES
from coord.core.scheduling.sizes import tables_size
from coord.core.scheduling.tables import make_tables

SCHEDULING: Final = domain_of_tables(
    "scheduling",
    tables=make_tables,
    handlers={
        SetLimit: set_limit,
        DeleteLimit: delete_limit,
        PauseLimit: pause_limit,
        DrainWorker: drain_worker,
    },
    session_handlers={SetWorker: set_worker},
    access=ACCESS,
    bounds=BOUNDS,
    digests=DIGESTS,
    rebuild=rebuild,
    sentences=SENTENCES,
    check=check,
    size=tables_size,
    trims=TRIMS,
    due={KEY_TIMER: look},
    holdings={WORKER: Holding(forget_worker, by_key=False)},
)
