"""The forwarding keys: how a node proves that it, and nobody else, forwards a call.

A node gives each peer a key of its own, in the first frame of its connection to that peer, which
mutual TLS protects. It shows the key with each call that it forwards to the peer's client port. The
keys are drawn from a random secret of the run, so they end with it."""

from __future__ import annotations

import hashlib
import hmac
import secrets
from collections.abc import Collection
from typing import Final

from coord.common.records import NamedTuple

KEY_CHARS: Final = 64  # of the hexadecimal text


class _Given(NamedTuple):
    """The key of a peer, and the certificate (DER) with which the peer has proved itself."""

    key: bytes
    certificate: bytes


class ForwardKeys:
    """The keys of one node: those that it shows, and those that its peers have given it."""

    def __init__(self) -> None:
        self._secret = secrets.token_bytes(32)
        self._given: dict[str, _Given] = {}

    def key_for(self, peer_id: str) -> str:
        """Return the key that this node shows to a peer."""
        return hmac.new(self._secret, peer_id.encode(), hashlib.sha256).hexdigest()

    def heard(self, peer_id: str, key: str, certificate: bytes = b"") -> None:
        """Note the key that a peer gives this node. It replaces the one of its earlier run."""
        if len(key) == KEY_CHARS:
            self._given[peer_id] = _Given(key.encode(), certificate)

    def keep(self, peer_ids: Collection[str]) -> None:
        """Forget the keys of all others: they are no peers any more."""
        self._given = {peer: one for peer, one in self._given.items() if peer in peer_ids}

    def certificate_of(self, node_id: str) -> bytes | None:
        """Return the certificate (DER) with which a peer has given its key, or None if this node
        has no key of it."""
        given = self._given.get(node_id)
        return None if given is None else given.certificate

    def is_from(self, node_id: str, key: str | bytes | None) -> bool:
        """Return whether a call that names this node as its forwarder shows the node's key."""
        given = self._given.get(node_id)
        shown = key.encode() if isinstance(key, str) else key or b""
        # Compare in any case, so that the time does not tell which nodes there are.
        same = hmac.compare_digest(bytes(KEY_CHARS) if given is None else given.key, shown)
        return same and given is not None
