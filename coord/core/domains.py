"""The domains of the state machine. Derived data is rebuilt in this order: tasks read the settings
of the cluster, and the sessions that hold them."""

from __future__ import annotations

from typing import Final

from coord.core.auth.domain import AUTH
from coord.core.base.refusal import Rejected
from coord.core.children.jobs import CHILDREN
from coord.core.cluster.commands import CLUSTER
from coord.core.deployments.commands import DEPLOYMENTS
from coord.core.domain import Domain
from coord.core.journal.commands import JOURNAL
from coord.core.kv.domain import KV
from coord.core.locks.commands import LOCKS
from coord.core.registry import Registry
from coord.core.scheduling.commands import SCHEDULING
from coord.core.sessions.commands import SESSIONS
from coord.core.tasks.domain import TASKS
from coord.core.waits.commands import WAITS
from coord.core.workflows.domain import WORKFLOWS

DOMAINS: Final[tuple[Domain, ...]] = (
    CLUSTER,
    SESSIONS,
    LOCKS,
    SCHEDULING,
    TASKS,
    JOURNAL,
    WAITS,
    KV,
    AUTH,
    WORKFLOWS,
    CHILDREN,
    DEPLOYMENTS,
)

REGISTRY: Final = Registry(DOMAINS)


def text_of(rejected: Rejected) -> str:
    """Return the text of a refusal, as it is shown to the caller."""
    return REGISTRY.wording.text_of(rejected)


def shown_metadata(rejected: Rejected) -> dict[str, str]:
    """Return the metadata of a refusal, as it is shown to the caller."""
    return REGISTRY.wording.shown_metadata(rejected)
