"""The client of a command. Commands on keys start faster without the code of its other parts."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from coord.client import client
from coord.client.kv import Kv


class Client(client.Client):
    """Has `kv` from the start, and adds all other parts when the first of them is used."""

    _has_all_parts = False

    def _add_parts(self) -> None:
        self.kv = Kv(self._core)

    if not TYPE_CHECKING:  # or the type checker would accept any attribute

        def __getattr__(self, name: str) -> Any:
            if not self._has_all_parts and not name.startswith("_"):
                self._has_all_parts, kv = True, self.kv
                super()._add_parts()
                self.kv = kv
            return object.__getattribute__(self, name)

    async def _stop_consumers(self) -> None:
        if self._has_all_parts:
            await super()._stop_consumers()

    async def _close_parts(self) -> None:
        await (super()._close_parts() if self._has_all_parts else self.kv._close())
