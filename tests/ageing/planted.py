"""Leaks that the tests must find. A test plants one in a running node with `plant`."""

from __future__ import annotations

import os
import tempfile
import threading
from contextlib import ExitStack
from typing import Any
from unittest import mock

_planted = ExitStack()


def plant(leak: str, *arguments: str) -> None:
    """Replace the planted leak with another, or with "" remove it."""
    _planted.close()
    if leak:
        _planted.enter_context(_LEAKS[leak](*arguments))


def _after_serving(act: Any) -> Any:
    from coord.node.rpc.dispatcher import Dispatcher  # not in a worker, which would start slowly

    serve = Dispatcher.serve

    async def serving(self: Dispatcher, method: Any, call: Any, context: Any = None) -> Any:
        outcome = await serve(self, method, call, context)
        act(method.path, context, outcome)
        return outcome

    return mock.patch.object(Dispatcher, "serve", serving)


def _callback_on_the_context() -> Any:
    def add_callback(_: str, context: Any, outcome: object) -> None:
        if context is not None and isinstance(outcome, bytes) and len(outcome) >= 4_096:
            context.add_done_callback(lambda _: None)

    return _after_serving(add_callback)


def _relayed_stream_keeps_its_task() -> Any:
    from coord.node.rpc.streams.output import _RelayedStream

    close = _RelayedStream.close

    async def closing(self: Any) -> None:
        self.kept = self._back
        await close(self)

    return mock.patch.object(_RelayedStream, "close", closing)


def _resources_for_each_lock(folder: str) -> Any:
    def take(path: str, *_: object) -> None:
        if path.endswith("Locks/Release"):
            tempfile.mkstemp(dir=folder)
            os.open(folder, os.O_RDONLY)
            threading.Thread(target=threading.Event().wait, daemon=True).start()

    return _after_serving(take)


_LEAKS = {
    "callback on the context": _callback_on_the_context,
    "relayed stream keeps its task": _relayed_stream_keeps_its_task,
    "resources for each lock": _resources_for_each_lock,
}
