"""What a run and its calls need of the replay rules.

`agentnode.replay.strict.rules` implements these classes, and uses the run in turn. They keep that
dependency from becoming an import cycle. Plain methods work in any thread, and coroutines belong to
the event loop."""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Awaitable, Callable, Container, Mapping, Sequence
from typing import Any, NoReturn

from agentnode.base.outcome import Outcome, Unhandled
from agentnode.base.ports import JournalEntry, JournalWrite
from agentnode.errors import PermanentError
from agentnode.replay.execution.branches import Branches, Origin
from agentnode.replay.execution.scope import Given, Scope
from agentnode.replay.journal.call import Call
from agentnode.replay.journal.history import History
from agentnode.replay.journal.slots import Slot
from coord.common.causes import ReturnCause

Expired = Callable[[], Awaitable[list[str]]]
"""Returns the names of the timeouts around a call that have expired."""


class Rules(ABC):
    """Which record a call gets, and when it may proceed. `source` changes with the handler's file.

    A run `has_legacy_journal` if it began under the former default rules, and continues through
    `agentnode.replay.reader`. It must keep making the calls that it made then, under the same
    identities, and is not failed for code that those rules accepted.

    A *visit* is what the rules keep about an open call: see `agentnode.replay.strict.gate`."""

    has_legacy_journal: bool
    source: str
    branches: Branches
    history: History
    parking: Parking
    failures: Failures
    checks: Checks

    @abstractmethod
    def in_force(self, entries: list[JournalEntry]) -> list[JournalEntry]:
        """Return the entries that count."""

    @abstractmethod
    async def load(self, entries: Sequence[JournalEntry]) -> None:
        """Read what earlier executions have left, which `history` has indexed."""

    @abstractmethod
    def watch_thread(self) -> None:
        """Note that the handler runs in the current thread."""

    @abstractmethod
    def is_behind(self) -> bool:
        """Return whether an earlier run got further than this one has."""

    @abstractmethod
    def before_request(self, is_model_call: Callable[[], bool]) -> None:
        """Note that the caller is about to send an HTTP request. Raises the suspension of a run
        that may not send it."""

    @abstractmethod
    def excuse_waits(self, is_own: Callable[[str], bool]) -> None:
        """See `agentnode.handler.adapters.answer_for`."""

    @abstractmethod
    def free(self) -> None:
        """Release what the run no longer needs once it has ended."""

    # ---- one call, in the order in which it needs them

    @abstractmethod
    def origin(self, scope: Scope | None) -> Origin:
        """See `Run.origin`."""

    @abstractmethod
    def step_of(
        self,
        function: Callable[..., Any] | None,
        args: Sequence[Any],
        kwargs: Mapping[str, Any],
        key: str | None,
        inside: str,
    ) -> Call:
        """Return the call of a step. Raises PermanentError if it cannot be recorded."""

    @abstractmethod
    def value_step_of(
        self, function: Callable[..., Any], arguments: list[Any], inside: str
    ) -> Call:
        """Return the step of `ctx.now` and the like, in a thread that has these arguments."""

    @abstractmethod
    def identify(self, call: Call) -> Call:
        """Return a call under its final identity."""

    @abstractmethod
    def count(self, call: Call, origin: Origin) -> Slot:
        """See `Run.begin`, which holds the lock."""

    @abstractmethod
    def visit_of(self, slot: Slot) -> Any:
        """Return the visit of a call that `count` has given this slot."""

    @abstractmethod
    def must_admit(self, visit: Any) -> bool:
        """Return whether a call needs `admit`."""

    @abstractmethod
    async def admit(self, visit: Any) -> None:
        """Return when a call may run or be replayed. Its visit may then have another slot."""

    @abstractmethod
    def items_before(self, call: Call, slot: Slot, *, is_command: bool) -> Sequence[JournalWrite]:
        """Return the asides to write ahead of a call."""

    @abstractmethod
    def describes_key_read(self, step: Scope) -> bool:
        """Return whether to record that a step reads its idempotency key."""

    @abstractmethod
    def returned(self, slot: Slot) -> None:
        """Note that the function of a call has returned. Raises the suspension of a run that may
        not record that."""

    @abstractmethod
    def entry_marks(self, call: Call, slot: Slot) -> str:
        """Return the `marks` field for the entry that ends a step, or that begins an effect."""

    @abstractmethod
    def leave(self, call: Call, slot: Slot) -> None:
        """Note that the handler observes the value of a call."""

    @abstractmethod
    def close(self, visit: Any) -> None:
        """See `Run.end`, which holds the lock."""


class Parking(ABC):
    """Whether the run must stop for an operator, and what operators have decided."""

    @property
    @abstractmethod
    def has_records(self) -> bool:
        """True if earlier executions have recorded a call that this one must make again."""

    @property
    @abstractmethod
    def is_parked(self) -> bool:
        """True once the run can only end by giving up its task."""

    @abstractmethod
    def note_change(
        self,
        reason: str,
        entry: JournalEntry | None = None,
        cause: ReturnCause = ReturnCause.CHANGED_CODE,
    ) -> None:
        """Park the run when it ends. With an `entry`, an operator can rerun from its call."""

    @abstractmethod
    def is_kept(self, reason: str) -> bool:
        """Return whether an operator has answered this reason for parking with `--keep`."""

    @abstractmethod
    def was_parked(self, reason: str) -> bool:
        """Return whether the run was last parked for this reason."""

    @abstractmethod
    def note_of(self) -> dict[str, Any] | None:
        """Return the note for the operator, if the run is parked for a change."""

    @abstractmethod
    def stop(self, error: Callable[[], BaseException]) -> None:
        """End the waiting of all calls, because the handler has ended or is being unwound."""

    @abstractmethod
    async def check_outcome(self, outcome: Outcome) -> None:
        """Judge the handler's outcome while its other branches can still continue."""

    @abstractmethod
    async def verdict(self, outcome: Outcome) -> Unhandled | None:
        """Return what becomes of the task if it may not end with this outcome."""


class Failures(ABC):
    """What is recorded about failed and cancelled calls, and which of them a retry repeats."""

    @abstractmethod
    def raising(self, slot: Slot, error: BaseException) -> None:
        """Note that the handler is about to see a recorded exception."""

    @abstractmethod
    def make_final(self, slots: Sequence[Slot]) -> None:
        """Keep a retry from repeating these failed calls."""

    @abstractmethod
    def causes_of(self, slot: Slot, error: BaseException) -> list[str]:
        """Return the IDs of the failures that a retry repeats together with this one."""

    @abstractmethod
    async def admit_cancellation(self, visit: Any, expired: Expired) -> None:
        """Return when the handler may see that it has cancelled a call."""

    @abstractmethod
    def describe_cancellation(
        self, slot: Slot, timers: Sequence[str], expired: Sequence[str]
    ) -> dict[str, Any]:
        """Return what the rules record about a cancellation under these timeouts."""

    @abstractmethod
    def refuses_late_call(self) -> bool:
        """Note a call in a run that is ending. Return whether the handler's end forbids it."""

    @abstractmethod
    async def prepare_retry(self, outcome: Outcome) -> Outcome:
        """Choose the failures that the next attempt repeats, and return the outcome."""


class Checks(ABC):
    """What happens to state that a replay would not restore by itself."""

    shared: Container[int]
    """The IDs of the objects to ignore because they outlive the run."""

    @abstractmethod
    def given_to(self, call: Call, slot: Slot) -> Given | None:
        """Return what a call that is about to run could change, or None if that is nothing."""

    @abstractmethod
    def recorded_changes(
        self, call: Call, slot: Slot, entry: JournalEntry
    ) -> Callable[[], str] | None:
        """If a replayed call changed its data when it ran, return a function to call at its turn.
        That returns why the run cannot continue, or ""."""

    @abstractmethod
    def lost_fields(self, outcome: bytes, returns: Any) -> list[str]:
        """Return the fields of a recorded outcome without which the run may not continue."""

    @abstractmethod
    def round_trip(self, call: Call, value: object) -> tuple[bytes, Any]:
        """See `Call.round_trip`."""

    @abstractmethod
    def unusable(self, call: Call, error: PermanentError) -> NoReturn:
        """Raise the error for an outcome that cannot be stored or read back."""

    @abstractmethod
    def uses_claim(self, what: str) -> None:
        """Note that the caller uses something that differs from one claim to the next."""

    @abstractmethod
    def read_checkpoint(self) -> bytes:
        """Return the checkpoint."""

    @abstractmethod
    def save_checkpoint(self, data: bytes) -> None:
        """Save a checkpoint."""
