"""One step or effect in a run's workspaces, from its start until its outcome is written."""

from __future__ import annotations

import asyncio
import weakref
from collections.abc import Awaitable, Callable, Sequence
from typing import Any, Final, Protocol

from agentnode.base.outcome import HeldBackError
from agentnode.base.ports import JournalWrite
from agentnode.replay.execution.branches import Origin
from agentnode.replay.journal.call import Call, Kind
from agentnode.replay.journal.slots import Slot
from agentnode.replay.journal.store import OnWritten, Written
from agentnode.workspace import access
from agentnode.workspace.access import Footprint
from agentnode.workspace.groups import Ending
from agentnode.workspace.workspace import Workspace
from coord.client.files.tree import Tree

_MODEL_CLIENTS: Final = ("openai.", "anthropic.", "litellm.")


class Coordinator(access.Watcher, Protocol):
    """See `agentnode.workspace.files`."""

    async def start(self, step: Step) -> None: ...

    def add(self, ending: Ending) -> None: ...

    def remove(self, step: Step) -> None: ...

    def advance(self) -> None: ...

    async def check_error(self, error: OSError) -> None: ...

    def fail(self, error: Exception) -> Exception: ...


class Step:
    """The part that files have in one step or effect: see `StepFiles`."""

    def __init__(
        self, files: Coordinator, call: Call, slot: Slot, origin: Origin, outer: Step | None
    ) -> None:
        self._files, self.call, self.slot = files, call, slot
        self.origin, self.outer = origin, outer
        self.opened: Sequence[Workspace] = ()  # when it was called
        self.workspaces: Sequence[Workspace] = ()  # the same, while a try is running
        self.footprint = Footprint([*call.args, *call.kwargs.values()])
        self.inner_steps: set[Step] = set()  # for which it is waiting
        self.refusal = ""  # see `hand_over`
        self.is_in_graph: bool = outer is not None and bool(outer.refusal or outer.is_in_graph)
        self.is_running = False
        self._has_begun = False  # its function has been called since `start`
        self.awaits_model: Callable[[], bool] | None = None  # from its first request on
        self.replacement: tuple[Workspace, Tree] | None = None

    @property
    def is_active(self) -> bool:
        """True if its own code may be changing files."""
        return self.is_running and bool(self.workspaces) and not (self.inner_steps or self.refusal)

    @property
    def is_model_call(self) -> bool:
        """True if it has done nothing but ask a model. Any other step might be writing through a
        shell session or a container, of which Python sees nothing."""
        is_client = str(getattr(self.call.function, "__module__", "")).startswith(_MODEL_CLIENTS)
        is_asking = is_client or (self.awaits_model is not None and self.awaits_model())
        return is_asking and self.footprint.is_untouched

    @property
    def must_restore(self) -> bool:
        return not all(one.is_ready for one in self.opened)

    def hand_over(self, refusal: str) -> None:
        """Leave the files to the inner steps, because a framework resumes this step at checkpoints
        of its own. `refusal` is the error for any other use, with a field `paths`. The changes of a
        failed inner step are taken back immediately, because only the framework knows whether it
        will be repeated."""
        self.refusal = refusal
        self._files.advance()

    def start(self) -> Awaitable[None]:
        return self._files.start(self)

    def watch(self) -> None:
        self._has_begun, self.awaits_model = True, None
        access.current_watcher.set(weakref.ref(self._files))

    def writes(self) -> Callable[[], bool]:
        footprint = self.footprint
        return (lambda: not footprint.is_empty) if self.workspaces else bool

    async def failed(self, error: BaseException) -> None:
        if isinstance(error, OSError) and self.workspaces and self.call.kind is Kind.STEP:
            await self._files.check_error(error)

    def ended_earlier(self) -> None:
        if any(self.slot.key in one.recovery.unfinished_effects for one in self.workspaces):
            text = f"another worker has just recorded {self.call}, so its files are loaded next"
            raise self._files.fail(HeldBackError(text))

    async def take_back(self) -> None:
        if self._has_begun:
            await self._wait_for(())
            self.footprint = Footprint([*self.call.args, *self.call.kwargs.values()])
        self.workspaces, self.is_running = (), False
        self._files.advance()

    def submit(self, items: Sequence[JournalWrite], on_written: OnWritten) -> None:
        self._files.add(self._ending(items, on_written))

    async def write(self, *items: JournalWrite) -> Written:
        written: Written = await self._wait_for(items)
        return written

    async def _wait_for(self, items: Sequence[JournalWrite]) -> Any:
        answer: asyncio.Future[Any] = asyncio.get_running_loop().create_future()
        ending = self._ending(items, lambda one: None if answer.done() else answer.set_result(one))
        self._files.add(ending._replace(is_retried=not items))
        if isinstance(result := await answer, Exception):
            raise result
        return result

    def _ending(self, items: Sequence[JournalWrite], on_written: Any) -> Ending:
        """Stop running. A later ending, such as a cancellation, has no part in the changes."""
        if self.outer is not None:
            self.outer.inner_steps.add(self)
        workspaces = self.workspaces if self._has_begun else ()
        self.workspaces, self.is_running, self._has_begun = (), False, False
        is_success = bool(items) and items[-1].key == self.slot.key
        replacement = self.replacement if is_success else None
        is_nested, footprint = self.outer is not None, self.footprint
        return Ending(
            *(self.call, self.slot.key, is_nested, workspaces, footprint, items, on_written),
            replacement=replacement,
            is_in_graph=self.is_in_graph,
            is_cleanup=self.origin.cleanup,
            is_model_call=self.is_model_call,
        )

    def end(self) -> None:
        if self.is_running:
            self._files.add(self._ending((), _ignore))
        if self.outer is not None:
            self.outer.inner_steps.discard(self)
        self._files.remove(self)


def _ignore(result: object) -> None:
    return
