"""The part of a strict run that rejects, on the first execution, what a replay would get wrong."""

from __future__ import annotations

import contextlib
import itertools
import json
import sys
from collections.abc import Callable, Container, Mapping, Sequence
from functools import cached_property
from types import FunctionType
from typing import Any, Final, NoReturn

from agentnode.base.ports import JournalEntry, JournalWrite
from agentnode.errors import PermanentError, ReplayError
from agentnode.interpreter.functions import cells_of
from agentnode.interpreter.gemini_chats import block_history
from agentnode.replay.execution.rules import Checks
from agentnode.replay.execution.run import Run
from agentnode.replay.execution.scope import Given
from agentnode.replay.journal.call import Call, Kind
from agentnode.replay.journal.functions import is_of_application
from agentnode.replay.journal.history import Aside
from agentnode.replay.journal.outcomes import exact_round_trip, lost_fields
from agentnode.replay.journal.slots import Slot
from agentnode.replay.strict.agent_objects import AgentObjects
from agentnode.replay.strict.application import Application, exact_in
from agentnode.replay.strict.attributes import Place, Places
from agentnode.replay.strict.changes import Watch, described
from agentnode.replay.strict.gate import Visit

_UNCHANGED: Final = (str, int, bool, bytes)  # by a round trip
_VARIES: Final = (
    "the handler uses {what} outside a step, and also has durable calls or durable output. That"
    " differs in a replay, which could take another path than the run did. Use it inside a step"
)
_CHAT: Final = (
    "{} adds messages to a Gemini chat, which a resumed run would lose. Create the chat inside the"
    " step with history=, and return its history and the state of its tools: see"
    " docs/guides/frameworks/others.md"
)
_CHECKPOINT: Final = "a checkpoint"
_EFFECT_HAPPENED: Final = (
    ". The effect has happened, so the corrected handler must also accept its old result. To"
    " continue this run, change the handler's file or the agent's version, retry the task, and"
    " use `coord task resolve --keep` each time it parks"
)
RUN_AGAIN: Final = (
    ". The corrected code may not match the calls that this run has recorded, so use"
    " `coord task retry --from STEP` with the first of those steps, which runs them again"
)


class StrictChecks(Checks):
    shared: Container[int] = ()

    def __init__(self, run: Run, application: Application, visits: Mapping[Slot, Visit]) -> None:
        self._run, self._application, self._visits = run, application, visits
        self.has_calls = False
        self._varies = ""  # why the handler may make no durable call

    @cached_property
    def _agents(self) -> AgentObjects:
        return AgentObjects(self._run, self._application)

    def reject(self, text: str, site: str = "") -> NoReturn:
        """End the task with a ReplayError, even if the handler catches it."""
        self._run.reject(f"{text} (at {site})" if site else text)

    def note_call(self, site: str) -> None:
        if self._varies:
            self.reject(self._varies, site)
        self.has_calls = True

    def reject_later_calls(self, text: str) -> None:
        """Let the handler finish, but make no further durable call."""
        self._varies = self._varies or text

    def read_checkpoint(self) -> bytes:
        self.uses_claim(_CHECKPOINT)
        return self._run.held.claim.checkpoint

    def save_checkpoint(self, data: bytes) -> None:
        self.uses_claim(_CHECKPOINT)
        self._run.held.report(checkpoint=data)

    def uses_claim(self, what: str) -> None:
        if not self._run.is_in_step() and (self._run.is_in_handler or what == _CHECKPOINT):
            can_restart = what == _CHECKPOINT and self._application.handler is not None
            remedy = ", or start each round with ctx.restart" * can_restart
            self._varies = _VARIES.format(what=what) + remedy
            if self.has_calls or self._run.output is not None:
                self.reject(self._varies)

    def round_trip(self, call: Call, value: object) -> tuple[bytes, Any]:
        if type(value) in _UNCHANGED or not is_of_application(call):
            return call.round_trip(value)
        if call.returns is Any:
            return exact_round_trip(call, value)
        exact = None if self._run.is_spared else exact_in(self._application.package)
        return call.round_trip(value, exact)

    def unusable(self, call: Call, error: PermanentError) -> NoReturn:
        self.reject(str(error), self._site_of(call))

    def lost_fields(self, outcome: bytes, returns: Any) -> list[str]:
        return lost_fields(outcome, returns)

    def given_to(self, call: Call, slot: Slot) -> Given | None:
        data = call.data
        is_plain = type(function := call.function) is FunctionType and not cells_of(function)
        if data is None or (is_plain and not data.images) or not is_of_application(call):
            return None
        is_alone = self._run.branches.is_sequential and not self._visits[slot].was_held
        own = Watch(call, self._application, self._changed, self._run.warn_once, is_alone=is_alone)
        has_framework = "strands" in sys.modules or "agent_framework" in sys.modules
        return self._agents.watch(call, own) if has_framework else own

    def _changed(
        self, call: Call, slot: Slot, what: str | list[int], place: Place
    ) -> Sequence[JournalWrite]:
        """An effect has happened, so its outcome is recorded together with the mistake."""
        if isinstance(what, list):  # this is a mistake only if the chat is used again
            reason = _CHAT.format(call)
            if self._run.is_spared or not self._block_chats(call, what, reason):
                self._run.warn_once(_CHAT, reason)
            return [Aside.CHATS.item(slot, json.dumps([what, None, reason]).encode())]
        wrapper = "an effect" if call.kind is Kind.EFFECT else "a step"
        where = place.path and f" ({place.path})"
        text = (
            f"{call} changed {what}{where}. A replay does not run it, so the change would be lost."
            f" Return the new value and apply it in the handler{place.remedy}. If a library makes"
            f" the change, call it from {wrapper} of your own that gives it a copy.deepcopy of the"
            " value"
        )
        if place.owner is None:
            text += (
                ". Keep state that does not belong to the run, or that other runs change, in a"
                " global variable, and reach it from a module-level function instead of passing or"
                " binding it"
            )
        if self._run.branches.has_other_threads:
            text += ". If another thread has changed it meanwhile, give the call a copy"
        if call.kind is not Kind.EFFECT:
            self.reject(text, self._site_of(call))
        text += _EFFECT_HAPPENED
        with contextlib.suppress(ReplayError):
            self.reject(text, self._site_of(call))
        reason = f"{call} changed its data when it ran. --keep continues without that change"
        return [Aside.CHANGES.item(slot, json.dumps([text, self._run.source, reason]).encode())]

    def reject_unstable(self, visit: Visit) -> NoReturn:
        what = described(visit.call, visit.unstable or "")
        remedy = Places(visit.call, self._application).of_value(visit.unstable or "").remedy
        self.reject(
            f"{visit.call} depends on {what}, which other branches change while its own waits for"
            " a semaphore, a lock, a thread or asyncio.sleep. A retry could start it at another"
            " moment, with other data. Give each step only the values that it needs, and collect"
            f" the results in an object that no step gets, or from gather{remedy}{RUN_AGAIN}",
            visit.origin.site,
        )

    def recorded_changes(
        self, call: Call, slot: Slot, entry: JournalEntry
    ) -> Callable[[], str] | None:
        if not (asides := self._run.history.asides):
            return None
        self._agents.replay(call, slot)
        found = asides.get(Aside.CHANGES.key(slot)) or asides.get(Aside.CHATS.key(slot))
        if found is None:
            return None
        text, source, reason = json.loads(found.outcome)

        def problem() -> str:
            if source is None:  # in place of a text, the entry counts each chat's new messages
                self._block_chats(call, text, reason)
                return ""
            if source == self._run.source and not self._run.is_kept(reason):
                self.reject(text, self._site_of(call))
            return "" if self._run.is_kept(reason) else reason

        return problem

    def _block_chats(self, call: Call, added: list[int], reason: str) -> bool:
        """Reject any later use of the changed chats. Return False if one outlives the run."""
        changed = [*itertools.compress(call.data.chats(), added)]
        own = [one for one in changed if not self._application.is_outside(one)]
        for chat in own:
            block_history(chat, lambda: self.reject(reason))
        return len(own) == len(changed)

    def _site_of(self, call: Call) -> str:
        return next((one.origin.site for one in [*self._visits.values()] if one.call is call), "")
