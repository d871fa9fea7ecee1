"""All mutants, in the order of their rooms."""

from __future__ import annotations

from typing import Final

from scripts.lib.mutate.mutant import Mutant
from scripts.lib.mutate.mutants import (
    backups,
    blobs,
    bulk,
    calls,
    capacity,
    charges,
    core,
    grants,
    history,
    identity,
    keys,
    operations,
    operator_pages,
    ordering,
    output,
    references,
    replay,
    replication,
    restore,
    scheduling,
    sdk,
    testing,
    tracing,
    value_store,
    waits,
    wal,
)

MUTANTS: Final[tuple[Mutant, ...]] = (
    *core.MUTANTS,
    *scheduling.MUTANTS,
    *operations.MUTANTS,
    *operator_pages.MUTANTS,
    *charges.MUTANTS,
    *ordering.MUTANTS,
    *keys.MUTANTS,
    *grants.MUTANTS,
    *wal.MUTANTS,
    *value_store.MUTANTS,
    *backups.MUTANTS,
    *waits.MUTANTS,
    *references.MUTANTS,
    *history.MUTANTS,
    *identity.MUTANTS,
    *replication.MUTANTS,
    *blobs.MUTANTS,
    *bulk.MUTANTS,
    *restore.MUTANTS,
    *calls.MUTANTS,
    *capacity.MUTANTS,
    *output.MUTANTS,
    *sdk.MUTANTS,
    *replay.MUTANTS,
    *testing.MUTANTS,
    *tracing.MUTANTS,
)
