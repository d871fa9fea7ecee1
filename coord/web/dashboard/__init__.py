"""The dashboard: server-rendered pages that show a cluster and explain what its runs wait for."""

from coord.web.dashboard.app import no_such_page, routes

__all__ = ["no_such_page", "routes"]
