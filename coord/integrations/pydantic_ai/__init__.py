"""Durable runs of Pydantic AI agents: `Agent(..., capabilities=[CoordDurability()])`."""

from coord.integrations.frameworks import requires

with requires("pydantic-ai", {"pydantic-ai-slim": "2.85.0"}):
    from coord.integrations.pydantic_ai.durability import CoordDurability
    from coord.integrations.pydantic_ai.waits import fail_external_event, resolve_external_event
    from coord.integrations.pydantic_ai.workspace import CoordWorkspace

__all__ = ["CoordDurability", "CoordWorkspace", "fail_external_event", "resolve_external_event"]
