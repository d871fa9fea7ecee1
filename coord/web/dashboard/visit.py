"""One request to the dashboard: who makes it, with which fields, and how to link to other pages."""

from __future__ import annotations

import hashlib
import json
import time
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Final, NoReturn
from urllib.parse import unquote_to_bytes, urlencode

from starlette.datastructures import QueryParams
from starlette.requests import Request

from coord.client import CallerIdentity, Client
from coord.common.advice import Option, command_line
from coord.web.callers import check_anonymous_json
from coord.web.context import web_of
from coord.web.dashboard.forms import MAX_FIELDS, parse_form

HOME: Final = "overview"
_MAX_NUMBER: Final = 2**63 - 1
_READER: Final = {"reader"}


class BadInput(ValueError):  # noqa: N818
    """A field is missing or invalid. The message is shown to the user."""


@dataclass(frozen=True, slots=True)
class Done:
    """The outcome of an action. The browser then opens `goto`, or refreshes the current page.

    An action that works in steps sets `again` to the URL of its next step, and `progress` to the
    amount of work done and the total."""

    message: str
    goto: str = ""
    again: str = ""
    progress: tuple[int, int] | None = None


class Visit:
    """A request's fields and its caller. `client` acts with the caller's credentials, so the
    cluster enforces the caller's roles. `identity` is None if the cluster is not secured."""

    client: Client

    def __init__(self, request: Request) -> None:
        self.request = request
        self.web = web_of(request)
        self.settings = self.web.settings
        self.fields = request.query_params
        self.namespace = self.fields.get("namespace") or self.settings.namespace
        self.form: list[tuple[str, str]] = []
        self.identity: CallerIdentity | None = None
        self.now_ms = time.time_ns() // 1_000_000

    def check_url(self) -> None:
        """Refuse a query that is not UTF-8. Its fields would name something else."""
        try:
            unquote_to_bytes(self.request.scope["query_string"]).decode()
        except UnicodeDecodeError:
            raise BadInput("The URL is not valid UTF-8.") from None

    async def read_form(self, max_bytes: int) -> None:
        """Add the fields of a submitted form to those of the query."""
        body = await self.request.body()
        self.check_url()
        if len(body) > max_bytes:
            raise BadInput(f"The form exceeds the limit of {max_bytes:,} bytes.")
        if body.count(b"&") >= MAX_FIELDS:
            raise BadInput(f"The form exceeds the limit of {MAX_FIELDS:,} fields.")
        try:
            self.form = await parse_form(body)
        except UnicodeDecodeError:
            raise BadInput("The form is not valid UTF-8.") from None
        self.fields = QueryParams([*self.fields.multi_items(), *self.form])

    @property
    def can_act(self) -> bool:
        """False if every action would be refused. This only hides buttons."""
        if self.settings.read_only:
            return False
        who = self.identity
        return who is None or _READER not in ({b.role for b in who.bindings}, {*who.token_roles})

    @property
    def idempotency_key(self) -> str:
        """The same key whenever one form is submitted with the same values, so that the cluster
        recognizes a repeat. It is empty unless the field `once` identifies the form."""
        if not self.text("once"):
            return ""
        values = [pair for pair in self.fields.multi_items() if pair[0] != "csrf"]
        return hashlib.sha256(json.dumps(values).encode()).hexdigest()[:16]

    def url(self, page: str, /, **query: object) -> str:
        """Return the URL of a page or action in the current namespace. Empty fields are omitted."""
        if self.namespace != self.settings.namespace:
            query = {"namespace": self.namespace, **query}
        return self.exact_url(page, {k: v for k, v in query.items() if v not in (None, "")})

    def command(self, program: str, *arguments: str | int | Option) -> str:
        """Return a command for a terminal, which acts in the current namespace."""
        variables = {"COORD_NAMESPACE": self.namespace} if self.namespace else {}
        return command_line(program, *arguments, environment=variables)

    def exact_url(self, page: str, query: Mapping[str, object]) -> str:
        """Return the URL of a page or action with exactly these fields."""
        path = f"{self.settings.root_path}/{'' if page == HOME else page}"
        return f"{path}?{urlencode(query, doseq=True)}" if query else path

    def action_url(self, action: str, fields: Mapping[str, object]) -> str:
        """Return the URL of an action. It carries the names to act on, because browsers alter
        line breaks and other control characters in hidden fields."""
        given = {name: value for name, value in fields.items() if value is not None}
        return self.exact_url(action, {"namespace": self.namespace or [], **given})

    def text(self, name: str, default: str = "") -> str:
        """Return a field."""
        return self.fields.get(name, default)

    def all(self, name: str) -> list[str]:
        """Return all values of a field."""
        return self.fields.getlist(name)

    def required(self, name: str) -> str:
        """Return a field that must not be empty."""
        if not (value := self.text(name)):
            raise BadInput(f"The field “{name}” is required.")
        return value

    def number(
        self, name: str, default: int | None = None, *, low: int = 0, high: int = _MAX_NUMBER
    ) -> int | None:
        """Return a whole number from `low` to `high`, or `default` if the field is empty."""
        if not (text := self.text(name).strip()):
            return default
        try:
            value = int(text)
        except ValueError:
            raise BadInput(f"The field “{name}” must be a whole number.") from None
        if not low <= value <= high:
            bound = f"at least {low:,}" if value < low else f"at most {high:,}"
            raise BadInput(f"The field “{name}” must be {bound}.")
        return value

    def json(self, name: str) -> bytes:
        """Return a field that contains JSON, exactly as it was typed, or b"" if it is empty."""
        text = self.text(name).strip()
        if self.identity is None:
            check_anonymous_json(text.encode())
        try:
            if text:
                json.loads(text, parse_constant=_not_json)
        except (ValueError, RecursionError) as error:
            raise BadInput(
                f"The field “{name}” is not valid JSON: {error}. Put text in double quotes."
            ) from None
        return text.encode()


def _not_json(constant: str) -> NoReturn:
    raise ValueError(f"{constant} is not allowed")
