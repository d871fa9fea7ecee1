"""The outside world of a program under test, which the program reaches as the global `world`.

It has two parts. Programs call the services: a model, a database, a bank, a mail server and a
publisher. The probes are called by the code that `source.instrument` adds."""

from __future__ import annotations

import asyncio
import dataclasses
import inspect
import itertools
import weakref
from collections import Counter
from collections.abc import Awaitable
from contextvars import ContextVar
from typing import Any

import pydantic

from agentnode import ApprovalRejectedError, SideEffectNotDoneError, current_context
from coord.integrations.usage import charge_usage
from coord.testing import LocalCluster
from tests.edit_search.ledger import Call, Event, Ledger, without_serials

_MAX_ITERATIONS = 200
_PLAIN = (str, bytes, int, float, list, tuple, dict, type(None), pydantic.BaseModel)
_VISIBLE_ON_RETURN = ("once", "approve", "wait", "receive", "send", "publish", "call", "start")


class InjectedError(Exception):
    """Fails an attempt. No program catches it."""


class EndlessLoopError(Exception):
    """An edit has made a loop endless."""


@dataclasses.dataclass
class Execution:
    number: int
    task: str
    release: int
    reached: Counter[int] = dataclasses.field(default_factory=Counter)
    iterations: int = 0


_execution: ContextVar[Execution] = ContextVar("execution")
_call: ContextVar[Call | None] = ContextVar("call", default=None)


class World:
    """`fail_at` is the number of the one entry of `failure_points` that raises an error."""

    def __init__(self, cluster: LocalCluster, fail_at: int | None = None) -> None:
        self.ledger = Ledger()
        self.release = 0
        self.failure_points: list[str] = []
        self.has_failed = False
        self.activity = asyncio.Event()  # set whenever a handler does something
        self.latest: dict[str, Execution] = {}  # by task
        self._cluster, self._fail_at = cluster, fail_at
        self._loop = asyncio.get_running_loop()
        self._numbers = itertools.count()
        self._receipts: dict[str, str] = {}  # by idempotency key

    def record(self, kind: str, subject: str, text: str = "", **details: Any) -> Event:
        return self.ledger.add(Event(kind, subject, text, release=self.release, **details))

    # ---- services

    def today(self) -> str:
        return self._cluster.now.date().isoformat()

    def model(self, *prompt: object) -> str:
        """A paid call, which never gives the same answer twice."""
        answer = self._answer("model", prompt)
        usage = {"input_tokens": 10, "output_tokens": 5}
        charge_usage(current_context(), None, usage, model="gpt-5-mini")
        return answer

    def read(self, *query: object) -> str:
        """A free call, which never gives the same answer twice."""
        return self._answer("read", query)

    def pay(self, order: object, amount: object = "", idempotency_key: str = "") -> str:
        return self._act("pay", order, amount, idempotency_key)

    def mail(self, address: object, text: object = "") -> str:
        return self._act("mail", address, text)

    def publish(self, text: object) -> str:
        return self._act("publish", "", text)

    def has_mailed(self, address: str) -> bool:
        return any(event.subject == address for event in self.ledger.of_kind("mail"))

    def _answer(self, kind: str, request: tuple[object, ...]) -> str:
        subject = without_serials(" ".join(map(str, request)))
        self._may_fail(f"in {kind}({subject})", InjectedError)
        return f"<{subject}#{self.record(kind, subject, call=_call.get()).serial}>"

    def _act(self, kind: str, subject: object, text: object, idempotency_key: str = "") -> str:
        if idempotency_key in self._receipts:
            return self._receipts[idempotency_key]
        subject = without_serials(str(subject))
        self._may_fail(f"in {kind}({subject})", SideEffectNotDoneError)
        call = _call.get()
        event = self.record(kind, subject, str(text), call=call, idempotency_key=idempotency_key)
        if call is not None and call.method == "once":
            call.is_visible = True
        receipt = f"<receipt {subject}#{event.serial}>"
        if idempotency_key:
            self._receipts[idempotency_key] = receipt
        return receipt

    def _may_fail(self, where: str, error: type[Exception]) -> None:
        self.failure_points.append(where)
        if self._fail_at == len(self.failure_points) - 1:
            self.has_failed = True
            raise error("injected failure")

    # ---- probes

    def enter(self, handler: int, variables: dict[str, Any]) -> None:
        """Note the start of an execution. `handler` identifies the function, and survives edits."""
        task = current_context().task_id
        if self.latest and task not in self.latest:
            subject = without_serials(f"{handler}({', '.join(_plain(variables.values()))})")
            self.record("child", subject)
        self.latest[task] = Execution(next(self._numbers), task, self.release)
        _execution.set(self.latest[task])
        _call.set(None)
        self._notify()

    def iterate(self) -> None:
        execution = _execution.get()
        execution.iterations += 1
        if execution.iterations > _MAX_ITERATIONS:
            raise EndlessLoopError

    def begin(
        self, site: int, method: str, names: list[str], variables: dict[str, Any], **details: Any
    ) -> Call:
        """Describe a durable call that is about to be made."""
        execution, outer = _execution.get(), _call.get()  # a call that has raised is still set
        call = Call(
            site,
            method,
            execution.task,
            execution.number,
            execution.release,
            execution.reached[site],
            tuple(sorted(_plain(variables[name] for name in names if name in variables))),
            parent=outer if outer and outer.method == "step" else None,
            began_at=len(self.ledger.events),
            **details,
        )
        execution.reached[site] += 1
        self.ledger.calls.append(call)
        self._notify()
        return call

    def follow(self, call: Call, running: Awaitable[Any]) -> Awaitable[Any]:
        """Do what `start` and `leave` do, for an approval or a call that is awaited elsewhere."""
        return _follow(weakref.proxy(self), call, running)  # see `source.load`

    def start(self, call: Call) -> Call:
        """Attribute what the world sees to this call, until `leave`."""
        _call.set(call)
        return call

    def leave(self, call: Call, value: Any) -> Any:
        _call.set(call.parent)
        self.end(call, repr(value) if _is_plain(value) else type(value).__name__)
        if call.parent is None:
            self._may_fail(f"after {_describe(call)}", InjectedError)
        return value

    def end(self, call: Call, outcome: str) -> None:
        call.outcome = outcome
        call.is_visible |= call.method in _VISIBLE_ON_RETURN
        call.ended_at = self.record("got", _describe(call), f"-> {outcome}", call=call).serial
        self._notify()

    def _notify(self) -> None:
        if not self._loop.is_closed():  # the thread of a crashed handler can outlive the trial
            self._loop.call_soon_threadsafe(self.activity.set)


async def _follow(world: World, call: Call, running: Awaitable[Any]) -> Any:
    try:
        return world.leave(world.start(call), await running)
    except ApprovalRejectedError as rejection:
        world.end(call, f"rejection {rejection.reason}")
        raise


def _describe(call: Call) -> str:
    key = [] if call.key is None else [f"key={call.key!r}"]
    return f"{call.method}@{call.site}({', '.join([*call.inputs, *key])})"


def _is_plain(value: object) -> bool:
    return isinstance(value, _PLAIN) or (
        dataclasses.is_dataclass(value) and not inspect.isclass(value)
    )


def _plain(values: Any) -> list[str]:
    return [repr(value) for value in values if _is_plain(value)]
