"""The log of a worker inside an application, which owns its output and its logging setup.

Until it is configured, structlog prints every event to standard output. This module sends our own
events to `logging` instead, which by default prints only warnings, to standard error."""

from __future__ import annotations

import logging
import sys
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from typing import TYPE_CHECKING

from agentnode.base.logs import Unbreakable, escape_by_default, postponing
from agentnode.interpreter.stack import calling_module
from coord.common.escapes import escape_text

if TYPE_CHECKING:
    from structlog.typing import EventDict


@contextmanager
def logging_quietly() -> Iterator[None]:
    """Redirect our events during the block, unless the application has configured structlog."""
    with ExitStack() as stack, postponing(lambda: stack.enter_context(_redirecting())):
        yield


@contextmanager
def _redirecting() -> Iterator[None]:
    import structlog

    escape_by_default()
    processors = [] if structlog.is_configured() else structlog.get_config()["processors"]
    processors.insert(0, _redirect)
    try:
        yield
    finally:
        with suppress(ValueError):
            processors.remove(_redirect)


def notify(text: str) -> None:
    """Print a line for the person who waits for `Agent.run`."""
    if sys.stderr is not None:
        Unbreakable(sys.stderr).write(f"agentnode: {escape_text(text)}\n")


def _redirect(logger: object, method: str, event: EventDict) -> EventDict:
    import structlog

    from coord.common.escapes.logs import ConsoleLines

    # The default logger discards its name, so only the stack shows whose event this is.
    package = calling_module("structlog.").partition(".")[0]
    if structlog.is_configured() or package not in ("agentnode", "coord"):
        return event
    level = logging.getLevelNamesMapping().get(method.upper(), logging.ERROR)
    log = logging.getLogger("agentnode")
    if log.isEnabledFor(level):
        event = structlog.processors.format_exc_info(logger, method, event)
        log.log(level, "%s", ConsoleLines(colors=False)(logger, method, event))
    raise structlog.DropEvent
