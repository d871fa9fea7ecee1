"""Versions of applications: which tasks each one handles, and which one gets new runs.

A worker of a version has the label `VERSION_LABEL`, and a task that is pinned to the version
requires that label. So admission needs no rule of its own for versions.

The cluster has no names for applications. It learns the queues and task types of a version from
its workers and submitters. Two versions belong to one application if they handle a common task.
A version never affects a task that it does not handle, so applications can share a queue."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from dataclasses import field
from typing import Final

from coord.common.records import NamedTuple, dataclass
from coord.core.base.access import Thing, Verb
from coord.core.base.bounds import (
    too_large,
    validate_name,
)
from coord.core.base.context import Context
from coord.core.base.levels import DECLARATIONS_LEVEL
from coord.core.base.limits import LIMITS
from coord.core.base.names import Name, end_of, name_in_row, name_row
from coord.core.base.refusal import Rejected, limit_exceeded
from coord.core.base.sizes import ITEM_BYTES
from coord.core.base.table import GivenRow, Row, Table
from coord.core.scheduling.declarations import MAX_DECLARATIONS, Declaration, Declarations, Declared
from coord.core.scheduling.needs import Demands, Needs, Op, Term, with_demands

VERSION_LABEL: Final = "coord/version"
MAX_VERSIONS: Final = 100  # of one namespace
MAX_ALL_VERSIONS: Final = 2_000
MAX_QUEUES: Final = 128  # of one version
MAX_HANDLED: Final = 10_000  # pairs of a queue and a task type, of one version
IDLE_VERSIONS_KEPT: Final = 10  # of one namespace

_VERSION_BYTES: Final = 1_000
_EQUAL: Final = int(Op.EQUAL)


class AppVersion(NamedTuple):
    """A version as a worker or a submitter declares it."""

    name: str
    queues: tuple[str, ...] = ()
    types: tuple[str, ...] = ()


@dataclass(slots=True)
class Version:
    """A known version. `share`: its percentage of new runs. `started`: the runs that it has got
    since the shares were set. `set_revision`: when an operator last gave it a share."""

    name: Name
    create_revision: int
    types: dict[str, frozenset[str]] = field(default_factory=dict)  # of tasks, by queue
    share: int = 0
    started: int = 0
    set_revision: int = 0
    is_current: bool = False  # its declarations are in effect
    is_recorded: bool = False  # the cluster has kept its declarations from the start

    def handles(self, queue: str, kind: str) -> bool:
        """Return whether tasks of this queue and type are for this version's application."""
        return kind in self.types.get(queue, ())

    def overlaps(self, other: Version) -> bool:
        """Return whether both belong to one application. Every worker with a single handler takes
        tasks without a type, so those say little."""
        pairs = [(own, other.types[at]) for at, own in self.types.items() if at in other.types]
        return any(own == theirs or any(own & theirs) for own, theirs in pairs)

    @property
    def size(self) -> int:
        """The bytes that it takes."""
        names = [name for queue, types in self.types.items() for name in (queue, *types)]
        return _VERSION_BYTES + sum([ITEM_BYTES + len(name) for name in names])


@dataclass(slots=True)
class Use:
    """The connected workers of a version, and its unfinished tasks and workflows."""

    workers: int = 0
    tasks: int = 0
    workflows: int = 0


class Versions:
    """The versions of all namespaces. `coord.core.deployments` lists the table."""

    __slots__ = ("declarations", "exist", "known", "routed", "size", "uses")

    def __init__(self) -> None:
        self.known: Table[Name, Version] = Table("versions", _encode, _decode, place=700)
        self.declarations = Declarations()
        # ---- derived
        self.exist = False  # `known` has rows; every submit and claim asks this
        self.routed: dict[str, list[Version]] = {}  # those with a share, by namespace
        self.uses: dict[str, dict[str, Use]] = {}  # by namespace and version; none is all zeros
        self.size = 0

    def of_namespace(self, namespace: str) -> Iterator[Version]:
        """Yield the versions of a namespace in order of their names."""
        return self.known.records(self.known.keys_between((namespace, ""), end_of(namespace)))

    def use_of(self, namespace: str, version: str) -> Use:
        """Return what a version has, for reading."""
        return self.uses.get(namespace, {}).get(version) or Use()

    def count(
        self, namespace: str, version: str, *, workers: int = 0, tasks: int = 0, workflows: int = 0
    ) -> None:
        """Count what a version gains or loses. The empty version is not counted."""
        if not version:
            return
        uses = self.uses.setdefault(namespace, {})
        use = uses.setdefault(version, Use())
        use.workers += workers
        use.tasks += tasks
        use.workflows += workflows
        if not (use.workers or use.tasks or use.workflows):
            del uses[version]
            if not uses:
                del self.uses[namespace]

    def handles(self, version: str, queue: Name, kind: str) -> bool:
        """Return whether a version handles tasks of a queue and a type."""
        found = self.known.get((queue[0], version))
        return found is not None and found.handles(queue[1], kind)

    def route_task(self, queue: Name, kind: str) -> str:
        """Return the version that the shares give a new task; "" if none applies."""
        routed = self.routed.get(queue[0], ())
        return self._next_of([one for one in routed if one.handles(queue[1], kind)])

    def predict_route(self, queue: Name, kind: str, turns: dict[Name, int]) -> str:
        """Return what `route_task` will, but count the turn in `turns` instead of the state."""
        versions = [one for one in self.routed.get(queue[0], ()) if one.handles(queue[1], kind)]
        if len(versions) < 2:
            return versions[0].name[1] if versions else ""
        name = _most_due(versions, turns).name
        turns[name] = turns.get(name, 0) + 1
        return name[1]

    def route_like(self, version: Version) -> str:
        """Return the version that the shares give a new run of this version's application."""
        routed = self.routed.get(version.name[0], ())
        return self._next_of([one for one in routed if one.overlaps(version)])

    def _next_of(self, versions: list[Version]) -> str:
        """Choose by weighted turns, so that shares are exact even for a few runs."""
        if len(versions) < 2:
            return versions[0].name[1] if versions else ""
        best = _most_due(versions, {})
        self.known.edit(best.name).started += 1
        return best.name[1]

    def index_shares(self, namespace: str) -> None:
        """Derive which versions of a namespace have a share."""
        self.routed[namespace] = [one for one in self.of_namespace(namespace) if one.share]

    def declare(self, ctx: Context, declared: AppVersion, verb: Verb) -> Rejected | Version:
        """Record a version, or what more it handles. Only queues on which the caller may do `verb`
        count: otherwise it could have the tasks of others pinned."""
        name, caller = ctx.name(declared.name), ctx.caller
        known = self.known.get(name)
        version, wanted = known or Version(name, ctx.revision + 1), frozenset(declared.types)
        added = [
            queue
            for queue in dict.fromkeys(declared.queues)
            if not wanted <= version.types.get(queue, frozenset())
            and (caller is None or caller.may(verb, Thing.QUEUE, ctx.name(queue)))
        ]
        if known is not None and not added:
            return known
        if len(version.types.keys() | added) > MAX_QUEUES:
            return limit_exceeded("queues_of_one_version", MAX_QUEUES)
        types = version.types | {one: wanted.union(version.types.get(one, ())) for one in added}
        if sum([len(one) for one in types.values()]) > MAX_HANDLED:
            return limit_exceeded("pairs_of_a_queue_and_a_task_type_in_one_version", MAX_HANDLED)
        if known is None:
            refused = self._make_room(ctx, name[0])
            if refused is not None:
                return refused
            version.is_recorded = ctx.level >= DECLARATIONS_LEVEL
            self.known.insert(name, version)
            self.exist = True
        else:
            self.size -= self.known.edit(name).size
        version.types = types
        self.size += version.size
        ctx.next_revision()
        return version

    def peers(self, version: Version) -> list[Version]:
        """Return all versions of a version's application."""
        known = self.of_namespace(version.name[0])
        return [one for one in known if one is version or one.overlaps(version)]

    def leader(self, version: Version) -> Version | None:
        """Return the version of an application with the largest share; the older one in a tie."""
        routed = self.routed.get(version.name[0], ())
        peers = [one for one in routed if one is version or one.overlaps(version)]
        return max(peers, key=lambda one: (one.share, -one.create_revision), default=None)

    def elect(self, ctx: Context, name: Name, *, is_declaring: bool = False) -> None:
        """Determine the current version of an application, and apply its declarations if it has
        changed. Without shares, it is the newest one that has workers or is declaring now."""
        version = self.known.get(name)
        if version is None or ctx.level < DECLARATIONS_LEVEL:
            return
        peers = self.peers(version)
        live = [one for one in peers if self.use_of(*one.name).workers]
        live += [version] if is_declaring else []
        newest = max(live, key=lambda one: one.create_revision, default=None)
        current = self.leader(version) or newest
        changed = [one for one in peers if one.is_current != (one is current)]
        if current is None or not changed:
            return
        formers = [one for one in changed if one.is_current]
        for one in changed:
            self.known.edit(one.name).is_current = one is current
        if current.share or len(formers) != 1:
            self.declarations.apply(ctx, current.name)
        else:  # a mere restart of the newest version's workers leads here, twice
            is_newer = current.create_revision > formers[0].create_revision
            self.declarations.apply_changes(ctx, formers[0].name, current.name, adds=is_newer)

    def record(
        self, ctx: Context, declarer: AppVersion, kind: Declared, name: str, new: Declaration
    ) -> Rejected | bool:
        """Keep a declaration for its version, and return whether the caller must apply it now."""
        version = self.declare(ctx, declarer, Verb.SUBMIT)
        if isinstance(version, Rejected):
            return version
        self.elect(ctx, version.name, is_declaring=True)
        is_first = self.declarations.get(version.name, kind, name) is None
        if (
            not self.declarations.keep(ctx, version.name, kind, name, new)
            and not version.is_current
        ):
            return limit_exceeded("declarations_of_one_version", MAX_DECLARATIONS)
        if ctx.caller is not None and not self._has_rival(version, declarer):
            return True
        if version.is_current or not new.is_addition:
            return version.is_current
        if self.leader(version) is None:
            return is_first
        return kind is Declared.AGENT and version.share > 0  # its runs may send to the agent

    def _has_rival(self, version: Version, declarer: AppVersion) -> bool:
        """Return whether another version handles the declarer's own tasks. Any user can add its
        queues to a version's name, and so make peers of versions that have nothing in common."""
        types = {queue: version.types[queue] for queue in declarer.queues if queue in version.types}
        own, peers = Version(version.name, 0, types), self.peers(version)
        if not types or self.leader(version) is not None:  # an operator has decided
            return True
        return any(one is not version and one.overlaps(own) for one in peers)

    def note_definition(self, ctx: Context, version: Version, name: str, digest: str) -> None:
        """Record which definition of a workflow a version uses."""
        new = Declaration((digest,))
        known = self.declarations.get(version.name, Declared.WORKFLOW, name)
        may_replace = ctx.caller is None or ctx.caller.may(
            Verb.SUBMIT, Thing.WORKFLOW, ctx.name(name)
        )
        if ctx.level >= DECLARATIONS_LEVEL and known != new and (known is None or may_replace):
            self.declarations.keep(ctx, version.name, Declared.WORKFLOW, name, new)

    def definition_in_effect(self, name: Name, digests: list[str]) -> str:
        """Choose among the definitions of a workflow, which are listed oldest first. The latest
        applies, unless it belongs to a version and the shares favor another version."""
        if len(digests) == 1 or not self.routed.get(name[0]):
            return digests[-1]
        owners: dict[str, list[Version]] = {}
        for one in self.of_namespace(name[0]):
            found = self.declarations.get(one.name, Declared.WORKFLOW, name[1])
            if found is not None:
                owners.setdefault(str(found.row[0]), []).append(one)
        for digest in reversed(digests):
            leader = self.leader(owners[digest][0]) if digest in owners else None
            if leader is None:
                return digest
            own = self.declarations.get(leader.name, Declared.WORKFLOW, name[1])
            if own is not None and own.row[0] in digests:
                return str(own.row[0])
            if min([one.create_revision for one in owners[digest]]) < leader.create_revision:
                return digest
        return digests[-1]

    def _make_room(self, ctx: Context, namespace: str) -> Rejected | None:
        """Evict the oldest versions that have no workers, no work and no share."""
        versions, uses = list(self.of_namespace(namespace)), self.uses.get(namespace, {})
        idle = [one for one in versions if not one.share and one.name[1] not in uses]
        idle.sort(key=lambda one: one.create_revision)
        over = max(len(versions) + 1 - MAX_VERSIONS, len(self.known) + 1 - MAX_ALL_VERSIONS)
        fits_here = len(versions) - len(idle) < MAX_VERSIONS or ctx.has_reserve(
            "namespace_versions"
        )
        fits = len(self.known) - len(idle) < MAX_ALL_VERSIONS or ctx.has_reserve("versions")
        if not (fits_here and fits):
            if len(versions) >= MAX_VERSIONS:
                return limit_exceeded("versions_in_use_in_one_namespace", MAX_VERSIONS)
            return limit_exceeded("versions", MAX_ALL_VERSIONS)
        for one in idle[: max(0, over, len(idle) - IDLE_VERSIONS_KEPT)]:
            self.remove(one.name)
        return None

    def remove(self, name: Name) -> None:
        """Remove a version that is not in use, with its declarations."""
        version = self.known.remove(name)
        self.size -= version.size
        self.exist = len(self.known) > 0
        self.declarations.purge(name)
        if version.share:
            self.index_shares(name[0])


def _most_due(versions: list[Version], turns: dict[Name, int]) -> Version:
    """Return the version that is furthest below its share, after further `turns`."""
    best, least = versions[0], 0
    for one in versions:
        weight = 2 * (one.started + turns.get(one.name, 0)) + 1
        if not least or weight * best.share < least * one.share:
            best, least = one, weight
    return best


def version_in(needs: Needs | None) -> str:
    """Return the version to which a task with these needs is pinned; "" if there is none."""
    if needs is not None and needs.demands is not None:
        for term in needs.demands.terms:
            if _is_pin(term):
                return term.values[0]
    return ""


def with_version(needs: Needs | None, version: str) -> Needs | None:
    """Return the same needs, pinned to another version or, with "", to none."""
    demands = (needs and needs.demands) or Demands()
    terms: Iterable[Term] = [term for term in demands.terms if not _is_pin(term)]
    if version:
        terms = [*terms, Term(VERSION_LABEL, _EQUAL, (version,))]
    return with_demands(needs, demands._replace(terms=tuple(terms)))


def _is_pin(term: Term) -> bool:
    return term.label == VERSION_LABEL and term.op == _EQUAL


def _encode(_: Name, one: Version) -> Row:
    types = tuple([(queue, tuple(sorted(one.types[queue]))) for queue in sorted(one.types)])
    shares = (one.share, one.started, one.set_revision)
    row = (name_row(one.name), one.create_revision, types, *shares)
    return (*row, one.is_current, one.is_recorded) if one.is_current or one.is_recorded else row


def _decode(row: GivenRow) -> tuple[Name, Version]:
    name = name_in_row(row[0])
    types = {queue: frozenset(names) for queue, names in row[2]}
    return name, Version(name, row[1], types, *row[3:])


def check_app_version(version: AppVersion | None) -> Rejected | None:
    """Return why a declared version is refused, or None."""
    if version is None:
        return None
    if len(version.queues) > MAX_QUEUES:
        return too_large("version.queues", len(version.queues), MAX_QUEUES, "items")
    if len(version.types) > LIMITS.max_worker_types:
        return too_large("version.types", len(version.types), LIMITS.max_worker_types, "items")
    refused = validate_name("version.name", version.name)
    for queue in version.queues:
        refused = refused or validate_name("version.queues", queue)
    for kind in version.types:
        refused = refused or validate_name("version.types", kind, empty_allowed=True)
    return refused
