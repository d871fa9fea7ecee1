"""An MCP server whose tools submit, wait for, explain, signal and search tasks and workflows."""

from coord.integrations.frameworks import requires

with requires("mcp", {"mcp": "2.4.1"}):
    from coord.integrations.mcp.http import http_app
    from coord.integrations.mcp.tools import create_server

__all__ = ["create_server", "http_app"]
