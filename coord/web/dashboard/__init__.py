"""The dashboard's pages."""

from __future__ import annotations

from collections.abc import Sequence

from starlette.routing import BaseRoute

from coord.web.context import Web


def routes(web: Web) -> Sequence[BaseRoute]:
    """Return the routes of the dashboard."""
    return ()
