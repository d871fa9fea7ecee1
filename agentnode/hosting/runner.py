"""The runner of a worker inside an application.

It never isolates a task after lost leases: a handler may depend on what the application has set up
in this process. Only handlers with `process=True` run elsewhere, one for each usable CPU."""

from __future__ import annotations

import asyncio
import os
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace
from typing import Final

from agentnode.base.held import HeldTask, SourceCheck
from agentnode.base.outcome import Failed, Outcome, Stopped, Unhandled
from agentnode.handler.context import ContextServices
from agentnode.handler.registry import Registry
from agentnode.hosting.leaving import EffectTracker
from agentnode.runners.in_process import RegistryRunner
from agentnode.runners.process_pool import IsolatingRunner
from coord.common.machine import usable_cpus

_BUSY: Final = Unhandled("all of the worker's handler processes are busy", delay_ms=1_000)
_NOT_IMPORTABLE: Final = Failed(
    "a task with process=True needs an agent that another process can import: define both at the "
    "top level of a Python file, or remove the option",
    retryable=False,
)


class HostedRunner(IsolatingRunner):
    """See the module."""

    def __init__(self, registry: Registry, *, source_check: SourceCheck | None = None) -> None:
        super().__init__(registry, _reference_to(registry), os.getcwd())
        self._source_check = source_check
        self._max_computing = max(2, usable_cpus())
        self._computing: set[HeldTask] = set()
        self._changed = asyncio.Event()
        self.attempts: dict[HeldTask, EffectTracker] = {}

    async def run(self, held: HeldTask, services: ContextServices) -> Outcome:
        if self._source_check:
            held.source_check = self._source_check
        journal = self.attempts[held] = EffectTracker(services.journal)
        try:
            return await self._run(held, replace(services, journal=journal))
        finally:
            del self.attempts[held]

    async def _run(self, held: HeldTask, services: ContextServices) -> Outcome:
        handler = self.handler_of(held)
        if handler is None or not handler.process:
            return await RegistryRunner.run(self, held, services)
        if not self._reference or not hasattr(
            sys.modules.get(handler.function.__module__), "__file__"
        ):
            return _NOT_IMPORTABLE
        held.on_cancel(self._changed.set)
        while len(self._computing) >= self._max_computing:
            if held.cancelled.is_set():
                return Stopped()
            claim = held.claim
            if handler.timeout_ms or claim.attempt_timeout_ms or claim.progress_timeout_ms:
                return _BUSY  # waiting here would use up its time
            self._changed.clear()
            await self._changed.wait()
        return await self._compute(held, services)

    async def _compute(self, held: HeldTask, services: ContextServices) -> Outcome:
        @contextmanager
        def lend_slot(held: HeldTask, *, process: bool = False) -> Iterator[None]:
            self._free(held)  # a waiting parent must not block its children
            with services.lend_slot(held, process=process):
                yield
            self._computing.add(held)

        self._computing.add(held)
        try:
            return await super().run(held, replace(services, lend_slot=lend_slot))
        finally:
            self._free(held)

    def _free(self, held: HeldTask) -> None:
        self._computing.discard(held)
        self._changed.set()

    async def aclose(self) -> None:
        """Stop the idle processes, because the application may keep running."""
        await asyncio.gather(*[one.close() for one in self._idle])


def _reference_to(registry: Registry) -> str:
    """Return the reference with which another process loads the handlers that have `process=True`,
    or "" if no module has their agent."""
    homes = list(dict.fromkeys(one.function.__module__ for one in registry if one.process))
    if not homes:
        return ""
    # Only the application's own entry point is sure to import several modules.
    for name in [*homes, "__main__"] if len(homes) == 1 else ["__main__", *reversed(homes)]:
        members = getattr(sys.modules.get(name), "__dict__", {})
        spec, path = members.get("__spec__"), str(members.get("__file__"))
        source = spec.name if spec is not None and spec.parent else path
        for attribute, value in list(members.items()):
            if path.endswith(".py") and _is_agent_of(registry, value):
                return f"{source}:{attribute}"
    return ""


def _is_agent_of(registry: Registry, value: object) -> bool:
    """`Agent` imports this package, so it is recognized by its attributes."""
    return hasattr(type(value), "serve") and getattr(value, "registry", None) is registry
