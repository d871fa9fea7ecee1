"""What the cluster has to know before tasks and workflows can begin: the definitions of workflows,
and the limits that hold the rates of task functions and the budgets of workflows."""

from __future__ import annotations

from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Mapping
from contextlib import asynccontextmanager
from dataclasses import field
from typing import Final, Protocol, TypeVar
from weakref import WeakKeyDictionary

from agentnode.base.declared_limits import define_limit
from agentnode.base.ports import BlobsApi, CoordError, DefinitionsApi, NamedLimitsApi
from agentnode.base.spending import BUDGET
from agentnode.base.version import running_version
from coord.client import LimitBudget, NotFoundError, Rate
from coord.client.workflows.stored import rename_children, with_children
from coord.common.records import dataclass
from coord.pb.workflow_pb2 import NodeSpec, WorkflowDefinition
from coord.workflow.digest import digest_of
from coord.workflow.sparing import acting_for

T = TypeVar("T")


class Client(Protocol):
    """The part of `coord.client.Client` that is told about these things."""

    @property
    def limits(self) -> NamedLimitsApi: ...
    @property
    def workflows(self) -> DefinitionsApi: ...
    @property
    def blobs(self) -> BlobsApi: ...


@dataclass(frozen=True, slots=True)
class Prerequisites:
    """What a workflow needs registered with the cluster. `definitions` are in the order in which
    they must be stored. `rates` are keyed by limit name, and `budgets` by workflow name."""

    definitions: tuple[WorkflowDefinition, ...] = ()
    rates: Mapping[str, Rate] = field(default_factory=dict)
    budgets: Mapping[str, LimitBudget] = field(default_factory=dict)

    def __bool__(self) -> bool:
        return bool(self.definitions or self.rates or self.budgets)


NOTHING: Final = Prerequisites()

_defined: Final[WeakKeyDictionary[Client, dict[str, object]]] = WeakKeyDictionary()
_is_outdated = False


def keep_existing_rates() -> None:
    """Let this process, which runs an earlier release, only create the limits that are missing."""
    global _is_outdated  # noqa: PLW0603
    _is_outdated = True


def is_outdated() -> bool:
    """Return whether this process runs a stored release, whose code cannot be corrected."""
    return _is_outdated


async def with_prerequisites(
    client: Client,
    needed: Prerequisites,
    call: Callable[[], Awaitable[T]],
    nodes: Iterable[NodeSpec],
    *,
    is_old: bool,
    is_spared: bool,
) -> T:
    """Return what a call returns that needs all this. Definitions are stored only if the cluster
    does not know one of them. The `nodes` that the call adds then get the stored digests."""
    if not needed:
        return await call()
    async with limits_defined(client, needed, is_old=is_old):
        try:
            return await call()
        except CoordError as error:
            if error.reason != "DEFINITION_NOT_FOUND" or not needed.definitions:
                raise
        with acting_for(is_spared=is_spared):
            renamed: dict[str, str] = {}
            for definition in needed.definitions:
                stored = await client.workflows.put(with_children(definition, renamed))
                renamed[digest_of(definition)] = stored.digest
        rename_children(nodes, renamed)
        return await call()


@asynccontextmanager
async def limits_defined(
    client: Client, needed: Prerequisites, *, is_old: bool = False
) -> AsyncIterator[None]:
    """Submit tasks or start workflows in the block. The first time that a client does so, the
    cluster is told their rates and budgets. With `is_old`, they come from an earlier release, so
    only missing limits are created."""
    known, version = _defined.setdefault(client, {}), running_version.get()
    wanted = limits_of(needed) if needed.rates or needed.budgets else {}
    for name, value in wanted.items():
        if known.get(name) != (value, version):
            await define_limit(client, name, value, only_creates=is_old or _is_outdated)
            known[name] = (value, version)
    try:
        yield
    except NotFoundError:
        for name in needed.rates:  # somebody has deleted a limit: the next call defines it again
            known.pop(name, None)
        raise


def limits_of(needed: Prerequisites) -> dict[str, Rate | LimitBudget]:
    """Return the rates and budgets by the names of their limits."""
    return {**needed.rates, **{f"{name}{BUDGET}": one for name, one in needed.budgets.items()}}
