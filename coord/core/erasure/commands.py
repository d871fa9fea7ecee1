"""The command that applies one step of an erasure to a batch of records."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import field
from hashlib import sha256
from typing import Any, Final

from coord.common.records import NamedTuple, dataclass
from coord.core.base.access import Access, Need, Needs, Thing, Verb
from coord.core.base.bounds import check_labels, check_range, invalid
from coord.core.base.context import Context
from coord.core.base.levels import HIGHEST_LEVEL, WHOLE_ERASURE_LEVEL
from coord.core.base.limits import Limits
from coord.core.base.names import end_of
from coord.core.base.refusal import Rejected
from coord.core.base.replies import ReplyKind
from coord.core.domain import CommandSpec, Domain
from coord.core.erasure.kinds import (
    FIRST_LEVELS,
    KEYS,
    KINDS,
    RUNS,
    SHAPES,
    has_keys,
    remove_keys,
    remove_record,
)
from coord.core.erasure.runs import purge_run, stop_run
from coord.core.erasure.state import ErasureTables, key_parts
from coord.core.history.state import Erasure, term
from coord.core.state import State
from coord.core.workflows.operations.common import STEP_US

MAX_KEYS: Final = 250
ADMINISTERS: Final[Needs] = (Need(Verb.MANAGE, Thing.SECURITY),)
"""An erasure crosses all access rules, so it takes the right to change those."""

_STEPS: Final = ("cancel", "abort", "remove", "wipe")


@dataclass(slots=True)
class Erase:
    """See coord.v1.EraseRequest."""

    step: str
    kind: str = ""
    keys: tuple[str, ...] = ()
    labels: dict[str, str] = field(default_factory=dict)
    everything: bool = False


class Erased(NamedTuple):
    """See coord.v1.EraseResponse."""

    pending: tuple[int, ...]
    wipe_revision: int


def check_kind(kind: str, level: int = HIGHEST_LEVEL) -> Rejected | None:
    """Refuse an unknown kind of record."""
    known = [one for one in SHAPES if level >= FIRST_LEVELS.get(one, 0)]
    return None if kind in known else invalid("kind", f"kind must be one of {', '.join(known)}")


def _validate(command: Erase, level: int) -> Rejected | None:
    if command.step not in _STEPS:
        return invalid("step", f"step must be one of {', '.join(_STEPS)}")
    refused = check_labels(command.labels) or check_range("keys", len(command.keys), 0, MAX_KEYS)
    if refused is not None or command.step == "wipe":
        return refused
    if command.step != "remove" and command.kind not in RUNS:
        return invalid("kind", "only tasks and workflows can be cancelled")
    refused = check_kind(command.kind, level)
    if refused is None and not all(
        key and key_parts(key, SHAPES[command.kind]) for key in command.keys
    ):
        return invalid("keys", "keys must be those that Find has returned for this kind")
    return refused


def _subject(command: Erase) -> str:
    """The audit log outlives the erasure, so it gets hashes of the labels' values."""
    words = [command.step]
    if command.keys:
        words.append(f"{len(command.keys)} {'runs' if command.kind in RUNS else command.kind}")
    for name, value in sorted(command.labels.items()):
        words.append(f"{name}=sha256:{sha256(value.encode()).hexdigest()[:16]}")
    return " ".join([*words, "(all)"] if command.everything else words)


def _erase(ctx: Context, tables: ErasureTables, command: Erase) -> Erased:
    if command.step == "wipe":
        return Erased((), _wipe(ctx, tables, command))
    pending, done = [], []
    for at, key in enumerate(command.keys):
        parts = key_parts(key, SHAPES[command.kind])
        assert parts is not None
        has_budget = not at or (ctx.scans_left > 0 and ctx.steps_left > 0)
        if has_budget and _apply(ctx, tables, command, parts):
            done.append(parts[0])
        else:
            pending.append(at)
    ctx.next_revision()
    if done and command.step == "remove" and command.kind in RUNS:
        tables.history.erase(ctx, Erasure(ctx.namespace, serials=tuple(done)))
    return Erased(tuple(pending), 0)


def _apply(ctx: Context, tables: ErasureTables, command: Erase, parts: tuple[Any, ...]) -> bool:
    if command.step != "remove":
        return stop_run(ctx, tables, parts[0], abort=command.step == "abort")
    if command.kind in RUNS:
        return purge_run(ctx, tables, parts[0])
    if command.kind == KEYS:
        return remove_keys(ctx, tables, parts[0])
    return remove_record(ctx, tables, KINDS[command.kind], parts)


def _wipe(ctx: Context, tables: ErasureTables, command: Erase) -> int:
    """Order the wipe, unless a snapshot would still contain rows of removed records."""
    tasks, namespace = tables.tasks, ctx.namespace
    left = (tasks.left_journals, tasks.blobs.left_owners, tasks.blobs.unused)
    has_rows = sum([len(one) for one in left]) or len(tables.boards.left_watchers)
    if has_rows or tasks.boards.has_dropped() or tables.mail.topics.deleted.size:
        return 0
    ctx.next_revision()
    if command.labels or command.everything:  # another node may have runs that the leader lacks
        terms = tuple([term(namespace, "label", *one) for one in sorted(command.labels.items())])
        tables.history.erase(ctx, Erasure(namespace, terms=terms, everything=command.everything))
    if command.everything and ctx.level >= WHOLE_ERASURE_LEVEL:
        if not tables.history.drop_named_erasures(namespace):
            return 0
        if not _has_keys_or_blobs(tables, namespace):
            tables.auth.end_isolation(namespace)
    tables.history.order_wipe(ctx, all_files=True)
    return ctx.revision


def _has_keys_or_blobs(tables: ErasureTables, namespace: str) -> bool:
    blobs = tables.tasks.blobs.named.keys_between((namespace, ""), end_of(namespace))
    return next(blobs, None) is not None or has_keys(tables, f"{namespace}/")


def _cost(state: State, namespace: str, command: Erase) -> int:
    return state.limits.max_workflow_steps * STEP_US


def _make_tables(limits: Limits, parts: Mapping[str, Any]) -> ErasureTables:
    return ErasureTables(parts)


def _check(state: State) -> None:
    """The invariants of the other domains cover everything that this one changes."""


def _size(tables: ErasureTables) -> int:
    return 0


ERASURE: Final = Domain(
    "erasure",
    tables=_make_tables,
    check=_check,
    size=_size,
    commands=(
        CommandSpec(
            Erase,
            _erase,
            access=Access("coord.v1.Erasure/Erase", ADMINISTERS, _subject),
            validate=_validate,
            cost=_cost,
        ),
    ),
    replies={277: ReplyKind(Erased)},
)
