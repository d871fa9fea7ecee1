"""The credentials in the metadata of a call: the text of a token, or a JWT."""

from __future__ import annotations

from typing import Final

from coord.node.rpc.call import Metadata
from coord.node.runtime import errors
from coord.security.tokens import TokenKind, token_in

AUTHORIZATION_KEY: Final = "authorization"
ETCD_TOKEN_KEY: Final = "token"
"""Where the clients of etcd put the token."""

_BEARER: Final = "bearer"
_OURS: Final = f"{TokenKind.ACCESS}."
_JOIN: Final = f"{TokenKind.JOIN}."


def credentials_in(metadata: Metadata) -> str:
    """Return the text of the credentials, or an empty one. Raises CallError."""
    value = metadata.get(AUTHORIZATION_KEY)
    if value is None:
        value = metadata.get(ETCD_TOKEN_KEY, "")
        return value if isinstance(value, str) else ""
    scheme, _, text = str(value).partition(" ")
    if scheme.lower() != _BEARER:
        raise errors.unauthenticated(
            "the authorization metadata must be 'Bearer' followed by a token"
        )
    return text.strip()


def secret_hash_in(text: str) -> bytes | None:
    """Return the hash of the secret in a token of a cluster, or None if the text is something else.
    Raises CallError if the token is damaged, or is one for joining."""
    if text.startswith(_JOIN):
        raise errors.unauthenticated(
            "this is a join token (coord serve --join); it cannot authenticate a user"
        )
    if not text.startswith(_OURS):
        return None
    try:
        return token_in(text).secret_hash
    except ValueError as error:
        raise errors.unauthenticated(str(error)) from None
