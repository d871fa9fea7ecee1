"""The checks that every request passes before it is routed.

An unsecured cluster trusts whatever reaches its port, and that includes the user's browser. A page
on another site can send requests there, which the Origin check stops. It can also point its own
name at 127.0.0.1 (DNS rebinding) and so share the origin, which the Host check stops."""

from __future__ import annotations

import asyncio
import hmac
import ipaddress
import re
from typing import Final

from starlette.datastructures import Headers
from starlette.types import ASGIApp, Message, Receive, Scope, Send

from coord.client.transport.errors import CoordError, InvalidArgumentError, PermissionDeniedError
from coord.web.addresses import Capacity, address_of
from coord.web.errors import HttpError, busy, error_response
from coord.web.settings import WebSettings

MIN_BYTES_PER_S: Final = 64 * 1024
_BODIES_AT_ONCE: Final = 16  # of the maximum size
_SMALL_BYTES: Final = 16 * 1024  # such bodies are always admitted, so that heartbeats get through
_HOST: Final = re.compile(r"(?:\[(?P<ipv6>[0-9a-f:.]+)\]|(?P<name>[a-z0-9_.-]+?)\.?)(:[0-9]{1,5})?")


class Guard:
    """ASGI middleware that checks a request's host and origin, and reads its body within limits."""

    def __init__(self, app: ASGIApp, settings: WebSettings) -> None:
        self._app = app
        self._settings = settings
        self._buffered = Capacity(_BODIES_AT_ONCE * settings.max_body_bytes)

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        if scope["type"] != "http":
            await self._app(scope, receive, send)
            return

        async def send_safely(message: Message) -> None:
            if message["type"] == "http.response.start":
                added = (b"x-content-type-options", b"nosniff")
                if added not in (headers := list(message.get("headers", ()))):
                    message = {**message, "headers": [*headers, added]}
            await send(message)

        body, headers = bytearray(), Headers(scope=scope)
        address = address_of(scope.get("client"))
        try:
            try:
                check_host(headers, self._settings)
                check_origin(headers, scope["method"], self._settings)
                scope = self._with_secret(scope)
                if not await self._read(body, headers, receive, address):
                    return
            except CoordError as error:
                await error_response(error)(scope, receive, send_safely)
                return
            await self._app(self._rooted(scope), _replay(bytes(body), receive), send_safely)
        finally:
            self._buffered.add(address, -len(body))

    async def _read(
        self, body: bytearray, headers: Headers, receive: Receive, address: str
    ) -> bool:
        """Read the request's body into `body`. Return False if the client has disconnected."""
        limit, loop = self._settings.max_body_bytes, asyncio.get_running_loop()
        announced = headers.get("content-length", "")
        if announced.isascii() and announced.isdigit() and int(announced[:20]) > limit:
            raise _too_large(int(announced[:20]), limit)
        until = loop.time() + self._settings.read_timeout_ms / 1_000
        while True:
            try:
                async with asyncio.timeout_at(until + len(body) / MIN_BYTES_PER_S):
                    message = await receive()
            except TimeoutError:
                raise too_slow("body") from None
            if message["type"] == "http.disconnect":
                return False
            body += (chunk := message.get("body", b""))
            self._buffered.add(address, len(chunk))
            if len(body) > limit:
                raise _too_large(len(body), limit)
            if len(body) > _SMALL_BYTES and self._buffered.is_exceeded_by(address):
                raise busy("too many large requests are in progress")
            if not message.get("more_body"):
                return True

    def _with_secret(self, scope: Scope) -> Scope:
        """Require the secret path, if there is one, and restore the part that a proxy stripped.
        Browsers would send a cookie to other users' ports on the same host too."""
        secret = self._settings.secret_path
        if not secret:
            return scope
        base, path = self._settings.root_path.removesuffix(secret), scope["path"]
        if path.startswith(f"{base}/"):
            path = path.removeprefix(base)
        if not hmac.compare_digest(path[: len(secret)].encode(errors="replace"), secret.encode()):
            raise PermissionDeniedError(
                "this embedded store is private; use the full URL that coord web printed",
                "PERMISSION_DENIED",
            )
        return {**scope, "path": base + path}

    def _rooted(self, scope: Scope) -> Scope:
        """Return the scope with a path that includes the root path, which a proxy may strip."""
        root, path = self._settings.root_path, scope["path"]
        if not root:
            return scope
        if path == root:
            path += "/"
        elif not path.startswith(f"{root}/"):
            path = root + path
        return {**scope, "root_path": root, "path": path}


def check_host(headers: Headers, settings: WebSettings) -> None:
    """Refuse a request for a name that this process was not told to serve. IP addresses and
    localhost always pass, because nobody else can decide what they resolve to."""
    host = headers.get("host", "localhost").lower()  # browsers always send it
    found = _HOST.fullmatch(host)
    if found is not None:
        name = found["ipv6"] or found["name"]
        patterns = ("localhost", "*.localhost", *settings.allowed_hosts)
        if _is_ip_address(name) or any(_matches(name, one.lower()) for one in patterns):
            return
    raise PermissionDeniedError(
        f"host {host[:200]!r} is not allowed; to serve it, start coord web with --allow-host NAME",
        "PERMISSION_DENIED",
    )


def check_origin(headers: Headers, method: str, settings: WebSettings) -> None:
    """Refuse a request that a browser makes for a page of another origin, except for following a
    link. Programs send neither of the headers that reveal this."""
    origin, site = headers.get("origin"), headers.get("sec-fetch-site")
    if origin in settings.allowed_origins or site in {"same-origin", "none"}:
        return
    if site is None:  # browsers send it only to HTTPS and loopback addresses
        if origin is None or origin.partition("://")[2] == headers.get("host", "").lower():
            return
    elif method == "GET" and headers.get("sec-fetch-dest") == "document":
        return
    page = f"origin {origin[:200]!r}" if origin else "another origin"
    raise PermissionDeniedError(
        f"requests from {page} are not allowed; to allow them, start coord web with "
        "--allow-origin URL",
        "PERMISSION_DENIED",
    )


def too_slow(part: str) -> HttpError:
    """Return the error for a request that did not arrive in time."""
    message = f"timed out reading the request {part}"
    error = HttpError(408, "DEADLINE", message, {"Connection": "close"})
    error.retryable = True
    return error


def _too_large(size: int, limit: int) -> CoordError:
    return InvalidArgumentError(
        f"the request body exceeds the limit of {limit} bytes",
        "MESSAGE_TOO_LARGE",
        {"size": str(size), "limit": str(limit)},
    )


def _matches(name: str, pattern: str) -> bool:
    return name.endswith(pattern[1:]) if pattern.startswith("*") else name == pattern.rstrip(".")


def _is_ip_address(name: str) -> bool:
    try:
        ipaddress.ip_address(name)
    except ValueError:
        return False
    return True


def _replay(body: bytes, receive: Receive) -> Receive:
    unread = [body]

    async def replay() -> Message:
        return {"type": "http.request", "body": unread.pop()} if unread else await receive()

    return replay
