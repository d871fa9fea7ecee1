"""Logging in with a password or a token of the cluster, and logging out."""

from __future__ import annotations

import hashlib
import re
from contextlib import suppress
from typing import Final

from starlette.requests import Request
from starlette.responses import JSONResponse, RedirectResponse, Response

from coord.client import (
    CallerIdentity,
    Client,
    CoordError,
    PermissionDeniedError,
    UnauthenticatedError,
)
from coord.common import clock
from coord.common.escapes import escape_text
from coord.web.dashboard.cookies import MAX_TOKEN_CHARS, Cookies
from coord.web.dashboard.rendering import HEADERS, render
from coord.web.dashboard.visit import HOME, BadInput, Visit
from coord.web.errors import http_status

EXPIRED: Final = "Your session has expired."
_LOGIN_BYTES: Final = 65_536
_FRESH_S: Final = 30.0
_MAX_IDENTITIES: Final = 1_000
_WHOAMI_TIMEOUT_MS: Final = 1_000
# A node takes half a second to reject an unknown token, and a new client shows it twice.
_REJECTION_TIMEOUT_MS: Final = 5_000
_OWN_PAGE: Final = re.compile(r"([a-z][a-z-]*(/[a-z][a-z-]*)*)?([?#][!-~]*)?")


class Identities:
    """Remembers briefly whom tokens belong to, which saves a call on each refresh. An identity
    only labels the page and hides buttons. The cluster checks the token on every call."""

    def __init__(self) -> None:
        self._known: dict[bytes, tuple[float, CallerIdentity | None]] = {}

    async def of(self, token: str, client: Client) -> CallerIdentity | None:
        """Return the caller, or None if the cluster is not secured or cannot say at the moment."""
        key = hashlib.sha256(token.encode()).digest()
        fresh_until_s, identity = self._known.get(key, (0.0, None))
        if clock.now_s() < fresh_until_s:
            return identity
        try:
            identity = await client.auth.whoami(timeout_ms=_WHOAMI_TIMEOUT_MS)
        except UnauthenticatedError:
            raise
        except CoordError:
            return identity  # some pages work without a leader
        if len(self._known) >= _MAX_IDENTITIES:
            del self._known[next(iter(self._known))]
        identity = identity if token else None
        self._known[key] = (clock.now_s() + _FRESH_S, identity)
        return identity


async def read_trusted_form(visit: Visit, max_bytes: int = _LOGIN_BYTES) -> None:
    """Read a submitted form, and refuse it unless it came from one of our pages."""
    await visit.read_form(max_bytes)
    if not Cookies(visit.request).accepts(visit.text("csrf")):
        raise PermissionDeniedError(
            "the form has expired, or cookies are blocked. Reload the page and try again",
            "PERMISSION_DENIED",
        )


def url_of(visit: Visit) -> str:
    """Return the URL of the login page, which leads back to the current page."""
    url = visit.request.url
    page = url.path.removeprefix(visit.settings.root_path).lstrip("/")
    target = f"{page}?{url.query}" if url.query else page
    return visit.exact_url("login", {"next": target} if target else {})


async def show(request: Request) -> Response:
    """Show the form, unless the cluster needs no login or the user is logged in."""
    visit = Visit(request)
    with suppress(CoordError):
        async with visit.web.clients.use("", visit.settings.namespace) as client:
            await client.cluster.level(timeout_ms=_WHOAMI_TIMEOUT_MS)
        response = RedirectResponse(_target(visit) or visit.url(HOME), 303, HEADERS)
        Cookies(request).log_out(response)  # the token of an earlier cluster at this address
        return response
    if not (token := Cookies(request).token):
        return form(visit, "")
    try:
        async with visit.web.clients.use(token, visit.settings.namespace) as client:
            identity = await client.auth.whoami(timeout_ms=_REJECTION_TIMEOUT_MS)
    except UnauthenticatedError:
        return form(visit, f"{EXPIRED} Log in again.")
    except CoordError:
        return form(visit, "")
    return onward(visit, identity)


async def submit(request: Request) -> Response:
    """Check a password or token, and store the token in a cookie."""
    visit = Visit(request)
    try:
        await read_trusted_form(visit)
        token = await _token_of(visit)
        async with visit.web.clients.use(token, visit.settings.namespace) as client:
            identity = await client.auth.whoami()
    except (CoordError, ValueError) as error:
        status = http_status(error) if isinstance(error, CoordError) else 400
        return form(visit, f"Login failed: {str(error).removesuffix('.')}.", status)
    response = onward(visit, identity)
    Cookies(request).log_in(response, token, issued=not visit.text("token"))
    return response


async def session(request: Request) -> Response:
    """Tell an open page who is logged in now, if anyone, and the CSRF token of that login."""
    visit, cookies, user = Visit(request), Cookies(request), None
    with suppress(UnauthenticatedError):
        async with visit.web.clients.use(cookies.token, visit.settings.namespace) as client:
            user = escape_text((await client.auth.whoami(timeout_ms=_WHOAMI_TIMEOUT_MS)).user)
    response = JSONResponse({"user": user, "csrf": cookies.csrf}, 200, HEADERS)
    cookies.save_nonce(response)
    return response


async def log_out(request: Request) -> Response:
    """Remove the cookie. A token that was issued for this login is revoked, but a pasted one may be
    in use elsewhere."""
    visit, cookies = Visit(request), Cookies(request)
    try:
        await read_trusted_form(visit)
    except (CoordError, ValueError) as error:
        return form(visit, f"You are still logged in: {error}.", 403)
    if cookies.issued:
        with suppress(CoordError):  # the token then expires by itself
            async with visit.web.clients.use(cookies.token, visit.settings.namespace) as client:
                await client.auth.revoke_token((await client.auth.whoami()).token_id)
    response = RedirectResponse(visit.exact_url("login", {}), 303, HEADERS)
    cookies.log_out(response)
    if visit.settings.oidc:
        cookies.set_must_choose(response, True)
    return response


async def _token_of(visit: Visit) -> str:
    if token := visit.text("token").strip():
        if len(token) > MAX_TOKEN_CHARS:
            raise BadInput("the token is too long for a cookie. Use one from `coord token create`")
        return token
    if not (visit.text("user") and visit.text("password")):
        raise BadInput("enter a user name and a password, or a token")
    user = visit.text("user").strip()
    async with visit.web.logins.attempt(visit.request.client, user):
        return (await visit.web.clients.login(user, visit.text("password"))).text


def onward(visit: Visit, identity: CallerIdentity) -> Response:
    """Return the redirect that ends a login."""
    home = visit.url(HOME, namespace=_home_namespace(visit, identity))
    return RedirectResponse(_target(visit) or home, 303, HEADERS)


def _home_namespace(visit: Visit, identity: CallerIdentity) -> str:
    """Return a namespace in which the user has a role, or "" for the default one."""
    bound = [binding.namespace for binding in identity.bindings]
    return "" if {"*", visit.settings.namespace} & {*bound} else next(iter(bound), "")


def _target(visit: Visit) -> str:
    """Return the page that the user wanted, if it is one of ours."""
    target = visit.text("next")
    return f"{visit.settings.root_path}/{target}" if target and _OWN_PAGE.fullmatch(target) else ""


def form(visit: Visit, problem: str, status: int = 200, *, no_access: bool = False) -> Response:
    """Return the login page. `no_access` is for a known person whom the cluster does not let in."""
    title = "No access" if no_access else "Log in"
    context = {
        "title": title,
        "problem": problem,
        "no_access": no_access,
        "must_choose": Cookies(visit.request).must_choose,
    }
    return render(visit, "login", context, status)
