"""The worker's client as handlers get it: `ctx.client`.

It shares the worker's connections, session and credentials. Closing it does nothing, so a handler
cannot disconnect its worker."""

from __future__ import annotations

import asyncio
from functools import cached_property, partial
from operator import attrgetter
from typing import Final

from agentnode.handler.fetches import topics_of
from agentnode.handler.unkeyed import check_unkeyed
from agentnode.replay.execution.run import Run
from coord.client import Client
from coord.client.sync import Client as BlockingClient
from coord.client.sync.by_hand.client import BlockingClient as BlockingBase
from coord.client.sync.loop import BlockingLoop

_create_services: Final = attrgetter(
    *(name for name, one in vars(Client).items() if isinstance(one, cached_property))
)


class SharedClient(Client):
    """A view of a client that its owner closes."""

    def __init__(self, owned: Client, run: Run) -> None:
        _create_services(owned)  # or the view would create its own, which no owner closes
        vars(self).update(vars(owned))
        self._note_grant = run.note_grant
        check = partial(check_unkeyed, run)
        self.topics = topics_of(run, owned.topics._reporting_to(check))
        self.mailboxes = owned.mailboxes._reporting_to(check)
        self.tasks = owned.tasks._reporting_to(check)
        self.workflows = owned.workflows._reporting_to(check)
        self.schedules = owned.schedules._reporting_to(check)

    async def close(self) -> None:
        """Do nothing: the worker closes its client."""


class SharedBlockingClient(BlockingClient):
    """The same for plain functions. Calls run on the worker's event loop, in the given thread."""

    def __init__(self, owned: SharedClient, loop: asyncio.AbstractEventLoop, thread: int) -> None:
        BlockingBase.__init__(self, owned, BlockingLoop((loop, thread), owned._note_grant))

    def close(self) -> None:
        """Do nothing: the worker closes its client."""
