"""The interface of a rule set: the decisions in which the strict and the default rules differ.

A run has one `Rules` object, which `agentnode.replay.choosing` selects. Plain methods work in any
thread, and coroutines belong to the event loop."""

# ruff: noqa: B027 - a method that only one rule set needs does nothing by default
from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Awaitable, Callable, Container, Mapping, Sequence
from typing import Any, NoReturn, Protocol

from agentnode.base.outcome import Outcome, Unhandled
from agentnode.base.ports import JournalEntry, JournalWrite
from agentnode.errors import PermanentError
from agentnode.replay.execution.branches import Branch, Branches, Origin
from agentnode.replay.execution.scope import Given, Scope
from agentnode.replay.journal.call import Call
from agentnode.replay.journal.history import History
from agentnode.replay.journal.slots import Slot
from coord.common.causes import ReturnCause

Expired = Callable[[], Awaitable[list[str]]]
"""Returns the names of the timeouts around a call that have expired."""


class Visit(Protocol):
    """What the rules keep about one call. They may give it another slot while they admit it."""

    slot: Slot


class Rules(ABC):
    """Which record a call gets, and when it may proceed. `source` changes with the handler's file.

    If `replays_in_order`, no new call starts while a record is unreached. Otherwise one may run
    early, and `confirm` judges its outcome."""

    is_strict: bool
    replays_in_order: bool
    source: str
    branches: Branches
    history: History
    parking: Parking
    failures: Failures
    checks: Checks

    def in_force(self, entries: list[JournalEntry]) -> list[JournalEntry]:
        """Return the entries that count."""
        return entries

    @abstractmethod
    async def load(self, entries: Sequence[JournalEntry]) -> None:
        """Read what earlier executions have left, which `history` has indexed."""

    def watch_thread(self) -> None:
        """Note that the handler runs in the current thread."""
        self.branches.watch_thread()

    @abstractmethod
    def is_behind(self) -> bool:
        """Return whether an earlier run got further than this one has."""

    def before_request(self, is_model_call: Callable[[], bool]) -> None:
        """Note that the caller is about to send an httpx request. Raises the suspension of a run
        that may not send it."""

    async def admit_waits(self) -> None:
        """Judge the new waits before the run may suspend for them."""

    def excuse_waits(self, is_own: Callable[[str], bool]) -> None:
        """See `agentnode.handler.adapters.answer_for`."""

    @abstractmethod
    def free(self) -> None:
        """Release what the run no longer needs once it has ended."""

    # ---- one call, in the order in which it needs them

    @abstractmethod
    def origin(self, scope: Scope | None, function: object) -> Origin:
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
    def count(self, call: Call, origin: Origin) -> Any:
        """See `Run.begin`, which holds the lock."""

    def choose(self, request: Any) -> Slot:
        """Return the slot for a request of `count`, once concurrent calls have taken theirs."""
        raise NotImplementedError

    @abstractmethod
    def enter(self, call: Call, slot: Slot, origin: Origin, commits: bool) -> Any:
        """Note that a call has got its slot. Return its `Visit`, if the rules need one."""

    @abstractmethod
    def must_admit(self, visit: Any) -> bool:
        """Return whether a call needs `admit`."""

    @abstractmethod
    async def admit(self, visit: Any) -> None:
        """Return when a call may run or be replayed."""

    @abstractmethod
    def items_before(self, call: Call, slot: Slot, *, is_command: bool) -> Sequence[JournalWrite]:
        """Return the asides to write ahead of a call."""

    @abstractmethod
    def describes_key_read(self, step: Scope) -> bool:
        """Return whether to record that a step reads its idempotency key. Raises the suspension of
        a run that may not act."""

    def returned(self, slot: Slot) -> None:
        """Note that the function of a call has returned. Raises the suspension of a run that may
        not record that."""

    @abstractmethod
    def entry_marks(self, call: Call, slot: Slot) -> str:
        """Return the `marks` field for the entry that ends a step, or that begins an effect."""

    def must_confirm(self, visit: Any, *, is_cancelled: bool = False) -> bool:
        """Return whether a call needs `confirm`."""
        return False

    async def confirm(self, visit: Any, outcome: bytes | None, *, has_failed: bool = False) -> None:
        """Return if the handler may see an outcome. None is an exception or a cancellation."""
        raise NotImplementedError

    @abstractmethod
    def leave(self, call: Call, slot: Slot, commits: bool) -> None:
        """Note that the handler observes the value of a call."""

    @abstractmethod
    def close(self, visit: Any) -> None:
        """See `Run.end`, which holds the lock."""


class Parking(ABC):
    """Whether the run must stop for an operator, and what operators have decided."""

    @property
    @abstractmethod
    def parks_on_change(self) -> bool:
        """True if changed code would park this run."""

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

    def stop(self, error: Callable[[], BaseException]) -> None:
        """End the waiting of all calls, because the handler has ended or is being unwound."""

    async def check_outcome(self, outcome: Outcome) -> None:
        """Judge the handler's outcome while its other branches can still continue."""

    @abstractmethod
    async def verdict(self, outcome: Outcome) -> Unhandled | None:
        """Return what becomes of the task if it may not end with this outcome."""


class Failures(ABC):
    """What is recorded about failed and cancelled calls, and which of them a retry repeats."""

    waits_out_outages = False

    def raising(self, slot: Slot, error: BaseException) -> None:
        """Note that the handler is about to see a recorded exception."""

    @abstractmethod
    def make_final(self, slots: Sequence[Slot]) -> None:
        """Keep a retry from repeating these failed calls."""

    @abstractmethod
    def causes_of(self, slot: Slot, error: BaseException) -> list[str]:
        """Return the IDs of the failures that a retry repeats together with this one."""

    async def expect_cancellation(
        self, call: Call, slot: Slot, origin: Origin, branch: Branch | None
    ) -> None:
        """Block until the handler cancels an admitted call, as it did before, or return if the call
        may run."""
        raise NotImplementedError

    @abstractmethod
    async def admit_cancellation(
        self, visit: Any, origin: Origin, expired: Expired, slot: Slot
    ) -> None:
        """Return when the handler may see that it has cancelled a call."""

    def describe_cancellation(
        self, slot: Slot, timers: Sequence[str], expired: Sequence[str]
    ) -> dict[str, Any]:
        """Return what the rules record about a cancellation under these timeouts."""
        return {}

    def refuses_late_call(self) -> bool:
        """Note a call in a run that is ending. Return whether the handler's end forbids it."""
        return False

    @abstractmethod
    async def prepare_retry(self, outcome: Outcome) -> Outcome:
        """Choose the failures that the next attempt repeats, and return the outcome."""


class Checks(ABC):
    """What happens to state that a replay would not restore by itself. If the checks `are_fatal`,
    a doubt ends the task, and otherwise it is a warning."""

    are_fatal = False
    shared: Container[int] | None = ()
    """The IDs of the objects to ignore because they outlive the run, or None if that is unknown."""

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

    def round_trip(self, call: Call, value: object) -> tuple[bytes, Any]:
        """See `Call.round_trip`."""
        return call.round_trip(value)

    def unusable(self, call: Call, error: PermanentError) -> NoReturn:
        """Raise the error for an outcome that cannot be stored or read back."""
        raise error

    def uses_claim(self, what: str) -> None:
        """Note that the caller uses something that differs from one claim to the next."""

    @abstractmethod
    def read_checkpoint(self) -> bytes:
        """Return the checkpoint."""

    @abstractmethod
    def save_checkpoint(self, data: bytes) -> None:
        """Save a checkpoint."""

    @property
    def checkpoint_mark(self) -> str:
        """Stands for the latest checkpoint, if the rules let a handler skip calls after one."""
        return ""

    def fetch_site(self) -> str:
        """Return where the handler fetches messages, for a later `skips_fetch`."""
        return ""

    def skips_fetch(self, site: str) -> bool:
        """Return whether the handler has resumed after a fetch that it made at this site."""
        return False
