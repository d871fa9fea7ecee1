"""Durable runs and sessions for the OpenAI Agents SDK: `await run_agent(agent, "Hello")`."""

from coord.integrations.frameworks import requires

with requires("openai-agents", {"openai-agents": "0.30.0"}):
    from coord.integrations.openai_agents.approvals import ApprovalRequest
    from coord.integrations.openai_agents.runner import run_agent
    from coord.integrations.openai_agents.session import CoordSession

__all__ = ["ApprovalRequest", "CoordSession", "run_agent"]
