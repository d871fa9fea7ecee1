"""What a run and its calls need of its locks and workspaces, which higher layers provide."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from contextlib import AbstractContextManager
from typing import Any, Protocol

from agentnode.base.ports import JournalEntry, JournalWrite
from agentnode.replay.execution.branches import Origin
from agentnode.replay.journal.call import Call
from agentnode.replay.journal.slots import Recorded, Slot
from agentnode.replay.journal.store import OnWritten, Written
from coord.common.causes import ReturnCause


class RunLocks(Protocol):
    """See `agentnode.replay.calls.locks`."""

    @property
    def has_releases(self) -> bool: ...

    def numbers_around(self) -> tuple[int, ...]: ...

    def note_failure(self, slot: Slot) -> None: ...

    def outdated(
        self, call: Call, recorded: Recorded
    ) -> tuple[str, JournalEntry | None, ReturnCause] | None: ...

    def obstacle(self, *, may_block: bool = False, call: Call | None = None) -> Any: ...

    def lost_before(self, position: int) -> tuple[str, JournalEntry] | None: ...

    def acting(self) -> AbstractContextManager[None]: ...

    def calling(self) -> AbstractContextManager[None]: ...

    def delays_suspension(self) -> bool: ...

    def release_deferred(self) -> None: ...

    async def outlast_calls(self) -> None: ...

    async def before_call(self, origin: Origin, obstacle: Any) -> None: ...

    async def before_waiting(self, *, suspends: bool) -> bool: ...

    async def released(self) -> bool: ...


class StepFiles(Protocol):
    """The part that workspaces have in one new step or effect: see `agentnode.workspace.files`.
    Only `watch` and `writes` belong to the step's own thread."""

    @property
    def must_restore(self) -> bool:
        """True if `start` has work to do that a run without interruptions might not have."""

    def start(self) -> Awaitable[None]:
        """Return when the files are ready for a try."""

    def watch(self) -> None:
        """Note that a try begins, and notice what it does with the files."""

    def writes(self) -> Callable[[], bool]:
        """Return a function that says whether the current try may be changing files."""

    async def take_back(self) -> None:
        """Undo the changes of a try that another one follows."""

    async def failed(self, error: BaseException) -> None:
        """Raise if an exception is the worker's fault, and so must not be recorded."""

    def ended_earlier(self) -> None:
        """Raise if the files lack the changes of an effect that another worker has finished."""

    def submit(self, items: Sequence[JournalWrite], on_written: OnWritten) -> None:
        """Do the same as `Journal.submit`, once the changes are stored."""

    async def write(self, *items: JournalWrite) -> Written:
        """Do the same as `submit`, and wait for the result."""

    def end(self) -> None: ...


class RunFiles(Protocol):
    @property
    def has_directory(self) -> bool: ...

    def calls_model(self, is_waiting: Callable[[], bool]) -> None: ...

    def check_thread(self, call: Call) -> None: ...

    def step(self, call: Call, slot: Slot, origin: Origin) -> StepFiles | None: ...

    async def check(self) -> None: ...

    async def settled(self) -> None: ...

    async def close(self) -> None: ...

    def discard(self) -> None: ...
