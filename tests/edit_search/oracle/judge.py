"""Decides whether a finished run could have happened without any interruption.

The judge knows no replay rule. It executes the final code of each task once, with each call's last
outcome in the order of completion, and compares that *reference execution* with the ledger."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterator
from typing import NamedTuple

from tests.edit_search.oracle.ledger import (
    ENCLOSING,
    SERVED,
    Action,
    Answer,
    Call,
    Event,
    Execution,
    Ledger,
    Observation,
    Scope,
)
from tests.edit_search.oracle.reference import Line, Reference

FINISHED = ("completed", "dead")
_RECURRING = ("timeout", "pause", "sleep", "permit", "patched")
# An effect's outcome if no answer was recorded, and the end of a call that a person has decided.
_UNKNOWN, _REJECTED = "UnfinishedSideEffectError", "ApprovalRejectedError"


class Fault(NamedTuple):
    kind: str
    text: str


async def faults(ledger: Ledger) -> list[Fault]:
    """Judge the first task, and every child or enclosing step that has run to its end."""
    entries: dict[Scope, list[Execution | Event]] = defaultdict(list)
    for entry in ledger.entries:
        if not isinstance(entry, str):
            entries[getattr(entry, "execution", entry).scope].append(entry)
    histories = {scope: _History(found) for scope, found in entries.items()}
    root = next(iter(histories.values()))
    if ledger.states[root.scope.task] not in FINISHED or root.final.ending is None:
        return []
    found = []
    for scope, history in histories.items():
        is_used = scope.step is None or histories[Scope(scope.task)].has_seen(scope.step)
        if history.final.ending and is_used and ledger.states[scope.task] in FINISHED:
            found += await history.faults()
    ending = root.reference.ending
    if ledger.states[root.scope.task] == "completed" and ending and ending.value != ledger.result:
        found.append(Fault("other_result", f"the cluster has {ledger.result!r}, not {ending}"))
    return [*found, *_unexplained_work(ledger, histories), *_wrong_replies(ledger, histories)]


class _History:
    """All executions of one scope, and their events."""

    def __init__(self, entries: list[Execution | Event]) -> None:
        self._entries = entries
        self._executions = self._of_type(Execution)
        self.final: Execution = self._executions[-1]
        self.scope = self.final.scope
        self.reference: Reference | None = None

    def _of_type(self, kind: type) -> list:
        return [entry for entry in self._entries if isinstance(entry, kind)]

    @property
    def has_worked(self) -> bool:
        return any(event.outcome.error is None for event in self._of_type(Answer | Action))

    @property
    def calls(self) -> list[Call]:
        """Those of the reference. A scope that has not ended may be anywhere in its replay."""
        if self.reference is not None:
            return self.reference.calls + self.reference.late_calls
        return list(dict.fromkeys(call for one in self._executions for call in one.calls))

    @property
    def as_child(self) -> Call:
        return Call("call", self.final.function, repr(self.final.arguments))

    async def faults(self) -> list[Fault]:
        observed = [one for one in self._of_type(Observation) if one.execution is self.final]
        patches = {one.call.name: one.outcome.value for one in observed if _is_patch(one)}
        self.reference = Reference(self._script(observed), patches)
        await self.reference.run(self.final)
        found = [*self._differences(), *self._lost_outcomes(), *self._stray_actions()]
        return [Fault(kind, f"{self.final.function}: {text}") for kind, text in found]

    # ---- the script

    def _script(self, observed: list[Observation]) -> list[Line]:
        """Return the last outcome of each call that ended in the final execution.

        An answer or a reply completes when any execution first sees it. Timeouts, cancellations and
        other outcomes that may recur keep their place among those in the final execution. A call
        that has waited for a permit cannot complete before the repeated call that held it."""
        ranked, earliest, latest = [], 0, 0
        for observation in observed:
            if observation.call.method == "permit":
                earliest = latest
            if observation.call.method in ("permit", "patched"):
                continue
            line, rank = Line(observation.call, observation.outcome), latest
            if _is_from_service(observation):
                if (answer := self._last_answer(observation.call)) is None:
                    continue
                line = Line(observation.call, answer.outcome, is_answer=True)
                rank = self._first_seen(observation, after=answer)
            elif _is_reply(observation) and not self._reads_child_again(observation):
                rank = self._first_seen(observation, after=self._executions[0])
            ranked.append((max(rank, earliest), line))
            latest = max(latest, rank)
        return [line for _, line in sorted(ranked, key=lambda pair: pair[0])]

    def _reads_child_again(self, observation: Observation) -> bool:
        """A child's result stays available, so a retry may read it after a repeated call."""
        is_retry = any(one.ending and one.ending.error for one in self._executions[:-1])
        return is_retry and observation.call.method == "result"

    def _last_answer(self, call: Call) -> Answer | None:
        """Equal effects are one effect, so a later one gets the answer to an earlier one."""
        answers = [one for one in self._of_type(Answer) if one.call == call]
        if not answers and call.method == "once" and call.occurrence:
            return self._last_answer(call._replace(occurrence=call.occurrence - 1))
        return answers[-1] if answers else None

    def _first_seen(self, observation: Observation, after: Execution | Event) -> int:
        start = self._entries.index(after)
        for at, one in enumerate(self._entries[start:], start):
            if isinstance(one, Observation) and _is_same(one, observation):
                return at
        return self._entries.index(observation)

    # ---- the comparison

    def _differences(self) -> Iterator[tuple[str, str]]:
        made, expected = Counter(self.final.calls), Counter(self.reference.calls)
        if made != expected:
            extra, missing = (
                ", ".join(map(str, one)) for one in (made - expected, expected - made)
            )
            yield "other_calls", f"the run made [{extra}], and the reference [{missing}]"
        elif str(self.final.ending) != str(self.reference.ending):
            endings = f"{self.final.ending}, and the reference {self.reference.ending}"
            yield "other_result", f"the run ended with {endings}"

    def _lost_outcomes(self) -> Iterator[tuple[str, str]]:
        """Every success must be part of the reference, unless a crash has interrupted its step."""
        delivered = {line.call: line.outcome for line in self.reference.delivered}
        for one in filter(_is_reply, self._of_type(Observation)):
            if str(delivered.get(one.call)) != str(one.outcome):
                yield "lost_outcome", f"the reference does not see {one.call} end: {one.outcome}"
        for answer in self._of_type(Answer):
            if answer.outcome.error is not None or delivered.get(answer.call) is answer.outcome:
                continue
            if answer.call.name == ENCLOSING and not self._was_seen(answer):
                continue  # only its inner calls have reached the world
            is_last = self._last_answer(answer.call) is answer
            is_cancelled = is_last and answer.call in self.calls
            if self._was_seen(answer) or not (is_cancelled or self._has_crashed(answer.execution)):
                yield "lost_outcome", f"the reference lacks {answer.call}: {answer.outcome}"

    def has_seen(self, call: Call) -> bool:
        """Return whether the program has seen the last answer to a call, be it a value or not."""
        answer = self._last_answer(call)
        later = self._entries[self._entries.index(answer) :] if answer else []
        return any(
            isinstance(one, Observation) and one.call == call and _is_from_service(one)
            for one in later
        )

    def _was_seen(self, answer: Answer) -> bool:
        for one in self._entries[self._entries.index(answer) + 1 :]:
            if isinstance(one, Event) and one.call == answer.call:
                if isinstance(one, Answer):
                    break
                if isinstance(one, Observation) and one.outcome.error is None:
                    return True
        return False

    def _has_crashed(self, execution: Execution) -> bool:
        later = self._executions[self._executions.index(execution) + 1 :]
        return bool(later) and later[0].crashes > execution.crashes

    def _stray_actions(self) -> Iterator[tuple[str, str]]:
        """The reference must get an action's receipt, or make its call and never repeat it."""
        actions = self._of_type(Action)
        for at, action in enumerate(actions):
            receivers = {
                line.call._replace(occurrence=0) if line.call.method == "once" else line.call
                for line in self.reference.delivered
                if line.is_answer and line.outcome.value == action.outcome.value
            }
            if len(receivers) > 1 or any(one.data != action.call.data for one in receivers):
                yield "shared_receipt", f"another call got the receipt of {action.call}"
            elif not receivers and action.call not in self.calls:
                yield "stray_action", f"the reference lacks the action {action.call}"
            elif not receivers and action.request in [one.request for one in actions[at + 1 :]]:
                yield "repeated_action", f"{action.call} happened, and then happened again"


def _unexplained_work(ledger: Ledger, histories: dict[Scope, _History]) -> Iterator[Fault]:
    """Every child, enclosing step, decision and message must come from a call of the reference."""
    seen = Counter(ledger.received)
    for scope, history in list(histories.items())[1:]:
        if scope.step is None:
            is_decided = any(_subject(call) in ledger.received for call in history.final.calls)
            is_completed = ledger.states[scope.task] == "completed"
            seen[history.as_child] += history.has_worked or is_decided or is_completed
        elif history.has_worked and scope.step not in histories[Scope(scope.task)].calls:
            yield Fault("lost_outcome", f"the reference lacks the inner calls of {scope.step}")
    calls = [call for history in histories.values() for call in history.calls]
    for call in seen - Counter(_subject(call) for call in calls if call.method != "result"):
        yield Fault("stray_action", f"the reference lacks {call}")


def _wrong_replies(ledger: Ledger, histories: dict[Scope, _History]) -> Iterator[Fault]:
    """A wait must get a signal that was sent, and a parent what its child has returned."""
    offered = ledger.signals + Counter(
        (history.as_child, str(history.final.ending)) for history in histories.values()
    )
    taken = Counter(
        (_subject(line.call), str(line.outcome))
        for history in histories.values()
        for line in (history.reference.delivered if history.reference else ())
        if line.call.method in ("wait", "call", "result") and line.outcome.error is None
    )
    for (call, value), count in taken.items():
        if offered[call, value] < (count if call.method == "wait" else 1):
            yield Fault("wrong_reply", f"{call} got {value}, which was not sent to it")


def _subject(call: Call) -> Call:
    """Return a call as the outside world sees it."""
    method = "call" if call.method in ("start", "result") else call.method
    return Call(method, call.name, call.data)


def _error_name(event: Event) -> str:
    return type(event.outcome.error).__name__


def _is_patch(event: Event) -> bool:
    return event.call.method == "patched"


def _is_from_service(event: Observation) -> bool:
    is_answer = event.outcome.error is None or isinstance(event.outcome.error, Exception)
    return event.call.method in SERVED and is_answer and _error_name(event) != _UNKNOWN


def _is_reply(event: Observation) -> bool:
    """Return whether the cluster, a child or a person has completed a call for good."""
    has_succeeded = event.outcome.error is None or _error_name(event) == _REJECTED
    return has_succeeded and event.call.method not in (*SERVED, *_RECURRING)


def _is_same(one: Event, other: Event) -> bool:
    return one.call == other.call and str(one.outcome) == str(other.outcome)
