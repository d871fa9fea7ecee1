"""LangGraph on a cluster: a checkpointer, a store, and graphs that run as tasks."""

from coord.integrations.frameworks import requires

with requires("langgraph", {"langgraph": "1.3.7", "langgraph-checkpoint": "4.4.2"}):
    from coord.integrations.langgraph.checkpoints import ThreadConflictError
    from coord.integrations.langgraph.deep_agents import durable_backend
    from coord.integrations.langgraph.run import run_graph
    from coord.integrations.langgraph.saver import CoordSaver
    from coord.integrations.langgraph.serializer import SafeSerializer
    from coord.integrations.langgraph.store import CoordStore

__all__ = [
    "CoordSaver",
    "CoordStore",
    "SafeSerializer",
    "ThreadConflictError",
    "durable_backend",
    "run_graph",
]
