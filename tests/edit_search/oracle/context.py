"""The `ctx` of a program under test, which names each durable call and passes it on.

A worker's run passes the calls to the SDK, and the reference execution answers them itself."""

from __future__ import annotations

import inspect
from collections import Counter
from collections.abc import Callable, Coroutine
from typing import Any

from tests.edit_search.oracle.ledger import Call, describe

Invoke = Callable[[Any], Any]  # makes a call on the SDK's context


class ProgramContext:
    def __init__(self) -> None:
        self.calls: list[Call] = []
        self.late_calls: list[Call] = []  # of branches that the handler has left behind
        self.has_ended = False
        self._counts: Counter[Call] = Counter()

    def perform(self, call: Call, invoke: Invoke, function: Callable[[], Any] | None) -> Any:
        """Return a coroutine that makes the call. Steps and effects have a `function`."""
        raise NotImplementedError

    def count(self, method: str, name: str, data: str = "") -> Call:
        first = Call(method, name, data)
        self._counts[first] += 1
        return first._replace(occurrence=self._counts[first] - 1)

    def _make(self, method: str, name: str, data: str, invoke: Invoke, function: Any = None) -> Any:
        call = self.count(method, name, data)
        (self.late_calls if self.has_ended else self.calls).append(call)
        return self.perform(call, invoke, function)

    def _run(self, method: str, function: Any, args: tuple[Any, ...], **options: Any) -> Any:
        return self._make(
            method,
            options.get("key") or function.__name__,
            describe(function, args),
            lambda ctx: getattr(ctx, method)(function, *args, **options),
            lambda: function(*args),
        )

    def step(self, function: Any, *args: Any, **options: Any) -> Any:
        return self._run("step", function, args, **options)

    def once(self, function: Any, *args: Any, **options: Any) -> Any:
        return self._run("once", function, args, **options)

    def sleep(self, duration_ms: int) -> Any:
        return self._make("sleep", "", str(duration_ms), lambda ctx: ctx.sleep(duration_ms))

    def wait(self, signal: str, **options: Any) -> Any:
        return self._make("wait", signal, "", lambda ctx: ctx.wait(signal, **options))

    def approve(self, name: str, content: str) -> Any:
        return self._make("approve", name, repr(content), lambda ctx: ctx.approve(name, content))

    def send(self, mailbox: str, value: str) -> Any:
        return self._make("send", mailbox, repr(value), lambda ctx: ctx.send(mailbox, value))

    def patched(self, name: str) -> Any:
        return self._make("patched", name, "", lambda ctx: ctx.patched(name))

    def call(self, task: Any, *args: Any) -> Any:
        return self._make("call", task.__name__, repr(args), lambda ctx: ctx.call(task, *args))

    async def start(self, task: Any, *args: Any) -> Any:
        name, data = task.__name__, repr(args)
        handle = await self._make("start", name, data, lambda ctx: ctx.start(task, *args))
        return _Child(lambda: self._make("result", name, data, lambda _: handle.result()))


class _Child:
    def __init__(self, result: Callable[[], Any]) -> None:
        self.result = result


class Blocking:
    """Gives plain code the same methods. Their coroutines must finish without waiting."""

    def __init__(self, target: object) -> None:
        self._target = target

    def __getattr__(self, name: str) -> Any:
        def method(*args: Any, **options: Any) -> Any:
            result = getattr(self._target, name)(*args, **options)
            result = finish(result) if inspect.iscoroutine(result) else result
            return Blocking(result) if isinstance(result, _Child) else result

        return method


def finish(coroutine: Coroutine[Any, Any, Any]) -> Any:
    try:
        coroutine.send(None)
    except StopIteration as end:
        return end.value
    raise AssertionError("plain code has awaited something")


async def resolve(result: Any) -> Any:
    """Return the result of an async or a plain function."""
    return await result if inspect.isawaitable(result) else result
