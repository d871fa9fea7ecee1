"""The declaration of a worker's `@agent.mailbox` functions, so that messages can start them."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from typing import Final

from agentnode.base.logs import get_logger
from agentnode.base.ports import CoordError, is_worth_repeating
from agentnode.base.prerequisites import limits_defined
from agentnode.base.version import running_version
from agentnode.handler.registry import MailboxHandler
from coord.client import Client
from coord.client.deployments import declaring

_RETRY_S: Final = 1.0
_REFUSED_S: Final = 30.0


async def declare_agents(client: Client, agents: Sequence[MailboxHandler]) -> None:
    """Return when the cluster has all declarations. A refusal is logged and tried again, because an
    operator can lift it, and the worker can meanwhile run its other tasks."""
    left, warned = list(agents), set[str]()
    while True:
        wait_s = _REFUSED_S
        for one in tuple(left):
            try:
                async with limits_defined(client, one.prerequisites):
                    with declaring(running_version.get()):
                        await client.mailboxes.set_agent(one.name, one.spec)
                left.remove(one)
            except CoordError as error:
                if is_worth_repeating(error):
                    wait_s = _RETRY_S
                elif one.name not in warned:
                    warned.add(one.name)
                    get_logger("agentnode.worker").warning(
                        "could not declare an agent, so messages may not start it",
                        mailbox=one.name,
                        error=str(error),
                    )
        if not left:
            return
        await asyncio.sleep(wait_s)
