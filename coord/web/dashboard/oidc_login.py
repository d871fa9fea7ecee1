"""Logging in through an OpenID Connect provider.

The nodes verify the ID token and map it to a user, as they do with any JWT. It is then exchanged
for a token of the cluster, which fits into a cookie, can be revoked, and outlasts provider outages.

A pending login is stored nowhere. Its `state` is the page to return to, encrypted with a key that
is derived from the browser's CSRF cookie, and its nonce and PKCE verifier are derived from both.
So only that browser can finish it, on any replica, and logins in several tabs do not interfere."""

from __future__ import annotations

import base64
import time
from typing import Final

import structlog
from cryptography.fernet import Fernet, InvalidToken
from starlette.datastructures import QueryParams
from starlette.requests import Request
from starlette.responses import RedirectResponse, Response
from starlette.routing import Route

from coord.client import CallerIdentity, CoordError, UnauthenticatedError
from coord.common.ratelimit import LogLimiter
from coord.security.jwts import unverified_email
from coord.web.clients import MAX_TOKEN_CHARS
from coord.web.dashboard import login
from coord.web.dashboard.cookies import Cookies
from coord.web.dashboard.links import sentence
from coord.web.dashboard.rendering import HEADERS
from coord.web.dashboard.visit import Visit
from coord.web.errors import HttpError, http_status, invalid
from coord.web.oidc import Attempt, IdToken, Provider, UsedCodeError, clock_remedy

_CALLBACK: Final = "login/callback"
_MAX_TARGET_BYTES: Final = 1_200  # providers limit the length of `state`
_MAX_SESSION_S: Final = 12 * 3_600  # as for a password

_log = structlog.get_logger("coord.web")


class _NoAccessError(Exception):
    """The provider knows the user, but the cluster does not let them in."""


class OidcLogin:
    """The two routes of a login."""

    def __init__(self, provider: Provider) -> None:
        self._provider = provider
        self._limiter = LogLimiter(time.monotonic)

    def routes(self) -> list[Route]:
        """Return the routes. A link starts the login, because the content security policy would
        keep a form from redirecting to the provider."""
        return [Route("/login/start", self._start), Route(f"/{_CALLBACK}", self._finish)]

    async def _start(self, request: Request) -> Response:
        visit, cookies = Visit(request), Cookies(request)
        target = visit.text("next").encode()
        sealed = _cipher(cookies).encrypt(target if len(target) <= _MAX_TARGET_BYTES else b"")
        try:
            _check_scheme(request)
            url = await self._provider.authorization_url(
                _attempt(visit, cookies, sealed.decode().rstrip("=")),
                choose_account=cookies.must_choose or bool(visit.text("choose")),
            )
        except CoordError as error:
            return self._failed(visit, error)
        response = RedirectResponse(url, 303, HEADERS)
        cookies.save_nonce(response)
        return response

    async def _finish(self, request: Request) -> Response:
        visit, cookies, answer = Visit(request), Cookies(request), request.query_params
        state, visit.fields = answer.get("state", ""), QueryParams()
        try:
            visit.fields = QueryParams({"next": _target_in(state, cookies)})
            id_token = await self._provider.redeem(_attempt(visit, cookies, state), _code(answer))
            token, identity = await _exchange(visit, id_token)
        except _NoAccessError as error:
            response = login.form(visit, sentence(str(error)), 403, no_access=True)
        except CoordError as error:
            if isinstance(error, UsedCodeError) and cookies.token:  # Back or Reload after a login
                url = visit.exact_url("login", {"next": visit.text("next")})
                return RedirectResponse(url, 303, HEADERS)
            return self._failed(visit, error)
        else:
            response = login.onward(visit, identity)
            cookies.log_in(response, token, issued=True)
        cookies.set_must_choose(response, False)
        return response

    def _failed(self, visit: Visit, error: CoordError) -> Response:
        self._limiter.log(_log.warning, "oidc.login_failed", why=error.message)
        return login.form(visit, f"Login failed: {error.message.rstrip('.')}.", http_status(error))


def _cipher(cookies: Cookies) -> Fernet:
    return Fernet(base64.urlsafe_b64encode(cookies.secret_for("oidc state")))


def _attempt(visit: Visit, cookies: Cookies, state: str) -> Attempt:
    url = visit.request.url  # the guard has checked its host
    return Attempt(
        redirect_uri=f"{url.scheme}://{url.netloc}{visit.exact_url(_CALLBACK, {})}",
        state=state,
        nonce=cookies.secret_for(f"oidc nonce {state}").hex(),
        code_verifier=cookies.secret_for(f"oidc verifier {state}").hex(),
    )


def _check_scheme(request: Request) -> None:
    """Refuse to send the provider a redirect URI that the browser evidently does not use."""
    came_by_https = request.headers.get("referer", "").startswith(f"https://{request.url.netloc}/")
    if came_by_https and request.url.scheme != "https":
        raise invalid(
            "coord web does not know that it is served over HTTPS. Have the proxy send "
            "X-Forwarded-Proto, and name its address in --trust-proxy"
        )


def _target_in(state: str, cookies: Cookies) -> str:
    try:
        return _cipher(cookies).decrypt(state.encode() + b"=" * (-len(state) % 4)).decode()
    except InvalidToken:
        raise invalid(
            "this login was not started in this browser, or cookies are blocked. Log in again"
        ) from None


def _code(answer: QueryParams) -> str:
    if code := answer.get("code"):
        return code
    cause = ": ".join(filter(None, map(answer.get, ("error", "error_description"))))
    message = f"the identity provider reported {cause[:300] or 'no authorization code'}"
    raise HttpError(403, "PERMISSION_DENIED", message)


async def _exchange(visit: Visit, id_token: IdToken) -> tuple[str, CallerIdentity]:
    """Return a token of the cluster that lasts as long as the ID token, and its user."""
    claims = id_token.claims
    if len(id_token.text) > MAX_TOKEN_CHARS:
        raise invalid(
            f"the ID token has {len(id_token.text):,} characters, and the limit is "
            f"{MAX_TOKEN_CHARS:,}. Have the provider leave out groups, which coord does not use"
        )
    try:
        async with visit.web.clients.use(id_token.text, visit.settings.namespace) as client:
            identity = await client.auth.whoami()
            _check_access(identity, id_token)
            # Both times come from the provider's clock, so ours does not matter.
            ttl_s = min(max(claims["exp"] - claims["iat"], 1), _MAX_SESSION_S)
            token = await client.auth.create_token(ttl_ms=int(ttl_s * 1000), note="dashboard login")
    except UnauthenticatedError as error:
        if error.metadata.get("of") == "user":
            raise _NoAccessError(f"{error.message}. User names are case-sensitive") from None
        if address := unverified_email(claims):
            raise _not_verified(address) from None
        present = sorted(name for name, value in claims.items() if value is not None)
        remedy = clock_remedy(error.message) or (
            f"On the nodes, jwt_issuer must be {claims['iss']}, jwt_audience the client ID, and "
            f"jwt_user_claim one of the token's claims: {', '.join(present)[:300]}"
        )
        raise UnauthenticatedError(
            f"the cluster did not accept the ID token ({error.message}). {remedy}",
            "UNAUTHENTICATED",
        ) from None
    return token.text, identity


def _not_verified(address: object) -> _NoAccessError:
    return _NoAccessError(
        f"the identity provider has not verified that {address} is your address. Verify it there"
    )


def _check_access(identity: CallerIdentity, id_token: IdToken) -> None:
    user = identity.user
    if user == unverified_email(id_token.claims):  # a node of the last release accepts it
        raise _not_verified(user)
    if not identity.bindings:
        raise _NoAccessError(f"user {user} has no role. Ask an administrator to grant one")
