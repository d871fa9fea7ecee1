"""The client of an OpenID Connect provider: the authorization code flow with PKCE, through Authlib.

Nothing is cached. Logins are rare, so each reads the provider's metadata and keys and the client
secret again, and a rotation of any of them takes effect immediately."""

from __future__ import annotations

import asyncio
import json
import re
import ssl
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from functools import partial
from typing import Any, Final
from urllib.parse import quote, urlsplit

import httpx2
from authlib.common.errors import AuthlibBaseError
from authlib.integrations.starlette_client import StarletteIntegration, StarletteOAuth2App
from joserfc.errors import JoseError
from joserfc.jws import extract_compact

from coord.common import clock
from coord.security.downloads import USER_AGENT
from coord.security.proxies import is_loopback
from coord.web.errors import HttpError, busy
from coord.web.settings import OidcSettings, is_private_url

_TIMEOUT_S: Final = 10.0
_METADATA_TTL_S: Final = 60.0
_MAX_IN_PROGRESS: Final = 32
_MAX_CAUSE_CHARS: Final = 300
_ENDPOINTS: Final = ("authorization_endpoint", "token_endpoint", "jwks_uri")
_GOOGLE: Final = "https://accounts.google.com"
_BAD_CLIENT: Final = frozenset({"invalid_client", "unauthorized_client"})
_BAD_TIME: Final = re.compile("expired|not yet valid|in the future")  # in PyJWT and joserfc
# Nodes see only the ID token, and some providers put these claims into it only on request.
_CLAIMS: Final = json.dumps(
    {"id_token": dict.fromkeys(("email", "email_verified", "preferred_username"))}
)


@dataclass(frozen=True, slots=True)
class Attempt:
    """What both halves of one login must agree on."""

    redirect_uri: str
    state: str
    nonce: str
    code_verifier: str = field(repr=False)


@dataclass(frozen=True, slots=True)
class IdToken:
    """A verified ID token."""

    text: str = field(repr=False)
    claims: dict[str, Any]


class UsedCodeError(HttpError):
    """The provider rejected an authorization code that has expired or was already used."""


class Provider:
    """An identity provider. Its methods raise CoordError."""

    def __init__(self, settings: OidcSettings) -> None:
        self._settings = settings
        self._in_progress = 0
        self._cached: dict[str, Any] = {}
        self._cached_at_s = 0.0
        self._fetching = asyncio.Lock()
        self._http: dict[str, Any] = {
            "headers": {"user-agent": USER_AGENT},
            "verify": ssl.create_default_context(),  # reads files, so it is created only once
            "trust_env": not is_loopback(urlsplit(settings.issuer).hostname or ""),
            "timeout": None,  # `_session` has one for all requests together
        }

    async def check(self) -> None:
        """Raise the error that a login would start with, if any."""
        async with self._session():
            pass

    async def authorization_url(self, attempt: Attempt, *, choose_account: bool) -> str:
        """Return the URL at which the user logs in. With `choose_account`, the provider does not
        silently reuse its own session."""
        async with self._session() as app:
            metadata, extra = app.server_metadata, {}
            if metadata.get("claims_parameter_supported"):
                extra["claims"] = _CLAIMS
            if choose_account:
                # Many providers reject select_account. Google has it in place of login.
                offered = "select_account" in (metadata.get("prompt_values_supported") or ())
                is_google = self._settings.issuer == _GOOGLE
                extra["prompt"] = "select_account" if offered or is_google else "login"
            found = await app.create_authorization_url(
                attempt.redirect_uri,
                scope="openid email profile",
                state=attempt.state,
                nonce=attempt.nonce,
                code_verifier=attempt.code_verifier,
                **extra,
            )
        return str(found["url"])

    async def redeem(self, attempt: Attempt, code: str) -> IdToken:
        """Exchange an authorization code for the user's ID token."""
        async with self._session() as app:
            tokens = await _fetch_tokens(app, attempt, code)
            if not isinstance(text := tokens.get("id_token"), str):
                raise TypeError("it contains no ID token")
            if str(extract_compact(text.encode()).headers().get("alg")).startswith("HS"):
                raise ValueError(
                    "nodes cannot verify a token that is signed with the client secret. Have the "
                    "provider sign ID tokens with RS256 or ES256"
                )
            claims = await app.parse_id_token(tokens, attempt.nonce)
        return IdToken(text, dict(claims))

    @asynccontextmanager
    async def _session(self) -> AsyncIterator[Any]:
        """Lend Authlib's client for a limited time, and translate its errors."""
        if self._in_progress >= _MAX_IN_PROGRESS:
            raise busy("too many logins are waiting for the identity provider")
        self._in_progress += 1
        secret = ""
        try:
            async with asyncio.timeout(_TIMEOUT_S):
                secret = await self._secret()
                yield self._client(await self._metadata(), secret)
        except (
            *(TimeoutError, httpx2.HTTPError, httpx2.InvalidURL, AuthlibBaseError, JoseError),
            *(ValueError, KeyError, TypeError),  # from malformed responses
        ) as error:
            message = _explained(error, self._settings.issuer)
            message = message.replace(secret, "***") if secret else message
            if _code_of(error) == "invalid_grant":
                raise UsedCodeError(400, "INVALID_ARGUMENT", message) from None
            raise HttpError(502, "UNAVAILABLE", message) from None
        finally:
            self._in_progress -= 1

    async def _secret(self) -> str:
        try:
            return await asyncio.to_thread(self._settings.read_secret)
        except ValueError as error:
            raise HttpError(500, "INTERNAL", str(error)) from None

    async def _metadata(self) -> dict[str, Any]:
        """Anyone can start a login, so the provider is not asked for each one."""
        async with self._fetching:
            if not self._cached or clock.now_s() - self._cached_at_s >= _METADATA_TTL_S:
                self._cached, self._cached_at_s = await self._fetch_metadata(), clock.now_s()
            return self._cached

    async def _fetch_metadata(self) -> dict[str, Any]:
        issuer = self._settings.issuer
        async with httpx2.AsyncClient(**self._http) as http:
            response = await http.get(f"{issuer.rstrip('/')}/.well-known/openid-configuration")
        metadata = dict(response.raise_for_status().json())
        if (named := metadata.get("issuer")) != issuer:
            raise ValueError(f"its issuer is {named!r}, which --oidc-issuer must match exactly")
        for name in _ENDPOINTS:
            if not is_private_url(str(metadata.get(name))):
                raise ValueError(f"its {name} is not an https:// URL")
        return metadata

    def _client(self, metadata: dict[str, Any], secret: str) -> Any:
        app = StarletteOAuth2App(
            StarletteIntegration("coord"),
            client_id=self._settings.client_id,
            client_secret=secret or None,
            client_kwargs={
                **self._http,
                "code_challenge_method": "S256",
                "token_endpoint_auth_method": "client_secret_post" if secret else "none",
            },
        )
        app.server_metadata.update(metadata)
        return app


async def _fetch_tokens(app: Any, attempt: Attempt, code: str) -> Any:
    """Send the secret in the Authorization header, or else in the body. Metadata does not say which
    of them this client is registered for, and some providers do not decode the header."""
    fetch = partial(
        app.fetch_access_token,
        attempt.redirect_uri,
        grant_type="authorization_code",
        code=code,
        code_verifier=attempt.code_verifier,
    )
    methods = app.server_metadata.get("token_endpoint_auth_methods_supported")
    if app.client_secret and (not methods or "client_secret_basic" in methods):
        # RFC 6749 requires this encoding.
        basic = httpx2.BasicAuth(quote(app.client_id, safe=""), quote(app.client_secret, safe=""))
        try:
            return await fetch(auth=basic)
        except AuthlibBaseError as error:
            if _code_of(error) not in _BAD_CLIENT:
                raise
    return await fetch()


def clock_remedy(cause: str) -> str:
    """Return the remedy if a new ID token was rejected because of its times, or else ""."""
    remedy = "Check the clocks of the provider, the nodes and coord web"
    return remedy if _BAD_TIME.search(cause) else ""


def _code_of(error: Exception) -> str:
    return str(error.error) if isinstance(error, AuthlibBaseError) else ""


def _explained(error: Exception, issuer: str) -> str:
    provider, cause = f"the identity provider {issuer}", str(error)[:_MAX_CAUSE_CHARS]
    if isinstance(error, TimeoutError):
        return f"{provider} did not respond within {_TIMEOUT_S:g} s. Try again later"
    if isinstance(error, httpx2.HTTPStatusError):
        status, path = error.response.status_code, error.request.url.path
        remedy = "Try again later" if status >= 500 or status == 429 else "Check --oidc-issuer"
        return f"{provider} answered {path} with status {status}. {remedy}"
    if isinstance(error, httpx2.HTTPError):
        remedy = "Try again later"
        if "CERTIFICATE_VERIFY_FAILED" in cause:
            remedy = "If it has a private CA, set SSL_CERT_FILE for coord web and the nodes"
        return f"cannot reach {provider} ({cause or type(error).__name__}). {remedy}"
    if _code_of(error) in _BAD_CLIENT:
        return f"{provider} rejected the client ID or secret of coord web ({cause})"
    if _code_of(error) == "invalid_grant":
        return f"{provider} rejected a login that has expired or was already used. Log in again"
    if isinstance(error, AuthlibBaseError | JoseError) and (remedy := clock_remedy(cause)):
        return f"the ID token of {provider} is not valid now ({cause}). {remedy}"
    return f"cannot use the response of {provider}: {cause}"
