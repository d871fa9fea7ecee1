"""The certificate files of a node: each mistake is one line that says what to do."""

from __future__ import annotations

import datetime as dt
import os
import re
from collections.abc import Callable
from pathlib import Path

import pytest
from cryptography.hazmat.primitives import serialization

from coord.security.authority import Signed
from coord.security.identity import Holder, Identity
from coord.security.node_files import CertificateError, load_node_files
from tests.support.secure_nodes import CLUSTER, Certificates

N1 = Identity(CLUSTER, Holder.NODE, "n1")
HOUR = dt.timedelta(hours=1)


@pytest.fixture
def certificates() -> Certificates:
    return Certificates.create()


def now() -> dt.datetime:
    return dt.datetime.now(dt.UTC)


def put(folder: Path, signed: Signed) -> None:
    (folder / "node.crt").write_bytes(signed.certificate)
    (folder / "node.key").write_bytes(signed.key)


def encrypted(pem: bytes) -> bytes:
    key = serialization.load_pem_private_key(pem, None)
    return key.private_bytes(
        serialization.Encoding.PEM,
        serialization.PrivateFormat.PKCS8,
        serialization.BestAvailableEncryption(b"x"),
    )


Spoil = Callable[[Path, Certificates], object]
MISTAKES: dict[str, tuple[Spoil, str]] = {
    "missing": (
        lambda d, c: (d / "node.crt").unlink(),
        r"node\.crt: is missing; create the certificates with 'coord init'",
    ),
    "no PEM": (
        lambda d, c: (d / "node.crt").write_bytes(b"x"),
        r"node\.crt: is not a PEM certificate",
    ),
    "no key": (
        lambda d, c: (d / "node.key").write_bytes(b"x"),
        r"node\.key: is not a PEM private key",
    ),
    "locked": (
        lambda d, c: (d / "node.key").write_bytes(encrypted((d / "node.key").read_bytes())),
        r"node\.key: is encrypted",
    ),
    "other key": (
        lambda d, c: (d / "node.key").write_bytes(c.issue(Holder.NODE, "n1").key),
        r"node\.key: does not match node\.crt",
    ),
    "readable": (lambda d, c: (d / "node.key").chmod(0o644), r"or run: chmod 600 /.*/node\.key$"),
    "readable authority": (
        lambda d, c: ((d / "ca.key").write_bytes(b"x"), (d / "ca.key").chmod(0o640)),
        r"or run: chmod 600 /.*/ca\.key$",
    ),
    "expired": (
        lambda d, c: put(d, c.issue_for(Holder.NODE, "n1", -2 * HOUR, -HOUR)),
        r"node\.crt: expired at .*this machine's clock says .*replace it",
    ),
    "clock an hour behind": (
        lambda d, c: put(d, c.issue_for(Holder.NODE, "n1", HOUR, 2 * HOUR)),
        r"node\.crt: is not valid until .*, and this machine's clock .*correct the clock, or wait",
    ),
    "other node": (
        lambda d, c: put(d, c.issue(Holder.NODE, "n2")),
        r"belongs to coord://secured/node/n2, but this node is coord://secured/node/n1",
    ),
    "other cluster": (
        lambda d, c: put(d, Certificates(c.authority, "b").issue(Holder.NODE, "n1")),
        r"belongs to coord://b/node/n1",
    ),
    "a user's": (
        lambda d, c: put(d, c.issue(Holder.USER, "n1")),
        r"belongs to coord://secured/user/n1",
    ),
    "other authority": (
        lambda d, c: put(d, Certificates.create().issue(Holder.NODE, "n1")),
        r"is not signed by any CA in ca\.crt",
    ),
    "is not signed by any CA": (
        lambda d, c: (d / "ca.crt").write_bytes(b""),
        "it contains no certificate",
    ),
    "authority out of trust": (
        lambda d, c: (d / "ca.crt").write_bytes(
            b"# trusted until 2020-01-31T00:00:00Z\n" + c.authority.pem
        ),
        r"none of its CAs is still trusted \(the last was trusted until 2020-01-31 00:00:00 UTC",
    ),
    "bad line": (
        lambda d, c: (d / "ca.crt").write_bytes(b"# trusted until May\n" + c.authority.pem),
        "is not a valid time; use the form '# trusted until 2027-01-31T00:00:00Z'",
    ),
}


@pytest.mark.parametrize("mistake", MISTAKES)
def test_mistakes(tmp_path: Path, certificates: Certificates, mistake: str) -> None:
    spoil, words = MISTAKES[mistake]
    folder = certificates.write(tmp_path / "tls", "n1")
    load_node_files(folder, N1, now())
    spoil(folder, certificates)
    with pytest.raises(CertificateError) as refused:
        load_node_files(folder, N1, now())
    line = str(refused.value)
    assert re.search(words, line), line
    assert "\n" not in line
    assert "PRIVATE KEY" not in line


def test_no_directory(tmp_path: Path) -> None:
    with pytest.raises(
        CertificateError, match="no such directory; create the certificates with 'coord init'"
    ):
        load_node_files(tmp_path / "none", N1, now())


@pytest.mark.skipif(os.geteuid() == 0, reason="root reads everything")
def test_an_unreadable_file(tmp_path: Path, certificates: Certificates) -> None:
    folder = certificates.write(tmp_path / "tls", "n1")
    (folder / "node.key").chmod(0)
    with pytest.raises(CertificateError, match=r"node\.key: cannot be read: Permission denied"):
        load_node_files(folder, N1, now())


def test_the_trust_in_an_authority_ends(tmp_path: Path, certificates: Certificates) -> None:
    folder = certificates.write(tmp_path / "tls", "n1")
    old = Certificates.create().authority.pem
    until = now().replace(microsecond=0) + HOUR
    mark = f"# kept for a while\n# trusted until {until.isoformat()}\n".encode()
    (folder / "ca.crt").write_bytes(certificates.authority.pem + mark + old)
    files = load_node_files(folder, N1, now())
    assert files.roots == certificates.authority.pem + old
    assert files.trust_changes_at == until
    assert load_node_files(folder, N1, until).roots == certificates.authority.pem
    assert "PRIVATE" not in repr(files)
