"""The certificate files of a node: a directory with `ca.crt`, `node.crt` and `node.key`.

`ca.crt` has the authorities that the node trusts (`coord.security.bundle`). `node.crt` begins with
the certificate of the node; certificates of intermediate authorities may follow. A node that signs
the certificates of new nodes also has `ca.key`.

Everything is checked when the files are read, so that a mistake is reported in one line that says
what to do, and not by a handshake that fails later."""

from __future__ import annotations

import datetime as dt
import ssl
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.x509.oid import ExtendedKeyUsageOID

from coord.security.bundle import Trusted, ends_at, pem_of, read_bundle, trusted_at
from coord.security.chains import leads_to
from coord.security.identity import NODE_NAME, PEER_USAGE, Holder, Identity, identity_in
from coord.security.key_pairs import load_key_pair
from coord.security.private_files import exposure_advice, is_exposed
from coord.textfiles import read_pem

ROOTS_FILE: Final = "ca.crt"
CERTIFICATE_FILE: Final = "node.crt"
KEY_FILE: Final = "node.key"
AUTHORITY_KEY_FILE: Final = "ca.key"

_USES: Final = (
    ExtendedKeyUsageOID.CLIENT_AUTH,
    ExtendedKeyUsageOID.SERVER_AUTH,
    x509.ObjectIdentifier(PEER_USAGE),
)
_RENEW: Final = "replace it (docs/operations/certificates.md)"


class CertificateError(Exception):
    """Certificate files that cannot be used. The text is one line that says what to do."""


@dataclass(frozen=True, slots=True)
class NodeFiles:
    """The files of a node as they were at one moment. `roots`, `certificate` and `key` are PEM;
    `roots` has only the authorities that were trusted then. `accepting` and `dialling` are the
    contexts of its connections to other nodes. `server_name` is the DNS name that it expects of the
    port for clients of other nodes; empty: the one in the address."""

    roots: bytes = field(repr=False)
    certificate: bytes = field(repr=False)
    server_name: str
    key: bytes = field(repr=False)
    serial: int
    expires_at: dt.datetime
    trusted: frozenset[bytes]  # the fingerprints of `roots`
    trust_changes_at: dt.datetime  # when the trust in one of `roots` ends
    accepting: ssl.SSLContext = field(repr=False)
    dialling: ssl.SSLContext = field(repr=False)


def load_node_files(directory: Path, identity: Identity, now: dt.datetime) -> NodeFiles:
    """Read and check the files of this node. Raises CertificateError."""
    texts = _read_all(directory)
    roots = _trusted_roots(directory / ROOTS_FILE, texts[ROOTS_FILE], now)
    path = directory / CERTIFICATE_FILE
    chain = _chain(path, texts[CERTIFICATE_FILE])
    _check_key(directory, chain[0], texts[KEY_FILE])
    _check_time(path, chain[0], now)
    _check_identity(path, chain[0], identity)
    _check_issuer(path, chain, roots)
    pem = pem_of(roots)
    files = NodeFiles(
        roots=pem,
        certificate=texts[CERTIFICATE_FILE],
        key=texts[KEY_FILE],
        server_name=NODE_NAME if NODE_NAME in _names_of(chain[0], x509.DNSName) else "",
        serial=chain[0].serial_number,
        expires_at=chain[0].not_valid_after_utc,
        trusted=frozenset(one.certificate.fingerprint(hashes.SHA256()) for one in roots),
        trust_changes_at=min(ends_at(one) for one in roots),
        accepting=_context(directory, pem, ssl.PROTOCOL_TLS_SERVER),
        dialling=_context(directory, pem, ssl.PROTOCOL_TLS_CLIENT),
    )
    if _read_all(directory) != texts:
        raise CertificateError(f"{directory}: the files changed while they were read; try again")
    return files


def _read_all(directory: Path) -> dict[str, bytes]:
    if not directory.is_dir():
        raise CertificateError(
            f"{directory}: there is no such directory; 'coord init' makes the certificates"
        )
    for name in (KEY_FILE, AUTHORITY_KEY_FILE):
        _check_private(directory / name)
    return {name: _read(directory / name) for name in (ROOTS_FILE, CERTIFICATE_FILE, KEY_FILE)}


def _read(path: Path) -> bytes:
    try:
        return read_pem(path)
    except FileNotFoundError:
        raise CertificateError(
            f"{path}: is missing; 'coord init' makes the certificates of a cluster"
        ) from None
    except OSError as error:
        raise CertificateError(f"{path}: cannot be read: {error.strerror}") from None


def _check_private(path: Path) -> None:
    """Refuse a private key that others can read."""
    try:
        found = path.stat()
    except OSError:
        return  # reading it says why
    if is_exposed(found):
        raise CertificateError(f"{path}: others can read this private key; {exposure_advice(path)}")


def _trusted_roots(path: Path, text: bytes, now: dt.datetime) -> tuple[Trusted, ...]:
    try:
        found = read_bundle(text)
    except ValueError as error:
        raise CertificateError(f"{path}: {error}") from None
    trusted = trusted_at(found, now)
    if not trusted:
        last = max(map(ends_at, found))
        raise CertificateError(
            f"{path}: no authority in it is trusted any more (the last until {_text(last)}, and "
            f"the clock says {_text(now)}); {_RENEW}, or set the clock"
        )
    return trusted


def _chain(path: Path, text: bytes) -> list[x509.Certificate]:
    try:
        return x509.load_pem_x509_certificates(text)
    except ValueError:
        raise CertificateError(f"{path}: is not a certificate in PEM; {_RENEW}") from None


def _check_key(directory: Path, certificate: x509.Certificate, text: bytes) -> None:
    path = directory / KEY_FILE
    try:
        key = serialization.load_pem_private_key(text, None)
    except TypeError:
        raise CertificateError(
            f"{path}: is encrypted, and a node cannot ask for a password; decrypt it"
        ) from None
    except ValueError:
        raise CertificateError(f"{path}: is not a private key in PEM; {_RENEW}") from None
    if key.public_key() != certificate.public_key():
        raise CertificateError(
            f"{path}: does not belong to {CERTIFICATE_FILE}; put the two files there that were "
            "made together"
        )


def _check_time(path: Path, certificate: x509.Certificate, now: dt.datetime) -> None:
    begins, ends = certificate.not_valid_before_utc, certificate.not_valid_after_utc
    if now < begins:
        raise CertificateError(
            f"{path}: is valid only from {_text(begins)} on, and the clock of this machine says "
            f"{_text(now)}; set the clock, or wait"
        )
    if now >= ends:
        raise CertificateError(
            f"{path}: expired at {_text(ends)}, and the clock of this machine says {_text(now)}; "
            f"{_RENEW}, or set the clock"
        )


def _check_identity(path: Path, certificate: x509.Certificate, wanted: Identity) -> None:
    found = identity_of(certificate)
    if found is None:
        raise CertificateError(
            f"{path}: does not say whose it is; it needs the URI {wanted.uri} among its names"
        )
    if found != wanted:
        raise CertificateError(
            f"{path}: belongs to {found.uri}, and this node is {wanted.uri}; put the certificate "
            "of this node there, or correct cluster_id or node_id"
        )
    missing = [use.dotted_string for use in _USES if use not in uses_of(certificate)]
    if missing:
        raise CertificateError(
            f"{path}: lacks the extended key usage {', '.join(missing)}, which nodes need; {_RENEW}"
        )


def _check_issuer(path: Path, chain: list[x509.Certificate], roots: tuple[Trusted, ...]) -> None:
    """Refuse a certificate unless a trusted authority has signed it, or one above it in the
    chain."""
    if not leads_to(chain, (root.certificate for root in roots)):
        raise CertificateError(
            f"{path}: no authority in {ROOTS_FILE} has signed it; put both files of the same "
            "cluster there"
        )


def identity_of(certificate: x509.Certificate) -> Identity | None:
    """Return the identity in a certificate, or None if it has none or several."""
    uris = _names_of(certificate, x509.UniformResourceIdentifier)
    found = [identity for uri in uris if (identity := identity_in(uri)) is not None]
    return found[0] if len(found) == 1 else None


def _names_of(
    certificate: x509.Certificate, kind: type[x509.DNSName | x509.UniformResourceIdentifier]
) -> list[str]:
    try:
        names = certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    except (x509.ExtensionNotFound, ValueError):
        return []
    return names.get_values_for_type(kind)


def uses_of(certificate: x509.Certificate) -> frozenset[x509.ObjectIdentifier]:
    """Return the extended key usages of a certificate."""
    try:
        uses = certificate.extensions.get_extension_for_class(x509.ExtendedKeyUsage).value
    except (x509.ExtensionNotFound, ValueError):
        return frozenset()
    return frozenset(uses)


def is_node(identity: Identity | None, uses: frozenset[x509.ObjectIdentifier]) -> bool:
    """Return whether a certificate lets its holder speak to nodes as a node."""
    return (
        identity is not None
        and identity.holder is Holder.NODE
        and x509.ObjectIdentifier(PEER_USAGE) in uses
    )


def _context(directory: Path, roots: bytes, protocol: int) -> ssl.SSLContext:
    """Return a context for connections between nodes. Names are not checked here, because the
    identity in the certificate is."""
    context = ssl.SSLContext(protocol)
    context.check_hostname = False
    context.verify_mode = ssl.CERT_REQUIRED
    context.minimum_version = ssl.TLSVersion.TLSv1_3
    if protocol == ssl.PROTOCOL_TLS_SERVER:
        context.num_tickets = 0  # each connection proves itself anew
    try:
        context.load_verify_locations(cadata=roots.decode("ascii"))
        load_key_pair(context, directory / CERTIFICATE_FILE, directory / KEY_FILE)
    except (ssl.SSLError, OSError) as error:
        raise CertificateError(f"{directory}: OpenSSL refuses the files: {error}") from None
    return context


def _text(moment: dt.datetime) -> str:
    return moment.astimezone(dt.UTC).strftime("%Y-%m-%d %H:%M:%S UTC")
