"""Mutual TLS between nodes: what the transport needs for it, and what it checks."""

from __future__ import annotations

import asyncio
import random
import ssl
from collections.abc import Sequence
from typing import Final, Protocol

from coord.common.records import dataclass
from coord.replication.forward_keys import ForwardKeys
from coord.replication.peers.handshake import Refusal, RefusedError

RENEW_EVERY_S: Final = 4.0  # on average
NO_TLS_HERE: Final = "the peer uses TLS, but this node does not; set tls_dir on both or on neither"
_NO_TLS_THERE: Final = (
    "the peer does not use TLS, but this node does; set tls_dir on both or on neither"
)
_IN_WORDS: Final = {
    "WRONG_VERSION_NUMBER": _NO_TLS_THERE,
    "RECORD_LAYER_FAILURE": _NO_TLS_THERE,
    "HTTP_REQUEST": _NO_TLS_THERE,
    "PEER_DID_NOT_RETURN_A_CERTIFICATE": "the peer presented no certificate",
    "UNSUPPORTED_PROTOCOL": "the peer does not support TLS 1.3",
    "TLSV13_ALERT_CERTIFICATE_REQUIRED": "the peer requires a certificate",
    "TLSV1_ALERT_UNKNOWN_CA": (
        "the peer does not trust the CA that signed this node's certificate; compare their ca.crt "
        "files"
    ),
    "SSLV3_ALERT_CERTIFICATE_EXPIRED": (
        "the peer reports that this node's certificate has expired; compare their clocks"
    ),
    "SSLV3_ALERT_BAD_CERTIFICATE": "the peer rejected this node's certificate",
}


class TlsConnection(Protocol):
    """A connection with the certificate (DER) of its other side."""

    certificate: bytes | None
    is_open: bool

    def abort(self, reason: str) -> None: ...


class PeerCertificates(Protocol):
    """The certificates with which a node meets its peers. They can change at any time."""

    @property
    def accepting(self) -> ssl.SSLContext: ...

    @property
    def dialling(self) -> ssl.SSLContext: ...

    @property
    def trusted(self) -> frozenset[bytes]:
        """The fingerprints of the authorities that are trusted now."""
        ...

    def refuse(self, certificate: bytes, node_id: str) -> tuple[str, str] | None:
        """Return why a certificate (DER) does not prove that its holder is this node: the reason as
        a word, and a sentence. Return None if it does."""
        ...


@dataclass(frozen=True, slots=True)
class PeerSecurity:
    """How the connections of a node to its peers are secured."""

    certificates: PeerCertificates
    forward_keys: ForwardKeys

    def check(self, certificate: bytes | None, node_id: str) -> None:
        """Raise RefusedError unless the certificate of the other side is the one of this node."""
        if certificate is None:
            raise RefusedError(Refusal.NO_CERTIFICATE, "it presented no certificate", by_us=True)
        wrong = self.certificates.refuse(certificate, node_id)
        if wrong is not None:
            reason, why = wrong
            raise RefusedError(reason, why, by_us=True)


class CertificateWatch:
    """A regular look at the certificates of open connections.

    A connection whose certificate has been revoked is closed at once. After an authority has lost
    its trust, all connections are made anew, so that each side proves itself once more. That
    happens one after another: a node that loses several at the same time looks for a new leader.
    That a certificate expires changes nothing, since it was good when it was shown."""

    def __init__(self, security: PeerSecurity, rng: random.Random) -> None:
        self._security = security
        self._rng = rng
        self._trusted = security.certificates.trusted
        self._old: list[TlsConnection] = []
        self._renew_at = 0.0

    def look(self, connections: Sequence[tuple[str, TlsConnection]], now: float) -> None:
        """Close connections, each given with the id of its node, where that is due."""
        before, self._trusted = self._trusted, self._security.certificates.trusted
        if before - self._trusted:
            self._old = [connection for _, connection in connections]
            # All nodes notice at the same time. They must not all close their link to the leader.
            self._rng.shuffle(self._old)
            self._renew_at = now + RENEW_EVERY_S * self._rng.random()
        for node_id, connection in connections:
            try:
                self._security.check(connection.certificate, node_id)
            except RefusedError as error:
                connection.abort(str(error))
        self._old = [connection for connection in self._old if connection.is_open]
        if self._old and now >= self._renew_at:
            self._renew_at = now + RENEW_EVERY_S * self._rng.uniform(0.5, 1.5)
            self._old.pop().abort("reconnecting because a CA is no longer trusted")


def certificate_of(transport: asyncio.BaseTransport) -> bytes | None:
    """Return the certificate (DER) of the other side, or None without TLS."""
    found = transport.get_extra_info("ssl_object")
    return None if found is None else found.getpeercert(binary_form=True)


def looks_like_tls(data: bytes) -> bool:
    """Return whether a connection begins with a record of TLS: a handshake or an alert."""
    return data[:2] in {b"\x16\x03", b"\x15\x03"}


def why_tls_failed(error: BaseException) -> str:
    """Return a sentence about a failed handshake, without numbers of lines in OpenSSL."""
    if isinstance(error, ssl.SSLCertVerificationError):
        return f"the peer's certificate was rejected: {error.verify_message}"
    if isinstance(error, ssl.SSLError):
        reason = error.reason or "unknown reason"
        return _IN_WORDS.get(reason, f"TLS failed: {reason.lower().replace('_', ' ')}")
    return str(error) or "the peer closed the connection"
