"""The certificate files of a node: a directory with `ca.crt`, `node.crt` and `node.key`.

`ca.crt` has the authorities that the node trusts (`coord.security.bundle`). `node.crt` begins with
the certificate of the node; certificates of intermediate authorities may follow. A node that signs
the certificates of new nodes also has `ca.key`. A Kubernetes TLS secret works as it is mounted,
with `tls.crt` and `tls.key` in place of `node.crt` and `node.key`.

Everything is checked when the files are read, so that a mistake is reported in one line that says
what to do, and not by a handshake that fails later."""

from __future__ import annotations

import datetime as dt
import ipaddress
import os
import ssl
from dataclasses import field
from pathlib import Path
from typing import Any, Final

from cryptography import x509
from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.x509.oid import ExtendedKeyUsageOID

from coord.common.records import dataclass
from coord.common.textfiles import read_pem
from coord.security.bundle import Trusted, ends_at, pem_of, read_bundle, trusted_at
from coord.security.chains import trust_path
from coord.security.identity import NODE_NAME, Holder, Identity, identity_in
from coord.security.key_pairs import load_key_pair
from coord.security.legacy_usage import has_legacy_usage
from coord.security.private_files import exposure_advice, is_exposed
from coord.security.tls_support import handshake_problem, path_problem

ROOTS_FILE: Final = "ca.crt"
CERTIFICATE_FILE: Final = "node.crt"
KEY_FILE: Final = "node.key"
AUTHORITY_KEY_FILE: Final = "ca.key"
SECRET_CERTIFICATE_FILE: Final = "tls.crt"
SECRET_KEY_FILE: Final = "tls.key"

_USES: Final = {
    ExtendedKeyUsageOID.SERVER_AUTH: "serverAuth",
    ExtendedKeyUsageOID.CLIENT_AUTH: "clientAuth",
}
_RENEW: Final = "replace it (docs/operations/certificates.md)"


class CertificateError(Exception):
    """Certificate files that cannot be used. The text is one line that says what to do."""


@dataclass(frozen=True, slots=True)
class NodeFiles:
    """The files of a node as they were at one moment. `roots`, `certificate` and `key` are PEM;
    `roots` has only the authorities that were trusted then. `accepting` and `dialling` are the
    contexts of its connections to other nodes. `server_name` is the DNS name that it expects of the
    port for clients of other nodes; empty: the one in the address.
    `is_legacy`: see `has_legacy_usage`. `is_secret`: see `is_tls_secret`."""

    roots: bytes = field(repr=False)
    certificate: bytes = field(repr=False)
    server_name: str
    key: bytes = field(repr=False)
    serial: int
    is_legacy: bool
    is_secret: bool
    begins_at: dt.datetime
    expires_at: dt.datetime
    trusted: frozenset[bytes]  # the fingerprints of `roots`
    trust_changes_at: dt.datetime  # when the trust in one of `roots` ends
    accepting: ssl.SSLContext = field(repr=False)
    dialling: ssl.SSLContext = field(repr=False)


def is_tls_secret(directory: Path) -> bool:
    """Return whether a directory is a Kubernetes TLS secret. A node never writes to one."""
    has_own = os.path.exists(directory / CERTIFICATE_FILE)
    return not has_own and os.path.exists(directory / SECRET_CERTIFICATE_FILE)


def files_in(directory: Path) -> tuple[Path, Path, Path]:
    """Return the paths of the trusted CAs, the node's certificate and its key."""
    roots = directory / ROOTS_FILE
    if is_tls_secret(directory):
        return roots, directory / SECRET_CERTIFICATE_FILE, directory / SECRET_KEY_FILE
    return roots, directory / CERTIFICATE_FILE, directory / KEY_FILE


def load_node_files(
    directory: Path, identity: Identity, now: dt.datetime, host: str = ""
) -> NodeFiles:
    """Read and check the files of this node. `host` is where other nodes reach its client port, if
    there are any. Raises CertificateError."""
    roots_path, path, key_path = paths = files_in(directory)
    roots_text, certificate, key = texts = _read_all(*paths)
    roots = _trusted_roots(roots_path, roots_text, now)
    chain = _chain(path, certificate)
    leaf, pem = chain[0], pem_of(roots)
    _check_key(key_path, key, path, leaf)
    _check_time(path, leaf, now)
    _check_identity(path, leaf, identity)
    _check_names(path, leaf, host)
    _check_issuer(path, chain, roots)
    files = NodeFiles(
        roots=pem,
        certificate=certificate,
        key=key,
        server_name=NODE_NAME if _is_valid_for(leaf, NODE_NAME) else "",
        serial=leaf.serial_number,
        is_legacy=has_legacy_usage(leaf),
        is_secret=path.name == SECRET_CERTIFICATE_FILE,
        begins_at=leaf.not_valid_before_utc,
        expires_at=leaf.not_valid_after_utc,
        trusted=frozenset(one.certificate.fingerprint(hashes.SHA256()) for one in roots),
        trust_changes_at=min(ends_at(one) for one in roots),
        accepting=_context(path, key_path, pem, ssl.PROTOCOL_TLS_SERVER),
        dialling=_context(path, key_path, pem, ssl.PROTOCOL_TLS_CLIENT),
    )
    if _read_all(*paths) != texts:
        raise CertificateError(
            f"{directory}: the files changed while they were being read; try again"
        )
    if problem := handshake_problem(files.accepting, files.dialling):
        raise CertificateError(
            f"{path}: a test handshake with this certificate chain failed ({problem}); {_RENEW}"
        )
    return files


def _read_all(roots: Path, certificate: Path, key: Path) -> tuple[bytes, bytes, bytes]:
    directory = roots.parent
    if not directory.is_dir():
        raise CertificateError(
            f"{directory}: no such directory; create the certificates with 'coord init'"
        )
    for path in (key, directory / AUTHORITY_KEY_FILE):
        _check_private(path)
    return _read(roots), _read(certificate), _read(key)


def _read(path: Path) -> bytes:
    try:
        return read_pem(path)
    except FileNotFoundError:
        raise CertificateError(
            f"{path}: is missing; create the certificates with 'coord init'"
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
        raise CertificateError(
            f"{path}: this private key is readable by other users; {exposure_advice(path)}"
        )


def _trusted_roots(path: Path, text: bytes, now: dt.datetime) -> tuple[Trusted, ...]:
    try:
        found = read_bundle(text)
    except ValueError as error:
        raise CertificateError(f"{path}: {error}") from None
    trusted = trusted_at(found, now)
    if not trusted:
        last = max(map(ends_at, found))
        raise CertificateError(
            f"{path}: none of its CAs is still trusted (the last was trusted until {_text(last)}, "
            f"and the clock says {_text(now)}); {_RENEW}, or correct the clock"
        )
    return trusted


def _chain(path: Path, text: bytes) -> list[x509.Certificate]:
    try:
        chain = x509.load_pem_x509_certificates(text)
        for certificate in chain:
            _ = certificate.extensions  # parsed on first use
    except ValueError, x509.DuplicateExtension, x509.UnsupportedGeneralNameType:
        raise CertificateError(f"{path}: is not a PEM certificate; {_RENEW}") from None
    return chain


def _check_key(path: Path, text: bytes, leaf_path: Path, leaf: x509.Certificate) -> None:
    try:
        key = serialization.load_pem_private_key(text, None)
    except TypeError:
        raise CertificateError(
            f"{path}: is encrypted, and a node cannot prompt for a password; decrypt it"
        ) from None
    except ValueError:
        raise CertificateError(f"{path}: is not a PEM private key; {_RENEW}") from None
    except UnsupportedAlgorithm:
        raise CertificateError(f"{path}: is not an RSA, P-256 or P-384 key; {_RENEW}") from None
    if not _has_key(leaf, key.public_key()):
        raise CertificateError(
            f"{path}: does not match {leaf_path.name}; use a matching pair, with the node's "
            "certificate first in its file"
        )


def _has_key(certificate: x509.Certificate, key: object) -> bool:
    try:
        return certificate.public_key() == key
    except UnsupportedAlgorithm, ValueError:
        return False


def _check_time(path: Path, certificate: x509.Certificate, now: dt.datetime) -> None:
    begins, ends = certificate.not_valid_before_utc, certificate.not_valid_after_utc
    if now < begins:
        raise CertificateError(
            f"{path}: is not valid until {_text(begins)}, and this machine's clock says "
            f"{_text(now)}; correct the clock, or wait"
        )
    if now >= ends:
        raise CertificateError(
            f"{path}: expired at {_text(ends)}, and this machine's clock says {_text(now)}; "
            f"{_RENEW}, or correct the clock"
        )


def _check_identity(path: Path, certificate: x509.Certificate, wanted: Identity) -> None:
    found = identity_of(certificate)
    if found is None:
        raise CertificateError(
            f"{path}: has no identity; add the URI {wanted.uri} to its subject alternative names"
        )
    if found != wanted:
        raise CertificateError(
            f"{path}: belongs to {found.uri}, but this node is {wanted.uri}; install this node's "
            "certificate, or correct cluster_id or node_id"
        )
    missing = [name for use, name in _USES.items() if not _allows(certificate, use)]
    if missing:
        raise CertificateError(
            f"{path}: lacks the extended key usage {' and '.join(missing)}; nodes are both servers "
            "and clients, so request both (in cert-manager: 'server auth' and 'client auth')"
        )


def _check_names(path: Path, certificate: x509.Certificate, host: str) -> None:
    if host and not (_is_valid_for(certificate, NODE_NAME) or _is_valid_for(certificate, host)):
        raise CertificateError(
            f"{path}: is valid for neither {NODE_NAME} nor {host}, so other nodes cannot forward "
            f"calls to this one; add {NODE_NAME} to its DNS names"
        )


def _is_valid_for(certificate: x509.Certificate, host: str) -> bool:
    try:
        return ipaddress.ip_address(host.strip("[]")) in _names_of(certificate, x509.IPAddress)
    except ValueError:
        host = host.lower().rstrip(".")
    matching = (host, f"*.{host.partition('.')[2]}")
    return any(one.lower().rstrip(".") in matching for one in _names_of(certificate, x509.DNSName))


def _check_issuer(path: Path, chain: list[x509.Certificate], roots: tuple[Trusted, ...]) -> None:
    """Refuse a chain that does not lead to a trusted CA, or that TLS cannot use."""
    found = trust_path(chain, [root.certificate for root in roots])
    if not found:
        raise CertificateError(
            f"{path}: is not signed by any CA in {ROOTS_FILE}; use files from the same cluster, "
            "and append any intermediate certificates to this one"
        )
    if problem := path_problem(found):
        raise CertificateError(f"{path}: {problem}; {_RENEW}")


def identity_of(certificate: x509.Certificate) -> Identity | None:
    """Return the identity in a certificate, or None if it has none or several."""
    uris = _names_of(certificate, x509.UniformResourceIdentifier)
    found = [identity for uri in uris if (identity := identity_in(uri)) is not None]
    return found[0] if len(found) == 1 else None


def _names_of(certificate: x509.Certificate, kind: Any) -> list[Any]:
    try:
        names = certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    except x509.ExtensionNotFound, ValueError:
        return []
    return list(names.get_values_for_type(kind))


def _uses_of(certificate: x509.Certificate) -> frozenset[x509.ObjectIdentifier] | None:
    """Return the extended key usages of a certificate, or None if it does not restrict them."""
    try:
        uses = certificate.extensions.get_extension_for_class(x509.ExtendedKeyUsage).value
    except x509.ExtensionNotFound:
        return None
    except ValueError:
        return frozenset()
    return frozenset(uses)


def _allows(certificate: x509.Certificate, use: x509.ObjectIdentifier) -> bool:
    uses = _uses_of(certificate)
    return uses is None or use in uses


def is_node(certificate: x509.Certificate) -> bool:
    """Return whether a certificate lets its holder act as a node. Its only identity must be a
    node's, and it must be valid for servers."""
    identity = identity_of(certificate)
    return (
        identity is not None
        and identity.holder is Holder.NODE
        and _allows(certificate, ExtendedKeyUsageOID.SERVER_AUTH)
    )


def _context(certificate: Path, key: Path, roots: bytes, protocol: int) -> ssl.SSLContext:
    """Return a context for connections between nodes. Names are not checked here, because the
    identity in the certificate is."""
    context = ssl.SSLContext(protocol)
    context.check_hostname = False
    context.verify_mode = ssl.CERT_REQUIRED
    # As in gRPC and Go, an intermediate in ca.crt is a trust anchor even without its root.
    context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN
    context.minimum_version = ssl.TLSVersion.TLSv1_3
    if protocol == ssl.PROTOCOL_TLS_SERVER:
        context.num_tickets = 0  # each connection proves itself anew
    try:
        context.load_verify_locations(cadata=roots.decode("ascii"))
        load_key_pair(context, certificate, key)
    except (ssl.SSLError, OSError) as error:
        raise CertificateError(f"{certificate}: rejected by OpenSSL: {error}; {_RENEW}") from None
    return context


def _text(moment: dt.datetime) -> str:
    return moment.astimezone(dt.UTC).strftime("%Y-%m-%d %H:%M:%S UTC")
