"""The open blocks of `ctx.workspace`, and where their directories are."""

from __future__ import annotations

from contextvars import ContextVar
from pathlib import Path
from typing import Final, NamedTuple

from agentnode.replay.execution.run import Run
from agentnode.replay.journal.lease_paths import leaf_of


class Opened(NamedTuple):
    """An open block. `name` is "" for the run's own workspace, and `loaded` names the tree that a
    named one had when the block began."""

    name: str
    root: Path
    loaded: str


blocks_around: Final[ContextVar[tuple[Opened, ...]]] = ContextVar("workspaces", default=())
"""The blocks that enclose the caller, outermost first."""


def root_of(run: Run, name: str) -> Path:
    """Return the directory of a workspace."""
    return Path(run.directories.path(leaf_of(name)), leaf_of(name))
