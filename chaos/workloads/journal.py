"""Tasks for real agents whose handler makes steps and effects.

What has really happened stands in a file outside of the cluster, and is read at the end.
"""

from __future__ import annotations

import asyncio
import json
import os
import tempfile
from pathlib import Path
from typing import Any, ClassVar

from chaos.testbed.agents import JOURNAL_QUEUE
from chaos.workloads.agents import AgentsWorkload
from chaos.workloads.base import Surroundings, WorkloadOptions


class JournalWorkload(AgentsWorkload):
    """Tasks with journals. The handler is `chaos.handlers.journal`."""

    name: ClassVar[str] = "journal"
    checker: ClassVar[str] = "journal"
    queue: ClassVar[str] = JOURNAL_QUEUE
    rate_share: ClassVar[float] = 0.03  # a task makes about 60 calls, and has 9 children

    def __init__(self, options: WorkloadOptions, seed: int) -> None:
        super().__init__(options, seed)
        self._outside = Path(os.devnull)

    async def prepare(self, around: Surroundings) -> None:
        file, path = tempfile.mkstemp(prefix="chaos-journal-")
        os.close(file)
        self._outside = Path(path)

    def new_payload(self) -> str:
        return f"{self._outside}#{super().new_payload()}"

    async def finish(self, around: Surroundings) -> None:
        await super().finish(around)
        await self.process(around).call("look-outside", None, None, self._look, read_only=True)

    async def _look(self) -> list[Any]:
        """Return what has happened outside, and remove the file."""
        lines = (await asyncio.to_thread(self._outside.read_text)).splitlines()
        self._outside.unlink()
        return [json.loads(line) for line in lines]
