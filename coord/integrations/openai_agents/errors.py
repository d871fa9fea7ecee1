"""Errors that are meant for the worker, which the SDK would wrap or report to the model."""

from __future__ import annotations

import copy
import inspect
from typing import Any, Final

from agents import AgentsException
from agents.tool import (
    maybe_invoke_function_tool_failure_error_function,
    set_function_tool_failure_error_function,
)

from agentnode import (
    InsideStepError,
    PermanentError,
    RetryLater,
    ServiceFault,
    TaskCancelledError,
    UnfinishedSideEffectError,
)
from coord.integrations.usage import overloaded

FOR_THE_WORKER: Final = (
    InsideStepError,
    PermanentError,
    RetryLater,
    ServiceFault,
    TaskCancelledError,
    UnfinishedSideEffectError,
)


def unwrapped(error: BaseException) -> BaseException:
    """Return what a tool raised. The SDK wraps it once for each run that it leaves."""
    while isinstance(error, AgentsException) and error.__cause__ is not None:
        error = error.__cause__
    return error


def passing_errors_on(tool: Any) -> Any:
    """Return a tool that raises rate limits and errors for the worker. The SDK would turn them into
    a message to the model, which the journal would then keep as the tool's output."""
    if inspect.ismethod(tool.on_invoke_tool):  # it handles no errors, and a copy has other state
        return tool

    async def on_error(context: Any, error: Exception) -> Any:
        if isinstance(unwrapped(error), FOR_THE_WORKER) or overloaded(error) is not None:
            raise error
        return await maybe_invoke_function_tool_failure_error_function(
            function_tool=tool, context=context, error=error
        )

    return set_function_tool_failure_error_function(copy.copy(tool), on_error)
