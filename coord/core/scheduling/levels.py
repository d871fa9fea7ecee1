"""Fields of the commands about limits that came with a feature level: see
`coord.core.domain.Trim`."""

from __future__ import annotations

from typing import Final

from coord.core.domain import Trim
from coord.core.scheduling.commands import PauseLimit, SetLimit, SetWorker
from coord.core.scheduling.versions import VERSIONS_LEVEL

KEYS_LEVEL: Final = 4


def _set_limit(command: SetLimit) -> None:
    command.by = ""


def _pause_limit(command: PauseLimit) -> None:
    command.only_key = None


def _set_worker(command: SetWorker) -> None:
    command.version = ""


TRIMS: Final = {
    SetWorker: (Trim(VERSIONS_LEVEL, _set_worker),),
    SetLimit: (Trim(KEYS_LEVEL, _set_limit),),
    PauseLimit: (Trim(KEYS_LEVEL, _pause_limit),),
}
