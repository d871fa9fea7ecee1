"""One seed's requests, applied to a node that never stops and to one that often restarts."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Callable
from contextlib import suppress
from copy import deepcopy
from dataclasses import replace
from random import Random
from typing import Any

from coord.core.auth.users import ADMIN, Bootstrap
from coord.core.base.access import ANONYMOUS, INTERNAL, Principal
from coord.core.base.levels import HIGHEST_LEVEL
from coord.core.base.limits import LIMITS
from coord.core.base.refusal import Rejected
from coord.core.base.values import Ref
from coord.core.batch import Batch, Request
from coord.core.cluster.commands import RaiseLevel
from coord.core.cluster.hold import RESTORED
from coord.core.domains import REGISTRY, text_of, validate
from coord.core.invariants import check_delta, check_state, mark
from coord.core.machine import Machine
from coord.core.workflows.operations.fork import read_by_fork
from coord.core.workflows.operations.supply import SupplyValues
from coord.node.codec.commands import decode_request
from coord.node.codec.errors import CodecError
from coord.node.codec.kinds import ROWS
from coord.node.codec.kinds import CommandKind as K
from coord.node.codec.snapshot import SnapshotEncoder, decode_snapshot
from coord.node.codec.values import plain_of
from coord.node.runtime.schedules.planning import plan
from tests.support.core_machine import new_machine
from tests.support.core_rows import read_rows
from tests.support.request_mix import messages, store, tasks, workflows  # noqa: F401
from tests.support.request_mix.draws import RECIPES, Draw, NoSubjectError

THEMES = sorted({theme for one in RECIPES.values() for theme in one.themes} - {"work"})
_ENTRIES = 240
_RESTART_EVERY = 30
_EPOCH_MS = 1_800_000_000_000
_DAY_MS = 86_400_000
_PAUSES_MS = {1: 84, 1_500: 12, 40_000: 3, 400_000: 1, 15 * _DAY_MS: 0.1}  # with their weights
# Under these limits, requests arrive while background jobs and timers are behind, and every idle
# queue is dropped.
_BUSY = replace(
    LIMITS,
    max_expiries_per_batch=4,
    max_workflow_steps=4,
    max_redriven_at_once=1,
    max_idle_queues=0,
)
# Caches and indexes inside records, which may differ after a restart.
_DERIVED = {
    "definitions.certain",
    "definitions.declared",
    "definitions.nested",
    "definitions.queues",
    "schedules.wake_ms",
    "topics.subscriptions",
}


def restarted(machine: Machine) -> Machine:
    """Return a node that has loaded the bytes of this one's snapshot."""
    chunks = iter(SnapshotEncoder(machine.freeze()).next_chunk, None)
    return Machine.from_rows(decode_snapshot(chunks), machine.state.limits)


def _rows_of(view: Any) -> set[str]:
    return set(map(repr, decode_snapshot(iter(SnapshotEncoder(view).next_chunk, None))))


def themes_of(seed: int) -> set[str]:
    """A trial concentrates on a few themes, because an even mix rarely gets far in any."""
    random = Random(f"themes {seed}")
    central = [one for one in ("runs", "purges", "workflows") if random.random() < 0.4]
    return {"work", THEMES[seed % len(THEMES)], random.choice(THEMES), *central}


class Trial:
    """`run` raises if a node stops, an invariant is violated, or the two nodes differ.

    With `show`, it reports each request and reply, and checks the nodes after every entry."""

    def __init__(self, seed: int, show: Callable[[str], None] | None = None) -> None:
        self.accepted: Counter[Any] = Counter()  # by kind
        self._random = random = Random(seed)
        self._show, themes = show, themes_of(seed)
        self._raise_at = random.randrange(_ENTRIES) if random.random() < 0.3 else None
        level = HIGHEST_LEVEL - (self._raise_at is not None)
        self._steady = new_machine(random.choice([LIMITS, _BUSY]), level)
        self._twin = restarted(self._steady)
        self._open_view()
        self._marks = mark(self._steady.state)
        self._draw = Draw(random, self._steady.state, themes)
        self._kinds = sorted(RECIPES)
        self._weights = [
            RECIPES[kind].weight * (0.03 if themes.isdisjoint(RECIPES[kind].themes) else 1)
            for kind in self._kinds
        ]
        self._namespace = random.choice(["", "team"])
        self._now_ms = self._sequence = 0
        self._disk: dict[Ref, bytes] = {}
        self._previous: list[tuple[Any, Request]] = []

    def run(self) -> Trial:
        draw = self._draw
        if draw.chance(1, "users"):
            self._apply_internal(Bootstrap(bytes(32)))
        for entry in range(1, _ENTRIES + 1):
            self._now_ms += self._random.choices([*_PAUSES_MS], [*_PAUSES_MS.values()])[0]
            if entry == self._raise_at:
                self._apply_internal(RaiseLevel(HIGHEST_LEVEL))
            self._send(self._previous if draw.chance(0.03) else self._requests())
            if draw.chance(0.3):
                self._act_as_leader()
            if entry % _RESTART_EVERY == 0:
                self._restart_twin()
                if draw.chance(0.15, "cluster"):
                    self._restore_backup()
        for pause_ms in (400_000, _DAY_MS, 30 * _DAY_MS):
            self._now_ms += pause_ms
            for _ in range(10):
                self._apply([])
            self._compare()
        return self

    def _requests(self) -> list[tuple[Any, Request]]:
        draw, requests = self._draw, []
        kinds = self._random.choices(self._kinds, self._weights, k=draw.one(1, 2, 3, 4))
        following = [one for kind, _ in self._previous[-1:] for one in RECIPES[kind].then]
        following = [one for one in following if draw.themes.intersection(RECIPES[one].themes)]
        draw.is_sequel = bool(following) and draw.chance(0.7)
        if draw.is_sequel:
            kinds = [draw.one(*following)]
        if draw.tables["sessions"].size < 2:
            kinds.append(K.OPEN_SESSION)
        elif not draw.tables["workers"].size and draw.chance(0.5, "releases"):
            kinds.append(K.SET_WORKER)
        if draw.state.ctx.on_hold and draw.chance(0.2):
            kinds.append(K.RESUME_CLUSTER)
        for kind in kinds:
            with suppress(NoSubjectError, CodecError):
                request = self._request(kind)
                if self._is_proposed(kind, request.command):
                    requests.append((kind, request))
        return requests

    def _request(self, kind: Any) -> Request:
        draw = self._draw
        draw.session_id = 0 if kind == K.OPEN_SESSION else draw.key("sessions")
        message: Any = ROWS[kind].request(**RECIPES[kind].fields(draw))
        while kind != K.RAISE_LEVEL and draw.chance(0.15):
            draw.mutate(message)
        namespace = self._namespace
        if kind != K.OPEN_SESSION and draw.chance(0.02):
            namespace = "other"
        elif hasattr(message, "header"):
            self._sequence += 1
            message.header.session_id, message.header.sequence = draw.session_id, self._sequence
            message.header.acked_below = max(0, self._sequence - 8)
        command, request_id = decode_request(kind, message.SerializeToString(deterministic=True))
        if kind == K.FORK_WORKFLOW and validate(command) is None:
            command.values = tuple(map(self._read, read_by_fork(draw.state, namespace, command)))
        return Request(command, request_id, self._principal(), namespace)

    def _principal(self) -> Principal:
        draw = self._draw
        if not draw.state.parts["auth"].guarded:
            return ANONYMOUS
        if draw.chance(0.05):
            return Principal("token", f"k{draw.key('tokens')}")
        session = draw.tables["sessions"].get(draw.session_id)
        return Principal("user", session.user if session else draw.one(ADMIN, draw.word()))

    def _is_proposed(self, kind: Any, command: Any) -> bool:
        """Make the checks with which a leader keeps a request out of the log."""
        level = self._steady.state.level
        is_known = ROWS[kind].level <= level
        return is_known and not validate(command) and not REGISTRY.newer_field(command, level)

    def _send(self, requests: list[tuple[Any, Request]]) -> None:
        self._previous = requests
        replies = self._apply([request for _, request in requests])
        for (kind, _), reply in zip(requests, replies, strict=True):
            self.accepted[kind] += _is_accepted(reply)
            if isinstance(reply, Rejected):
                assert text_of(reply)
            elif pointer := getattr(reply, "pointer", b""):
                self._draw.pointers.append(pointer)

    def _act_as_leader(self) -> None:
        """Fire schedules, supply values from the disk, seal journals and evict runs."""
        draw, wall_ms = self._draw, _EPOCH_MS + self._now_ms
        for one in draw.few(draw.tables["schedules"].values())[:1]:
            if one.wake_ms <= wall_ms:
                self._apply_internal(plan(one, wall_ms).command, one.name[0])
        for key, values in list(draw.tables["workflow_waiting"].items())[:1]:
            supply = SupplyValues(*key, tuple(map(self._read, values)))
            self._apply_internal(supply, self._namespace)
        if draw.chance(0.2):
            self._apply_internal(ROWS[K.SEAL_JOURNALS].command(tuple(draw.state.tasks)[-30:]))
        if draw.chance(0.03, "purges"):
            self._apply_internal(ROWS[K.EVICT_RUNS].command(2_000, 0))

    def _read(self, value: Any) -> bytes:
        return self._disk[value] if isinstance(value, Ref) else value

    def _open_view(self) -> None:
        self._view, self._rows = self._steady.freeze(), _rows_of(self._steady.freeze())

    def _check_view(self) -> None:
        """A snapshot or a digest reads its view in slices, while later entries are applied."""
        changed = _rows_of(self._view) ^ self._rows
        assert not changed, f"a frozen view has changed: {sorted(changed)}"
        self._open_view()

    def _restart_twin(self) -> None:
        self._check_view()
        self._twin = restarted(self._twin)
        self._compare()
        check_state(self._twin.state)
        _compare_records(self._steady, self._twin)

    def _restore_backup(self) -> None:
        rows, limits = [*read_rows(self._steady), (RESTORED, ())], self._steady.state.limits
        self._steady, self._twin = Machine.from_rows(rows, limits), Machine.from_rows(rows, limits)
        self._draw.use(self._steady.state)
        self._apply([])

    def _apply_internal(self, command: Any, namespace: str = "") -> None:
        self._apply([Request(command, None, INTERNAL, namespace)])

    def _apply(self, requests: list[Request]) -> list[Any]:
        batch = Batch(self._now_ms, _EPOCH_MS + self._now_ms, requests)
        if self._show:
            self._show("\n".join([f"at {self._now_ms} ms", *map(_brief, requests)]))
        applied = self._steady.apply(deepcopy(batch))  # a node may change the commands
        self._disk.update({one.ref: plain_of(one.ref, one.stored) for one in applied.values})
        if self._show:
            self._show("\n".join(f"  -> {_brief(one)}" for one in applied.replies))
        other = self._twin.apply(batch)
        assert other == applied, f"a restarted node responds differently:\n{other}\n{applied}"
        if self._show:
            self._compare()
        return applied.replies

    def _compare(self) -> None:
        steady, twin = self._steady, self._twin
        check_state(steady.state)
        check_delta(self._marks, steady.state)
        self._marks = mark(steady.state)
        if twin.digest() != steady.digest():
            rows = set(map(repr, read_rows(steady))) ^ set(map(repr, read_rows(twin)))
            raise AssertionError(f"a restarted node has different rows: {sorted(rows)}")
        timers = _timers(steady) ^ _timers(twin)
        assert not timers, f"a restarted node has different timers: {timers}"


def _timers(machine: Machine) -> set[Any]:
    ctx = machine.state.ctx
    return {*ctx.timers.deadlines(), *ctx.session_timers.deadlines(), *ctx.wall_timers.deadlines()}


def _compare_records(steady: Machine, twin: Machine) -> None:
    """Digests cover only what a snapshot stores, so they are equal if it omits a field."""
    for table, other in zip(steady.state.tables(), twin.state.tables(), strict=True):
        assert table.size == other.size, f"a restarted node has lost rows of {table.name}"
        for key, record in table.items():
            for name in getattr(record, "_fields", None) or getattr(record, "__slots__", ()):
                value, loaded = getattr(record, name), getattr(other[key], name)
                if isinstance(value, int | str | bytes | tuple) and value != loaded:
                    where = f"{table.name}.{name}"
                    assert where in _DERIVED, f"a restarted node has lost {where}: {value!r}"


def _is_accepted(reply: Any) -> bool:
    """A request with items counts only if one of them was accepted."""
    if isinstance(reply, Rejected):
        return False
    return any(not getattr(item, "rejected", None) for item in getattr(reply, "items", [reply]))


def _brief(value: Any) -> str:
    """Return the `repr` without empty fields and long values."""
    text = re.sub(r"""\w+=(0|b?''|None|False|\(\)|\{\})(, |(?=\)))""", "", repr(value))
    return re.sub(r"x{20,}", "x...", text)
