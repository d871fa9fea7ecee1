"""A starting worker stores the schedules of its agent. A failure never stops the worker, because
its tasks do not depend on them."""

from __future__ import annotations

import asyncio
from collections.abc import Mapping
from typing import Final

from agentnode.base.logs import get_logger
from agentnode.base.outcome import HeldBackError
from agentnode.base.ports import CoordError, InvalidArgumentError, is_worth_repeating
from agentnode.handler.registry import PutSchedule
from coord.client import Client, PermissionDeniedError

_RETRY_S: Final = 0.5
_REFUSED_S: Final = 60.0  # an operator may free space or create a limit

log = get_logger("agentnode.schedules")


async def store_schedules(client: Client, schedules: Mapping[str, PutSchedule]) -> None:
    """Return when each schedule is stored, or refused for good."""
    await asyncio.gather(*[_store(client, name, put) for name, put in schedules.items()])


async def _store(client: Client, name: str, put: PutSchedule) -> None:
    while True:
        try:
            outcome = await put(client)
        except (InvalidArgumentError, PermissionDeniedError) as error:
            log.error("schedule was not stored", schedule=name, error=str(error))  # noqa: TRY400
            return
        except CoordError as error:
            if not is_worth_repeating(error):
                log.error("schedule was not stored yet", schedule=name, error=str(error))  # noqa: TRY400
            await asyncio.sleep(_RETRY_S if is_worth_repeating(error) else _REFUSED_S)
        except HeldBackError:  # the reason is logged, and an operator may remove it
            await asyncio.sleep(_REFUSED_S)
        except Exception:  # the function of its workflow has failed
            log.exception("schedule was not stored", schedule=name)
            return
        else:
            if outcome != "unchanged":
                log.info("schedule stored", schedule=name, outcome=outcome)
            return
