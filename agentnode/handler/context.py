"""The context passed to a handler while it runs.

The two versions have the same methods. `TaskContext` is for synchronous functions, which run in a
thread; its calls block that thread, never the event loop. `AsyncTaskContext` is for coroutines,
which await the calls that need the cluster.
"""

from agentnode.base.services import ContextServices
from agentnode.handler.async_context import AsyncTaskContext
from agentnode.handler.base_context import MAX_CHECKPOINT_BYTES, BaseContext
from agentnode.handler.sync_context import TaskContext

__all__ = [
    "MAX_CHECKPOINT_BYTES",
    "AsyncTaskContext",
    "BaseContext",
    "ContextServices",
    "TaskContext",
]
