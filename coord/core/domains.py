"""The domains of the state machine, and what their declarations say about a command or a state.

Derived data is rebuilt in the order of `DOMAINS`: tasks read the settings of the cluster, and the
sessions that hold them. Blobs come after the domains that borrow their contents."""

from __future__ import annotations

from dataclasses import replace
from typing import Final

from coord.core.attachments.commands import BLOBS
from coord.core.auth.domain import AUTH
from coord.core.backups.commands import BACKUPS
from coord.core.base.levels import HIGHEST_LEVEL
from coord.core.base.names import DEFAULT_NAMESPACE
from coord.core.base.refusal import Rejected
from coord.core.batch import Command
from coord.core.boards.commands import BOARDS
from coord.core.bulk.commands import BULK
from coord.core.cache.domain import CACHE
from coord.core.children.jobs import CHILDREN
from coord.core.cluster.commands import CLUSTER
from coord.core.conversion.domain import conversion_of
from coord.core.costs.domain import COSTS
from coord.core.deployments.commands import DEPLOYMENTS
from coord.core.domain import Domain
from coord.core.erasure.commands import ERASURE
from coord.core.events.domain import EVENTS
from coord.core.extensions.domain import EXTENSIONS
from coord.core.fences import FENCES
from coord.core.history.commands import HISTORY
from coord.core.idle_queues.domain import IDLE_QUEUES
from coord.core.journal.commands import JOURNAL
from coord.core.kv.domain import KV
from coord.core.locks.commands import LOCKS
from coord.core.mailboxes.domain import MAILBOXES
from coord.core.registry import Registry
from coord.core.reserves import RESERVES
from coord.core.run_locks.commands import RUN_LOCKS
from coord.core.schedules.commands import SCHEDULES
from coord.core.scheduling.commands import SCHEDULING
from coord.core.sessions.commands import SESSIONS
from coord.core.state import State
from coord.core.tasks.commands.reports import complete_spec
from coord.core.tasks.declared.commands import TASK_TYPES
from coord.core.tasks.domain import TASKS
from coord.core.topics.domain import TOPICS
from coord.core.waits.commands import WAITS
from coord.core.workflows.definitions.validation import check_commit
from coord.core.workflows.domain import WORKFLOWS
from coord.core.workflows.state.rows import node_row

_WITH_COMMANDS: Final[tuple[Domain, ...]] = (
    CLUSTER,
    SESSIONS,
    LOCKS,
    SCHEDULING,
    replace(TASKS, commands=(*TASKS.commands, complete_spec(check_commit, node_row))),
    JOURNAL,
    WAITS,
    KV,
    AUTH,
    WORKFLOWS,
    CACHE,
    CHILDREN,
    BOARDS,
    RUN_LOCKS,
    BULK,
    DEPLOYMENTS,
    TASK_TYPES,
    SCHEDULES,
    BACKUPS,
    TOPICS,
    BLOBS,
    FENCES,
    HISTORY,
    COSTS,
    EXTENSIONS,
    IDLE_QUEUES,
    RESERVES,
    MAILBOXES,  # these two come last: see their modules
    EVENTS,
    ERASURE,  # it only has a command
)

DOMAINS: Final[tuple[Domain, ...]] = (*_WITH_COMMANDS, conversion_of(_WITH_COMMANDS))

REGISTRY: Final = Registry(DOMAINS)

_REQUEST_US: Final = 30
_BYTES_A_US: Final = 700  # of payloads and values, which are copied


def text_of(rejected: Rejected) -> str:
    """Return the text of a refusal, as it is shown to the caller."""
    return REGISTRY.wording.text_of(rejected)


def shown_metadata(rejected: Rejected) -> dict[str, str]:
    """Return the metadata of a refusal, as it is shown to the caller."""
    return REGISTRY.wording.shown_metadata(rejected)


def validate(command: Command, level: int = HIGHEST_LEVEL) -> Rejected | None:
    """Return why `command` is refused (INVALID_ARGUMENT, TOO_LARGE, ...), or None if it is within
    bounds.

    Every command is checked twice: here by a service, before it is logged, and by the state machine
    at its current feature level, which may be less strict. The message names the field and the
    allowed values."""
    return REGISTRY.commands[type(command)].validate(command, level)


def cost_us(
    state: State,
    command: Command,
    size: int,
    registry: Registry = REGISTRY,
    namespace: str = DEFAULT_NAMESPACE,
) -> int:
    """Return the estimated time in microseconds to apply one command of `size` bytes.

    A committed entry cannot be refused, so the leader uses these estimates to decide how many
    commands an entry may hold. They were measured on one core of a virtual machine with the core in
    plain Python, include decoding, and are rounded up (`scripts/bench --scenario bounds` measures
    them again). They are based on the applied state, which changes little until the entry is
    applied; the limits bound every single command."""
    spec = registry.commands.get(type(command))  # the simulator may run further domains
    of_its_own = None if spec is None else spec.cost
    fixed = _REQUEST_US + size // _BYTES_A_US
    return fixed if of_its_own is None else fixed + of_its_own(state, namespace, command)


def state_size(state: State, registry: Registry = REGISTRY) -> int:
    """Return the size of the whole state in memory, in bytes. It is a running total and costs
    nothing to read."""
    counted = sum([domain.size(state.parts[domain.name]) for domain in registry.domains])
    return counted - state.ctx.refs.saved_bytes
