"""How a module declares its pages and actions. `app` serves them, and handles login, CSRF,
read-only mode and errors for all of them."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass, field
from typing import TypeVar

from starlette.responses import Response

from coord.web.dashboard.visit import Done, Visit

Loader = Callable[[Visit], Awaitable[Mapping[str, object] | Response]]
Handler = Callable[[Visit], Awaitable[str | Done]]

_L = TypeVar("_L", bound=Loader)
_H = TypeVar("_H", bound=Handler)


@dataclass(frozen=True, slots=True)
class Page:
    """A page at `/NAME` with the template `NAME.html`. `nav` is its entry in the sidebar."""

    name: str
    title: str
    nav: str
    refresh_ms: int
    load: Loader


@dataclass(frozen=True, slots=True)
class Section:
    """The pages and actions of one module."""

    pages: dict[str, Page] = field(default_factory=dict)
    actions: dict[str, Handler] = field(default_factory=dict)

    def page(
        self, name: str, *, title: str = "", nav: str = "", refresh_ms: int = 3_000
    ) -> Callable[[_L], _L]:
        """Declare a page. The function must not change anything. It returns a response or the
        template's context, which may override `title` and `refresh_ms` (0 turns refreshing off).
        With `invalid`, the page shows a mistake in its form, and has the status 400."""

        def declare(load: _L) -> _L:
            self.pages[name] = Page(name, title, nav or name, refresh_ms, load)
            return load

        return declare

    def action(self, name: str) -> Callable[[_H], _H]:
        """Declare an action at `POST /NAME`. The function returns a message for the user."""

        def declare(handle: _H) -> _H:
            self.actions[name] = handle
            return handle

        return declare
