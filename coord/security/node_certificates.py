"""The certificates of a running node. They are replaced without a restart.

`look_again` is to be called every few seconds, outside of the event loop. It costs a few calls of
`stat` as long as nothing has changed. New connections then use the new files; running ones stay.
Files that cannot be used change nothing."""

from __future__ import annotations

import datetime as dt
import os
import ssl
from collections.abc import Callable
from enum import StrEnum
from pathlib import Path
from typing import NamedTuple

from cryptography import x509

from coord.security.identity import Holder, Identity
from coord.security.node_files import NodeFiles, files_in, identity_of, is_node, load_node_files

_Stamp = tuple[tuple[int, int, int], ...]


def utc_now() -> dt.datetime:
    """Return the time of this machine."""
    return dt.datetime.now(dt.UTC)


class Mismatch(StrEnum):
    """The reasons why a certificate does not prove that its holder is a certain node."""

    NOT_A_NODE = "NOT_A_NODE"
    WRONG_CLUSTER = "WRONG_CLUSTER"
    WRONG_NODE = "WRONG_NODE"
    REVOKED = "REVOKED"


class WrongCertificate(NamedTuple):
    """The answer to a certificate that is refused: the reason, and a sentence for people."""

    reason: Mismatch
    why: str


class NodeCertificates:
    """The certificates of one node, and its judgement of those of others.

    `files` are the present ones. `is_revoked` tells whether the cluster has revoked the certificate
    with a serial number; the owner sets it. `host`: see `load_node_files`.
    Raises CertificateError if the files cannot be used."""

    def __init__(
        self,
        directory: Path,
        cluster_id: str,
        node_id: str,
        now: Callable[[], dt.datetime] = utc_now,
        *,
        host: str = "",
    ) -> None:
        self.is_revoked: Callable[[int], bool] = lambda serial: False
        self._directory = directory
        self._own = Identity(cluster_id, Holder.NODE, node_id)
        self._now = now
        self._host = host
        self._stamp = self._look()
        self.files: NodeFiles = load_node_files(directory, self._own, now(), host)

    @property
    def accepting(self) -> ssl.SSLContext:
        """The context of connections that other nodes make."""
        return self.files.accepting

    @property
    def dialling(self) -> ssl.SSLContext:
        """The context of connections to other nodes."""
        return self.files.dialling

    @property
    def trusted(self) -> frozenset[bytes]:
        """The fingerprints of the authorities that are trusted now."""
        return self.files.trusted

    def look_again(self) -> bool:
        """Read the files if they have changed, or if an authority is trusted no longer. Return
        whether there is anything new. Raises CertificateError if the files cannot be used; then the
        present ones stay."""
        stamp, now = self._look(), self._now()
        if stamp == self._stamp and now < self.files.trust_changes_at:
            return False
        self.files = load_node_files(self._directory, self._own, now, self._host)
        self._stamp = stamp
        return True

    def refuse(self, certificate: bytes, node_id: str) -> WrongCertificate | None:
        """Return why a certificate (DER) does not prove that its holder is the node `node_id` of
        this cluster, or None if it does. TLS has checked who signed it, and when."""
        try:
            found = x509.load_der_x509_certificate(certificate)
        except ValueError as error:
            return WrongCertificate(Mismatch.NOT_A_NODE, f"its certificate is damaged: {error}")
        identity = identity_of(found)
        if identity is None or not is_node(found):
            who = identity.uri if identity else "an unknown identity"
            why = f"its certificate belongs to {who} and is not a node certificate"
            return WrongCertificate(Mismatch.NOT_A_NODE, why)
        if identity.cluster_id != self._own.cluster_id:
            why = f"its certificate belongs to cluster {identity.cluster_id!r}"
            return WrongCertificate(Mismatch.WRONG_CLUSTER, why)
        if identity.name != node_id:
            why = f"its certificate belongs to {identity.name!r}, not to {node_id!r}"
            return WrongCertificate(Mismatch.WRONG_NODE, why)
        if self.is_revoked(found.serial_number):
            why = f"its certificate {found.serial_number:x} is revoked; issue a new one"
            return WrongCertificate(Mismatch.REVOKED, why)
        return None

    def _look(self) -> _Stamp:
        return tuple(_stamp_of(path) for path in files_in(self._directory))


def _stamp_of(path: Path) -> tuple[int, int, int]:
    try:
        found = os.stat(path)
    except OSError:
        return (0, 0, 0)
    return (found.st_mtime_ns, found.st_size, found.st_ino)
