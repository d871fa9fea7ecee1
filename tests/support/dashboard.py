"""The dashboard without a browser: an in-memory cluster, and pages parsed into elements."""

from __future__ import annotations

from collections.abc import AsyncIterator, Iterator, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from datetime import UTC, datetime
from html.parser import HTMLParser
from typing import Any
from urllib.parse import urlencode

import httpx

from coord.testing import LocalCluster
from coord.web.dashboard import subjects
from tests.support.web import web_client

_VOID = {"input", "img", "meta", "link", "br", "hr"}
_JSON = {"Accept": "application/json"}


@dataclass
class Element:
    tag: str
    attrs: dict[str, str | None]
    children: list[Element | str] = field(default_factory=list)

    def walk(self) -> Iterator[Element]:
        for child in self.children:
            if isinstance(child, Element):
                yield child
                yield from child.walk()

    def all(self, selector: str) -> list[Element]:
        """The descendants that match steps such as "tbody tr" or "ol.chain .root"."""
        step, _, rest = selector.partition(" ")
        tag, *classes = step.split(".")
        found = [
            one
            for one in self.walk()
            if tag in {"", one.tag} and {*classes} <= {*(one.attrs.get("class") or "").split()}
        ]
        return [inner for one in found for inner in one.all(rest)] if rest else found

    @property
    def forms(self) -> list[Element]:
        """The forms of actions, including those in dialogs."""
        return [form for form in self.all("form") if "data-action" in form.attrs]

    def texts(self, selector: str) -> list[str]:
        return [one.text for one in self.all(selector)]

    @property
    def text(self) -> str:
        """The visible text, without that of dialogs."""
        shown = [one for one in self.children if getattr(one, "tag", "") != "template"]
        return " ".join(" ".join(getattr(one, "text", one) for one in shown).split())


class _Parser(HTMLParser):
    def __init__(self, root: Element) -> None:
        super().__init__()
        self.open = [root]

    def handle_starttag(self, tag: str, attrs: list[tuple[str, str | None]]) -> None:
        element = Element(tag, dict(attrs))
        self.open[-1].children.append(element)
        if tag not in _VOID:
            self.open.append(element)

    def handle_endtag(self, tag: str) -> None:
        assert self.open.pop().tag == tag, f"unbalanced </{tag}> in line {self.getpos()[0]}"

    def handle_data(self, data: str) -> None:
        self.open[-1].children.append(data)


class Page(Element):
    """A parsed page. Parsing fails for anything that the content security policy would block."""

    def __init__(self, response: httpx.Response) -> None:
        super().__init__("document", {})
        self.response = response
        _Parser(self).feed(response.text)
        for one in self.walk():
            assert not any(name == "style" or name.startswith("on") for name in one.attrs), one
            assert one.tag not in {"script", "style"} or not one.children, one

    def link(self, text: str) -> str:
        """The URL that a link opens, or a button that submits the filter to another page."""
        for form in self.all("form.filters"):
            for button in form.all("button"):
                if button.text == text:
                    return f"{button.attrs['formaction']}?{urlencode(_submitted(form, button))}"
        return next(str(one.attrs["href"]) for one in self.all("a") if one.text == text)


def _submitted(form: Element, button: Element) -> dict[str | None, str | None]:
    fields = {one.attrs.get("name"): one.attrs.get("value") for one in (*form.all("input"), button)}
    for select in form.all("select"):
        chosen = [one.attrs["value"] for one in select.all("option") if "selected" in one.attrs]
        fields[select.attrs["name"]] = chosen[0] if chosen else None
    return {name: value for name, value in fields.items() if name and value}


class Dashboard:
    """A user of the dashboard, with cookies."""

    def __init__(self, cluster: LocalCluster, http: httpx.AsyncClient, root: str = "") -> None:
        self.cluster = cluster
        self.http = http
        self.csrf = ""
        self._root = root

    async def get(self, page: str, /, *, status: int = 200, **query: Any) -> Page:
        """Open a page by its name, or by a URL that starts with a slash."""
        url = page if page.startswith("/") else f"{self._root}/{page}"
        response = await self.http.get(url, params=query or None, follow_redirects=True)
        assert response.status_code == status, response.text[-1500:]
        found = Page(response)
        self.csrf = str(found.all("body")[0].attrs["data-csrf"])
        return found

    async def act(self, action: str, /, *, status: int = 200, **fields: Any) -> dict[str, Any]:
        """Run an action by its name or URL as the page's script does, and return its outcome."""
        url = action if action.startswith("/") else f"{self._root}/{action}"
        if not self.csrf:
            await self.get("find", status=400)  # the cheapest page
        response = await self.http.post(url, data={"csrf": self.csrf, **fields}, headers=_JSON)
        assert response.status_code == status, response.text
        return response.json()

    async def press(
        self, page: Element, label: str, /, *, status: int = 200, **fields: Any
    ) -> dict[str, Any]:
        """Submit the first form of a page that has this button, with its default values."""
        form = next(form for form in page.forms if label in form.texts("button"))
        inputs = [one.attrs for one in form.all("input") if one.attrs.get("type") != "checkbox"]
        given = {str(one["name"]): one.get("value") or "" for one in inputs}
        return await self.act(str(form.attrs["action"]), status=status, **{**given, **fields})

    async def retry(self, task_id: str, **fields: Any) -> dict[str, Any]:
        """Retry a task as it is now, even if its page offers a better remedy."""
        seen = subjects.task(await self.cluster.client.tasks.get(task_id)).seen
        return await self.act("task/retry", id=task_id, seen=seen, **fields)

    async def log_in(self, token: str = "", **fields: str) -> httpx.Response:
        """Log in with a token, or with `user` and `password`."""
        await self.get("login")
        data = {"csrf": self.csrf, "token": token, **fields}
        self.csrf = ""
        return await self.http.post(f"{self._root}/login", data=data)

    async def log_in_as(self, *roles: str, user: str = "dana") -> None:
        """Create a user with these roles, and log in."""
        await self.cluster.client.auth.put_user(user, roles)
        token = await self.cluster.client.auth.create_token(user)
        assert (await self.log_in(token.text)).status_code == 303


@asynccontextmanager
async def dashboard(roles: Sequence[str] = (), **settings: Any) -> AsyncIterator[Dashboard]:
    """A dashboard of a new cluster. `roles`, those of its workers, turn on access control."""
    async with (
        LocalCluster(roles=roles, start=datetime.now(UTC)) as cluster,
        web_client(cluster.client.endpoints, **settings) as http,
    ):
        yield Dashboard(cluster, http, settings.get("root_path", ""))
