"""What readers see of versions and releases."""

from __future__ import annotations

from collections import Counter
from heapq import nsmallest
from itertools import islice
from typing import Final

from coord.common.records import NamedTuple
from coord.core.deployments.state import DeploymentTables
from coord.core.scheduling.default_pins import DEFAULT_PINS_LABEL
from coord.core.scheduling.versions import MAX_VERSIONS
from coord.core.state import State

MAX_RELEASES_LISTED: Final = 10_000
_MAX_LOOKED_AT: Final = 10 * MAX_VERSIONS


class DeploymentInfo(NamedTuple):
    """A version as coord.v1.DeploymentInfo shows it."""

    version: str
    queues: tuple[str, ...]
    share: int
    workers: int
    tasks: int
    workflows: int
    standby: bool


def list_deployments(state: State, namespace: str) -> list[DeploymentInfo]:
    """Return the versions of a namespace, oldest first. Those that only tasks name, because a task
    requires one explicitly or was retried after its version was evicted, come last."""
    versions = _tables(state).versions
    known = sorted(versions.of_namespace(namespace), key=lambda one: one.create_revision)
    rows = [(one.name[1], tuple(sorted(one.types)), one.share) for one in known]
    used = islice(versions.uses.get(namespace, ()), _MAX_LOOKED_AT)
    others = [name for name in used if (namespace, name) not in versions.known]
    rows += [(name, (), 0) for name in nsmallest(MAX_VERSIONS, others)]
    found = []
    for name, queues, share in rows:
        use = versions.use_of(namespace, name)
        version = versions.known.get((namespace, name))
        standby = version is not None and (versions.leader(version) or version) is not version
        found.append(
            DeploymentInfo(name, queues, share, use.workers, use.tasks, use.workflows, standby)
        )
    return found


class ReleaseInfo(NamedTuple):
    """A release as coord.v1.ReleaseInfo shows it."""

    name: str
    workers: int
    runs: int
    retired: bool


def list_releases(state: State, namespace: str) -> list[ReleaseInfo]:
    """Return the releases that have workers or runs, by name."""
    tables = state.task_tables
    releases = tables.releases
    own = [one for one in tables.scheduling.workers if state.sessions[one].namespace == namespace]
    # A worker that pins nothing yet counts too, so that its stored release is not deleted.
    names = (
        releases.of_session(one) or releases.of_session(one, DEFAULT_PINS_LABEL) for one in own
    )
    workers = Counter(filter(None, names))
    needed = releases.needed.get(namespace, {})
    return [
        ReleaseInfo(name, workers[name], needed.get(name, 0), (namespace, name) in releases.retired)
        for name in sorted({*workers, *islice(needed, MAX_RELEASES_LISTED)})
    ]


def unfinished_moves(state: State, namespace: str) -> list[int]:
    """Return the revisions of the moves that are still in progress."""
    return [key for key, move in _tables(state).moves.items() if move.namespace == namespace]


def _tables(state: State) -> DeploymentTables:
    tables: DeploymentTables = state.parts["deployments"]
    return tables
