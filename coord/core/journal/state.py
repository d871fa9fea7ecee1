"""The state of journals: entries, their indexes and sizes, and how entries come and go."""

from __future__ import annotations

from collections import deque
from collections.abc import Iterator, Mapping
from enum import IntEnum
from functools import partial
from itertools import islice
from typing import Any, Final

from coord.common.journal_keys import FETCH, OBSERVED
from coord.common.records import NamedTuple, dataclass
from coord.core.base.context import Context
from coord.core.base.levels import EXACT_RESTORE_LEVEL, FETCHES_LEVEL, VALUES_LEVEL
from coord.core.base.limits import Limits
from coord.core.base.refusal import Rejected, limit_exceeded
from coord.core.base.sharded import ShardedDict
from coord.core.base.sorted_keys import SortedKeys
from coord.core.base.table import GivenRow, Row, Table
from coord.core.base.values import OWNERLESS, REF_BYTES, Ref, Value, size_of
from coord.core.journal.inputs import count_sealed_inputs, drop_input, hold_input
from coord.core.journal.packing import (
    Header,
    Opaque,
    Packed,
    decode_packed,
    encode_packed,
    header_of,
    pack,
    unpack_all,
)
from coord.core.locks.of_runs import end_block
from coord.core.tasks.accounting import grow_journal
from coord.core.tasks.asking import index_request
from coord.core.tasks.attempts import keeping_alive
from coord.core.tasks.events import Change
from coord.core.tasks.mail import MAILBOX
from coord.core.tasks.records import Task
from coord.core.tasks.tables import TaskTables

ENTRY_US: Final = 17  # the cost of writing or copying an entry
ENTRY_BYTES: Final = 500
APPROVAL: Final = "$approval:"  # begins the signals of `coord.core.journal.approvals`
_EXEMPT: Final = (FETCH, *OBSERVED)
_ROWS_FOR_A_STEP: Final = 8  # of a journal that is removed


class EntryState(IntEnum):
    """What an entry says. Numbers are those of coord.v1.JournalState."""

    STEP = 1  # a step has returned this outcome
    BEGUN = 2  # an effect was begun, and nobody has said how it ended
    DONE = 3  # an effect has happened, with this outcome
    NOT_DONE = 4  # an effect certainly did not happen
    # ---- written by the commands of `coord.core.waits`
    SIGNAL = 5  # a signal has come, and nobody has taken it; its key is its id
    TAKEN = 6  # a wait has taken it
    WAITED = 7  # a wait has ended with this signal
    TIMED_OUT = 8  # a wait, or a sleep, has ended because its time was over


_STEP: Final = int(EntryState.STEP)
_BEGUN: Final = int(EntryState.BEGUN)
_SIGNAL: Final = int(EntryState.SIGNAL)
_EFFECTS: Final = frozenset({_BEGUN, int(EntryState.DONE), int(EntryState.NOT_DONE)})
_SIGNALS: Final = frozenset({_SIGNAL, int(EntryState.TAKEN)})
_WITH_SIGNAL: Final = frozenset({_SIGNAL, int(EntryState.TAKEN), int(EntryState.WAITED)})

EntryId = tuple[int, int]
"""The serial of the task, and the number of the entry in its journal, from 1."""


@dataclass(slots=True)
class Entry:
    """A step or an effect. `token`, `attempt` and `worker` are those of whoever wrote it last."""

    key: str
    state: int  # an `EntryState`
    outcome: Value
    token: int
    attempt: int
    worker: str
    wall_ms: int
    signal: str = ""  # the name of a signal, whose value is the outcome
    detail: str = ""  # see `coord.core.journal.calls`
    input: Value = b""  # see `coord.core.journal.inputs`
    duration_ms: int = 0  # only with an input
    marks: str = ""  # describes the call; only workers read it

    @property
    def size(self) -> int:
        """The bytes that it counts for, without its input."""
        return entry_size(self.key, self.outcome, self.signal) + len(self.detail) + len(self.marks)

    @property
    def is_discarded(self) -> bool:
        """Whether an operator has discarded it: see `coord.core.journal.resolving`."""
        return self.detail.startswith('{"discarded":')


class Signals:
    """The signals of one task. Each is known by its id, also once it was taken."""

    __slots__ = ("by_id", "unread")

    def __init__(self) -> None:
        self.by_id: dict[str, int] = {}  # numbers
        self.unread: dict[str, deque[int]] = {}  # numbers by name, the first one first


class Fetches(NamedTuple):
    """The share of recorded fetches in a journal. It does not count toward the limits of other
    entries, because handlers that were written before fetches were recorded must still fit.
    Observed calls are included for the same reason."""

    entries: int = 0
    size: int = 0
    saved: int = 0


_NO_FETCHES: Final = Fetches()


class Journal:
    """The index of one task's entries, which is derived from them."""

    __slots__ = (
        "approvals",
        "effects",
        "fetches",
        "has_messages",
        "last",
        "open",
        "saved",
        "signals",
        "steps",
        "waits",
    )

    def __init__(self) -> None:
        self.steps: dict[str, int] = {}  # numbers by key
        self.effects: dict[str, int] = {}  # a step and an effect may have the same key
        self.open: set[int] = set()  # effects that were begun and not ended; sort before walking
        self.waits: dict[str, int] = {}  # those that have ended
        self.signals: Signals | None = None  # once there are some
        self.approvals: dict[str, int] | None = None  # requests, by the signals that decide them
        self.last = 0
        self.saved = 0  # the sum of `saved_bytes` over the outcomes
        self.fetches = _NO_FETCHES
        self.has_messages = False

    def count(self, limits: Limits, entry: Entry) -> None:
        """Count the bytes of the next entry."""
        saved = saved_bytes(limits, entry.outcome)
        self.saved += saved
        if entry.state == _STEP and entry.key.endswith(_EXEMPT):
            old, size = self.fetches, entry_size(entry.key, entry.outcome)
            self.fetches = Fetches(old.entries + 1, old.size + size, old.saved + saved)

    def note(self, number: int, entry: Entry) -> None:
        """Index the next entry."""
        self.last = number
        state = entry.state
        if state == _STEP:
            self.steps[entry.key] = number
            if entry.signal and entry.signal.startswith(APPROVAL):
                self.approvals = self.approvals or {}
                self.approvals[entry.signal] = number
        elif state in _EFFECTS:
            self.effects[entry.key] = number
            if state == _BEGUN:
                self.open.add(number)
        elif state in _SIGNALS:
            signals = self.signals = self.signals or Signals()
            signals.by_id[entry.key] = number
            if state == _SIGNAL:
                signals.unread.setdefault(entry.signal, deque()).append(number)
        else:
            self.waits[entry.key] = number
            self.has_messages |= entry.signal.startswith(MAILBOX)


def _encode_entry(at: EntryId, entry: Entry) -> Row:
    """The name of a signal precedes its value and a zero byte, or follows the row if the value is a
    reference or the entry has a detail."""
    outcome, rest = entry.outcome, (entry.token, entry.attempt, entry.worker, entry.wall_ms)
    if entry.input or entry.marks:
        more = (entry.signal, entry.detail, entry.input, entry.duration_ms)
        row = (*at, entry.key, entry.state, outcome, *rest, *more)
        return (*row, entry.marks) if entry.marks else row
    if entry.detail:
        return (*at, entry.key, entry.state, outcome, *rest, entry.signal, entry.detail)
    if not entry.signal:
        return (*at, entry.key, entry.state, outcome, *rest)
    if isinstance(outcome, Ref):
        return (*at, entry.key, entry.state, outcome, *rest, entry.signal)
    return (*at, entry.key, entry.state, entry.signal.encode() + b"\0" + outcome, *rest)


def _decode_entry(row: GivenRow) -> tuple[EntryId, Entry]:
    entry = Entry(*row[2:])
    if entry.state in _WITH_SIGNAL and not entry.signal and not isinstance(entry.outcome, Ref):
        name, _, entry.outcome = entry.outcome.partition(b"\0")
        entry.signal = name.decode()
    return (row[0], row[1]), entry


def _decode_sealed(tasks: TaskTables, row: GivenRow) -> tuple[int, Packed]:
    serial, packed = decode_packed(row)
    task = tasks.tasks.get(serial)  # its serial is equal, and already in memory
    return serial if task is None else task.serial, packed


class Storage:
    """Each journal is either `rows` with one of the `indexes`, or one `sealed` row. Other modules
    use `Entries` and `Indexes`, which hide the difference."""

    __slots__ = ("_decoded", "_limits", "indexes", "rows", "saved_bytes", "sealed")

    def __init__(self, tasks: TaskTables, limits: Limits) -> None:
        decode = partial(_decode_sealed, tasks)
        self.rows: Table[EntryId, Entry] = Table("journal", _encode_entry, _decode_entry, place=300)
        self.sealed: Table[int, Packed] = Table(
            "sealed_journals", encode_packed, decode, place=301, value_columns=()
        )
        # ---- derived
        self.indexes: ShardedDict[int, Journal] = ShardedDict()  # by the serials of tasks
        self.saved_bytes = 0  # of memory, by sealing
        self._limits = limits
        self._decoded: tuple[int, Journal, list[Entry]] | None = None  # the last one read

    def decoded(self, serial: int) -> tuple[Journal, list[Entry]]:
        """Return the index and the entries of a sealed journal, for reading only."""
        if self._decoded is None or self._decoded[0] != serial:
            fields, inputs, marks = unpack_all(self.sealed[serial])
            journal, entries = Journal(), [Entry(*one) for one in fields]
            for at, (given, duration_ms) in enumerate(inputs):
                entries[at].input, entries[at].duration_ms = given, duration_ms
            for at, text in marks.items():
                entries[at].marks = text
            for number, entry in enumerate(entries, 1):
                journal.count(self._limits, entry)
                journal.note(number, entry)
            self._decoded = (serial, journal, entries)
        return self._decoded[1], self._decoded[2]

    def add_sealed(self, serial: int, entries: list[Entry], size: int, *, opaque: bool) -> None:
        fields = [
            (e.key, e.state, e.outcome, e.token, e.attempt, e.worker, e.wall_ms, e.signal, e.detail)
            for e in entries
        ]
        marks = {at: entry.marks for at, entry in enumerate(entries) if entry.marks}
        packed = pack(fields, size, [(e.input, e.duration_ms) for e in entries], marks)
        self.sealed.insert(serial, Opaque(packed.patterns, packed.data) if opaque else packed)
        self.saved_bytes += header_of(packed).saved_bytes

    def remove_sealed(self, serial: int) -> Header:
        header = header_of(self.sealed.remove(serial))
        self.saved_bytes -= header.saved_bytes
        self._decoded = None
        return header

    def unseal(self, serial: int) -> Journal | None:
        """Turn a sealed journal back into rows and return its index. Its outcomes stay on disk."""
        if not self.sealed.size or serial not in self.sealed:
            return None
        journal, entries = self.decoded(serial)
        self.remove_sealed(serial)
        for number, entry in enumerate(entries, 1):
            self.rows.insert((serial, number), entry)
        self.indexes.put(serial, journal)
        return journal


class Indexes:
    """The indexes of all journals, sealed or not. Change one only after `edit`."""

    def __init__(self, storage: Storage) -> None:
        self._storage = storage

    def get(self, serial: int) -> Journal | None:
        """Return the index of a task's journal, or None if that is empty."""
        storage = self._storage
        journal = storage.indexes.get(serial)
        if journal is None and storage.sealed.size and serial in storage.sealed:
            return storage.decoded(serial)[0]
        return journal

    def __getitem__(self, serial: int) -> Journal:
        return self._storage.indexes.get(serial) or self._storage.decoded(serial)[0]

    def edit(self, serial: int) -> Journal:
        """Return an index that the caller may change. Raises KeyError if there is none."""
        return self._storage.unseal(serial) or self._storage.indexes[serial]

    def sealed_length(self, serial: int) -> int:
        """Return how many entries an access to this journal has to decode."""
        packed = self._storage.sealed.get(serial)
        return 0 if packed is None else header_of(packed).length

    def items(self) -> list[tuple[int, Journal]]:
        """Return all indexes. This is slow, and meant for checks."""
        return self._storage.indexes.items() + [(one, self[one]) for one in self._storage.sealed]


class Entries:
    """The entries of all journals, sealed or not. Change one only after `edit`."""

    def __init__(self, storage: Storage) -> None:
        self._storage = storage

    def get(self, at: EntryId) -> Entry | None:
        entry = self._storage.rows.get(at)
        if entry is None and at[0] in self._storage.sealed:
            entries = self._storage.decoded(at[0])[1]
            return entries[at[1] - 1] if 0 < at[1] <= len(entries) else None
        return entry

    def __getitem__(self, at: EntryId) -> Entry:
        entry = self._storage.rows.get(at) or self.get(at)
        if entry is None:
            raise KeyError(at)
        return entry

    def edit(self, at: EntryId) -> Entry:
        """Return an entry that the caller may change. Raises KeyError if there is none."""
        self._storage.unseal(at[0])
        return self._storage.rows.edit(at)

    def of(self, serial: int) -> list[Entry]:
        """Return the journal of a task that has not been purged."""
        storage = self._storage
        journal = storage.indexes.get(serial)
        if journal is None:
            return list(storage.decoded(serial)[1]) if serial in storage.sealed else []
        return list(storage.rows.records([(serial, at + 1) for at in range(journal.last)]))

    def row(self, at: EntryId) -> Row | None:
        """Return the row that an entry has while it is not sealed."""
        entry = self.get(at)
        return None if entry is None else _encode_entry(at, entry)

    def items(self) -> list[tuple[EntryId, Entry]]:
        """Return all entries, each journal in order. This is slow, and meant for checks."""
        found = list(self._storage.rows.items())
        for serial in self._storage.sealed:
            found += [((serial, at), entry) for at, entry in enumerate(self.of(serial), 1)]
        return found

    def __iter__(self) -> Iterator[EntryId]:
        return iter([at for at, _ in self.items()])

    def values(self) -> list[Entry]:
        return [entry for _, entry in self.items()]


class JournalTables:
    """The journals of all tasks."""

    __slots__ = ("entries", "journals", "storage", "tasks", "undecided")

    def __init__(self, tasks: TaskTables, limits: Limits) -> None:
        self.tasks = tasks
        self.storage = Storage(tasks, limits)
        self.entries = Entries(self.storage)
        self.journals = Indexes(self.storage)
        self.undecided: SortedKeys[EntryId] = SortedKeys()  # requests for approval; derived

    def tables(self) -> list[Table[Any, Any]]:
        """Return the tables with rows."""
        return [self.storage.rows, self.storage.sealed]


def make_tables(limits: Limits, parts: Mapping[str, Any]) -> JournalTables:
    """Return empty journals. They use the tables of tasks, because journals belong to these."""
    return JournalTables(parts["tasks"], limits)


def tables_size(tables: JournalTables) -> int:
    """Return the size of all inputs and of the journals of purged tasks, minus what sealing saves.
    All others count toward their tasks, as if they were not sealed."""
    tasks = tables.tasks
    return tasks.left_journals_size + tasks.input_sizes.total - tables.storage.saved_bytes


def entry_size(key: str, outcome: Value, signal: str = "") -> int:
    """Return the size of one entry."""
    size = ENTRY_BYTES + len(key) + (len(outcome) if isinstance(outcome, bytes) else outcome.size)
    return size + len(signal.encode()) + 1 if signal else size


def saved_bytes(limits: Limits, outcome: Value) -> int:
    """Return the bytes by which a reference is smaller than an outcome, or 0 if that stays inline.
    The result is the same before and after the outcome's conversion."""
    if isinstance(outcome, Ref):
        return outcome.size - REF_BYTES
    return len(outcome) - REF_BYTES if len(outcome) >= limits.min_referenced_bytes else 0


def check_room(
    ctx: Context,
    tables: JournalTables,
    task: Task,
    key: str,
    outcome: Value,
    signal: str = "",
    *,
    times: int = 1,
) -> Rejected | None:
    """Return why the journal of a task cannot take such an entry, or None. `times`: how often its
    bytes must fit."""
    journal, limits = tables.journals.get(task.serial), ctx.limits
    size, entries = entry_size(key, outcome, signal), 0 if journal is None else journal.last
    total = task.journal_size + times * size
    is_small = total <= limits.max_journal_bytes and total <= limits.max_journal_plain_bytes
    if is_small and entries < limits.max_journal_entries:
        return None  # it fits even if nothing is exempt or on disk
    if journal is not None and key.endswith(_EXEMPT) and ctx.level >= FETCHES_LEVEL:
        return _check_fetch(limits, journal, task.journal_size + size)
    if entries - _exempt(ctx, journal).entries >= limits.max_journal_entries:
        return limit_exceeded("entries_of_one_journal", limits.max_journal_entries)
    return _check_bytes(ctx, journal, total, times * saved_bytes(limits, outcome), 1)


def _exempt(ctx: Context, journal: Journal | None) -> Fetches:
    return _NO_FETCHES if journal is None or ctx.level < FETCHES_LEVEL else journal.fetches


def _check_fetch(limits: Limits, journal: Journal, size: int) -> Rejected | None:
    """Workers stop recording fetches before they reach these limits."""
    entries, plain = 3 * limits.max_journal_entries, 2 * limits.max_journal_plain_bytes
    if journal.last >= entries:
        return limit_exceeded("entries_of_one_journal", entries)
    return limit_exceeded("plain_bytes_of_one_journal", plain) if size > plain else None


def check_end(ctx: Context, journal: Journal, task: Task, outcome: Value) -> Rejected | None:
    """Return why a journal cannot take the outcome of an effect, or None. The limits are doubled,
    because the effect has already happened."""
    size = task.journal_size + size_of(outcome)
    return _check_bytes(ctx, journal, size, saved_bytes(ctx.limits, outcome), 2)


def _check_bytes(
    ctx: Context, journal: Journal | None, size: int, saved: int, factor: int
) -> Rejected | None:
    """Check the plain `size` that a journal would have with a new outcome, which saves `saved`.
    One limit bounds the memory of nodes, and the other that of a worker that replays the task."""
    exempt = _exempt(ctx, journal)
    size, saved = size - exempt.size, saved - exempt.saved
    if ctx.level >= VALUES_LEVEL:
        limit = factor * ctx.limits.max_journal_plain_bytes
        if size > limit:
            return limit_exceeded("plain_bytes_of_one_journal", limit)
        size -= saved if journal is None else saved + journal.saved
    limit = factor * ctx.limits.max_journal_bytes
    return limit_exceeded("bytes_of_one_journal", limit) if size > limit else None


def add_entry(ctx: Context, tables: JournalTables, task: Task, entry: Entry) -> int:
    """Add an entry to the journal of a task, and return its number."""
    journal = tables.storage.indexes.get(task.serial) or tables.storage.unseal(task.serial)
    if journal is None:
        journal = Journal()
        tables.storage.indexes.put(task.serial, journal)
    lease = task.lease
    if lease is not None and lease.dialect and entry.attempt:  # its holder writes the entry
        task.dialect = lease.dialect
    if lease is not None and entry.attempt:
        tables.tasks.releases.note_entry(ctx.level, task, entry.key, entry.marks)
    if lease is not None and lease.wait is not None:
        if entry.state in _SIGNALS:
            keeping_alive.signalled(ctx, task, lease, entry.signal)
        elif entry.attempt:
            keeping_alive.end(ctx, tables.tasks, task, lease)
    number = journal.last + 1
    journal.note(number, entry)
    if journal.approvals:
        index_approval(ctx, tables, task.serial, journal.approvals, entry)
    if entry.state in _SIGNALS:
        tables.tasks.events.note(Change.SIGNALLED, task, 0, entry.signal)
    entry.outcome = ctx.refs.hold(task.queue[0], entry.outcome)
    journal.count(ctx.limits, entry)
    count_reference(task, entry.outcome, 1)
    if entry.input:
        entry.input = hold_input(ctx, tables.tasks, task, entry.input)
    tables.storage.rows.insert((task.serial, number), entry)
    grow_journal(tables.tasks, task, entry.size)
    return number


def index_approval(
    ctx: Context, tables: JournalTables, serial: int, requests: Mapping[str, int], entry: Entry
) -> None:
    """Update the indexes for a new entry, which may be a request or its decision."""
    if number := requests.get(entry.signal):
        unlist_request(tables, (serial, number))
        if entry.state == _STEP:
            tables.undecided.add((serial, number))
            if (task := tables.tasks.tasks.get(serial)) is not None:
                index_request(ctx, tables.tasks, task, number, entry.signal, entry.detail)


def unlist_request(tables: JournalTables, at: EntryId) -> None:
    """Remove an entry from the indexes of undecided requests, if it is there."""
    if at in tables.undecided:
        tables.undecided.remove(at)
        tables.tasks.questions.discard(*at)


def _unlist_all(tables: JournalTables, serial: int) -> None:
    for at in list(tables.undecided.between((serial, 0), (serial + 1, 0))):
        unlist_request(tables, at)


def set_outcome(ctx: Context, tables: JournalTables, task: Task, entry: Entry, new: Value) -> None:
    """Replace the outcome of an entry, which must come from `edit`."""
    old = entry.outcome
    entry.outcome = ctx.refs.replace(task.queue[0], old, new)
    saved = saved_bytes(ctx.limits, new) - saved_bytes(ctx.limits, old)
    tables.storage.indexes[task.serial].saved += saved
    count_reference(task, old, -1)
    count_reference(task, entry.outcome, 1)
    grow_journal(tables.tasks, task, size_of(new) - size_of(old))


def take_signal(ctx: Context, tables: JournalTables, task: Task, number: int) -> tuple[str, Value]:
    """Take a signal, and return its name and its value. Its name and its id stay."""
    signals = tables.journals.edit(task.serial).signals
    entry = tables.entries.edit((task.serial, number))
    name, value = entry.signal, entry.outcome
    entry.state = int(EntryState.TAKEN)
    set_outcome(ctx, tables, task, entry, b"")
    assert signals is not None
    signals.unread[name].popleft()
    if not signals.unread[name]:
        del signals.unread[name]
    return name, value


def remove_journal(ctx: Context, tables: JournalTables, task: Task) -> list[Entry]:
    """Empty the journal of a task, and return its entries. They may be added again."""
    for block in tables.tasks.locks.blocks.of(task.serial):
        end_block(ctx, tables.tasks.locks, block)
    journal = tables.storage.indexes.get(task.serial) or tables.storage.unseal(task.serial)
    if journal is None:
        return []
    entries = [tables.storage.rows.remove((task.serial, at)) for at in range(1, journal.last + 1)]
    for entry in entries:
        ctx.refs.drop(task.queue[0], entry.outcome)
        drop_input(ctx, tables.tasks, task, entry.input)
    tables.storage.indexes.discard(task.serial)
    _unlist_all(tables, task.serial)
    task.journal_refs = task.journal_ref_bytes = 0
    grow_journal(tables.tasks, task, -task.journal_size)
    return entries


def count_reference(task: Task, outcome: Value, times: int) -> None:
    """Update `Task.journal_refs` for an outcome that is added (1) or removed (-1)."""
    if type(outcome) is Ref:
        task.journal_refs += times
        task.journal_ref_bytes += times * outcome.size


def entries_of(tables: JournalTables) -> Table[EntryId, Entry]:
    """Return the table of entries that may need conversion."""
    return tables.storage.rows


def convert(ctx: Context, tables: JournalTables, at: EntryId) -> None:
    """Replace a large outcome by a reference, unless it is about to be removed."""
    if ctx.refs.converts(tables.entries[at].outcome):
        task = tables.tasks.tasks.get(at[0])
        if task is not None:
            entry = tables.entries.edit(at)
            set_outcome(ctx, tables, task, entry, entry.outcome)


def has_left_journals(tables: JournalTables) -> bool:
    """Return whether there are journals whose tasks are forgotten."""
    return tables.tasks.left_journals_size > 0


def remove_left_journals(ctx: Context, tables: JournalTables, max_steps: int) -> int:
    """Remove the next entries of such journals; return how many steps that were."""
    tasks, left = tables.tasks, max_steps * _ROWS_FOR_A_STEP
    while left > 0 and tasks.left_journals:
        serial = tasks.left_journals.first()
        if serial in tables.storage.sealed:
            count_sealed_inputs(tasks, tables.storage.sealed[serial], -1)
            header = tables.storage.remove_sealed(serial)
            tasks.left_journals_size -= header.size
            ctx.refs.add(OWNERLESS, -header.refs, -header.referenced_bytes)
        ids = list(islice(tables.storage.rows.keys_between((serial, 0), (serial + 1, 0)), left))
        for at in ids:
            entry = tables.storage.rows.remove(at)
            tasks.left_journals_size -= entry.size
            ctx.refs.drop(OWNERLESS, entry.outcome)
            if entry.input:
                tasks.input_sizes.count(entry.input, -1)
                ctx.refs.drop(OWNERLESS, entry.input)
        rest = tables.storage.rows.keys_between((serial, 0), (serial + 1, 0))
        if len(ids) < left or (ctx.level >= EXACT_RESTORE_LEVEL and next(rest, None) is None):
            tasks.left_journals.pop_first()
            tables.storage.indexes.discard(serial)
            _unlist_all(tables, serial)
        left -= max(1, len(ids))
    return max_steps - left // _ROWS_FOR_A_STEP
