"""JSON Web Tokens: the users that an identity provider vouches for.

Only the configured algorithms count, whatever a token says, and all of them are asymmetric. The
keys come from a file, or from the issuer itself (OpenID Connect Discovery). `JwtChecker.load` does
the blocking part. It belongs in a thread."""

from __future__ import annotations

import contextlib
import json
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any, Final, NamedTuple

import jwt
from cryptography.hazmat.primitives import serialization
from cryptography.x509 import load_pem_x509_certificate

from coord.common.records import dataclass
from coord.common.textfiles import read_text
from coord.security.downloads import download

MAX_CHARS: Final = 8_192
_LEEWAY_S: Final = 60
_MAX_KEYS: Final = 32
_MAX_KEYS_BYTES: Final = 256 * 1024
_TIMEOUT_S: Final = 5.0
_FRESH_S: Final = 600.0  # keys of an issuer are loaded anew after this time
_PAUSE_S: Final = 5.0  # between two attempts to load them
_LOOPBACK: Final = ("http://127.0.0.1:", "http://localhost:", "http://[::1]:")


class JwtError(Exception):
    """A token that is refused. The text says why, and does not show the token."""


class KeysPendingError(JwtError):
    """A token that may be valid: its key is not loaded, and the next load is due in `wait_s`."""

    def __init__(self, wait_s: float) -> None:
        super().__init__("the key of this JWT is not loaded yet; the node's log has any errors")
        self.wait_s = wait_s


class JwtRules(NamedTuple):
    """What a token must have. `keys` is a file with public keys or certificates (PEM), or with a
    JWKS; without it, the issuer is asked. `user_claim` is the claim that names the user."""

    issuer: str
    audience: str
    algorithms: tuple[str, ...] = ("ES256", "EdDSA", "RS256")
    keys: Path | None = None
    user_claim: str = "sub"


class JwtUser(NamedTuple):
    """The user that a token names, and the Unix time at which the token expires."""

    name: str
    expires_unix_s: float


@dataclass(frozen=True, slots=True)
class _Key:
    key: Any
    key_id: str | None


class JwtChecker:
    """The checks of tokens. `clock` counts seconds and never goes back."""

    def __init__(self, rules: JwtRules, clock: Callable[[], float]) -> None:
        self._rules = rules
        self._clock = clock
        self._keys: tuple[_Key, ...] = ()
        self._loaded_at: float | None = None
        self._tried_at: float | None = None
        self._looked_for: str | None = None  # the key id for which the last load was, if it worked

    @property
    def is_fresh(self) -> bool:
        """True if the keys were loaded recently, so that what was checked with them still
        counts."""
        return self._loaded_at is not None and self._clock() - self._loaded_at <= _FRESH_S

    def is_due(self, text: str) -> bool:
        """Return whether `load` should run before this token is checked: there are no fresh keys,
        or none of them has signed it. Between two attempts there is a pause, however many tokens
        ask for it."""
        now = self._clock()
        if self._tried_at is not None and now - self._tried_at < _PAUSE_S:
            return False
        return self.lacks_key(text)

    def lacks_key(self, text: str) -> bool:
        """Return whether no fresh key can have signed this token."""
        if not self.is_fresh:
            return True
        try:
            return not self._candidates(text)
        except JwtError:
            return False

    def load(self, text: str = "") -> None:
        """Load the keys, from the file or from the issuer, for the token `text`. Blocks for some
        seconds at most. Raises JwtError."""
        self._tried_at, self._looked_for = self._clock(), None
        file = self._rules.keys
        try:
            data = _ask_issuer(self._rules.issuer) if file is None else read_text(file).encode()
            keys = _keys_in(data)
        except (OSError, ValueError, KeyError, TypeError, jwt.PyJWTError) as error:
            where = self._rules.issuer if file is None else file
            raise JwtError(f"cannot read the JWT keys from {where}: {error}") from error
        self._keys, self._loaded_at = keys, self._clock()
        with contextlib.suppress(JwtError):
            self._looked_for = self._key_id(text)

    def check(self, text: str) -> JwtUser:
        """Return the user that a token names. Raises JwtError. An unknown key is final only if a
        load has looked for it, because the issuer may have added it since the last one."""
        rules, candidates = self._rules, self._candidates(text)
        if not candidates and self._key_id(text) != self._looked_for:
            waited_s = _PAUSE_S if self._tried_at is None else self._clock() - self._tried_at
            raise KeysPendingError(max(0.0, _PAUSE_S - waited_s))
        refused: Exception = jwt.InvalidSignatureError("it is not signed by a known key")
        algorithm = jwt.get_unverified_header(text)["alg"]
        for one in candidates:
            try:
                claims = jwt.decode(
                    text,
                    _bind_key(one.key, algorithm),
                    algorithms=list(rules.algorithms),
                    audience=rules.audience,
                    issuer=rules.issuer,
                    leeway=_LEEWAY_S,
                    options={"require": ["exp", "iss", "aud", rules.user_claim]},
                )
            except jwt.InvalidSignatureError, jwt.InvalidKeyError, TypeError:
                continue  # it belongs to another key
            except jwt.PyJWTError as error:
                refused = error
                break
            name = claims[rules.user_claim]
            if name and name == unverified_email(claims):
                raise JwtError(
                    "the JWT was rejected: its issuer has not verified the user's email address."
                    " Verify it with the identity provider"
                )
            if isinstance(name, str) and name:
                return JwtUser(name, float(claims["exp"]) + _LEEWAY_S)
            refused = jwt.InvalidTokenError(f"its {rules.user_claim} claim is not a valid name")
        raise JwtError(f"the JWT was rejected: {str(refused)[:200]}")

    def _candidates(self, text: str) -> list[_Key]:
        """Return the keys that may have signed a token. Raises JwtError like `_key_id`."""
        key_id = self._key_id(text)
        return [one for one in self._keys if not key_id or one.key_id in (None, key_id)]

    def _key_id(self, text: str) -> str:
        """Return the id of a token's key, if it has one. Raises JwtError if the text is no JWT, or
        is signed with an algorithm that is not allowed."""
        if len(text) > MAX_CHARS:
            raise JwtError(f"the JWT has {len(text)} characters; the maximum is {MAX_CHARS}")
        try:
            header = jwt.get_unverified_header(text)
        except jwt.PyJWTError, ValueError, RecursionError:
            raise JwtError(
                "the credentials are neither a token of this cluster nor a JWT"
            ) from None
        if header.get("alg") not in self._rules.algorithms:
            allowed = ", ".join(self._rules.algorithms)
            raise JwtError(f"the JWT is signed with an unsupported algorithm; allowed: {allowed}")
        return str(header.get("kid") or "")


def unverified_email(claims: Mapping[str, Any]) -> object:
    """Return the email address if it is marked as unverified, or None. Some providers send that
    mark as text, and some omit it."""
    return claims.get("email") if str(claims.get("email_verified")).lower() == "false" else None


def _bind_key(key: Any, algorithm: str) -> jwt.PyJWK:
    """Bind a key to one algorithm, because PyJWT deprecates raw keys. Raises InvalidKeyError or
    TypeError if the key is of another type."""
    scheme = jwt.get_algorithm_by_name(algorithm)
    return jwt.PyJWK(scheme.to_jwk(scheme.prepare_key(key), as_dict=True), algorithm)


def _ask_issuer(issuer: str) -> bytes:
    """Return the JWKS of an issuer (OpenID Connect Discovery 1.0, section 4)."""
    address = issuer.rstrip("/") + "/.well-known/openid-configuration"
    return _fetch(str(json.loads(_fetch(address))["jwks_uri"]))


def _fetch(url: str) -> bytes:
    if not url.startswith(("https://", *_LOOPBACK)):
        raise ValueError("the address must begin with https://")
    data = download(url, _MAX_KEYS_BYTES + 1, _TIMEOUT_S)
    if len(data) > _MAX_KEYS_BYTES:
        raise ValueError(f"the response is larger than {_MAX_KEYS_BYTES} bytes")
    return data


def _keys_in(data: bytes) -> tuple[_Key, ...]:
    if data.lstrip().startswith(b"{"):
        found = [_Key(one.key, one.key_id) for one in jwt.PyJWKSet.from_dict(json.loads(data)).keys]
    else:
        found = [_Key(_public_key(part), None) for part in _pem_blocks(data)]
    if not 1 <= len(found) <= _MAX_KEYS:
        raise ValueError(f"found {len(found)} keys; expected 1 to {_MAX_KEYS}")
    return tuple(found)


def _pem_blocks(data: bytes) -> list[bytes]:
    return [b"-----BEGIN " + part for part in data.split(b"-----BEGIN ")[1:]]


def _public_key(block: bytes) -> Any:
    if block.startswith(b"-----BEGIN CERTIFICATE"):
        return load_pem_x509_certificate(block).public_key()
    return serialization.load_pem_public_key(block)
