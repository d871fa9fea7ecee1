"""The dashboard: server-rendered pages that show a cluster and explain what its runs wait for."""

from coord.web.dashboard.app import routes

__all__ = ["routes"]
