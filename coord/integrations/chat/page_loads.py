"""Tells a page that has just loaded a finished answer from one that lacks the answer's end.

Both ask to resume with the same request. Replaying the answer is always safe, but makes the AI SDK
call `onFinish` and `onData` again. So this is only a hint, which each process keeps for itself."""

from __future__ import annotations

import asyncio
from collections import OrderedDict
from typing import Final

from coord.integrations.chat.parts import Exchange

_LOADING_S: Final = 30.0  # from reading the messages to resuming
_MAX_PAGES: Final = 10_000

_Viewer = tuple[str, str]  # a conversation and a user
_Version = tuple[str, str, int]


class PageLoads:
    def __init__(self) -> None:
        self._loads = OrderedDict[_Viewer, tuple[float, _Version | None]]()

    def add(self, viewer: _Viewer, turn: Exchange) -> None:
        """Note that a page has read the messages up to this turn."""
        now = asyncio.get_running_loop().time()
        until, version = self._loads.pop(viewer, (now, None))
        if turn.status == "running":
            until, version = now + _LOADING_S, None
        elif version is not None or until <= now:  # else another page may still lack the end
            until, version = now + _LOADING_S, _version(turn)
        self._loads[viewer] = until, version
        if len(self._loads) > _MAX_PAGES:
            self._loads.popitem(last=False)

    def has(self, viewer: _Viewer, turn: Exchange) -> bool:
        """Return whether the page that is loading has all of this turn."""
        until, version = self._loads.get(viewer, (0, None))
        return version == _version(turn) and asyncio.get_running_loop().time() < until


def _version(turn: Exchange) -> _Version:
    return turn.task_id, turn.status, turn.retries
