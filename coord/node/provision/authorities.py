"""The directory of the authority, and the change from one authority to the next.

`ca.crt` holds the authorities that everybody trusts, with the present one in front. `link.crt` is
there for some time after a change: the present authority, signed by the one before. Whoever knows
only the old one trusts new certificates through it. So the new files can be copied to one machine
after another, in any order, while everything runs."""

from __future__ import annotations

import datetime as dt
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from cryptography import x509

from coord.common.textfiles import read_pem
from coord.node.provision.layout import ProvisionError
from coord.security.authority import Authority, Signed
from coord.security.identity import Identity
from coord.security.private_files import PUBLIC, replace_file

ROOTS: Final = "ca.crt"
KEY: Final = "ca.key"
LINK: Final = "link.crt"


@dataclass(frozen=True, slots=True)
class Trust:
    """An authority with what goes along with it. `roots`: the content of ca.crt. `link`: a
    certificate behind each one that it signs; it may be empty."""

    authority: Authority
    roots: bytes
    link: bytes = b""

    @classmethod
    def create(cls, cluster_id: str) -> Trust:
        """Return a new authority."""
        authority = Authority.create(cluster_id)
        return cls(authority, authority.pem)

    @classmethod
    def load(cls, folder: Path) -> Trust:
        """Return the authority kept in a directory. Raises ProvisionError."""
        try:
            roots = read_pem(folder / ROOTS)
            authority = Authority.load(roots, read_pem(folder / KEY))
            link = read_pem(folder / LINK) if (folder / LINK).exists() else b""
        except OSError as error:
            raise ProvisionError(
                f"cannot read {error.filename} ({error.strerror}); signing certificates requires "
                "the CA's private key"
            ) from None
        except ValueError as error:
            raise ProvisionError(f"{folder} does not contain a valid CA: {error}") from None
        return cls(authority, roots, b"" if _has_ended(link) else link)

    def save(self, folder: Path) -> None:
        """Keep the authority in a directory."""
        folder.mkdir(mode=0o700, exist_ok=True)
        replace_file(folder / KEY, self.authority.key_pem)
        replace_file(folder / ROOTS, self.roots, PUBLIC)
        if self.link:
            replace_file(folder / LINK, self.link, PUBLIC)
        else:
            (folder / LINK).unlink(missing_ok=True)

    def issue(self, identity: Identity, hosts: tuple[str, ...], days: int) -> Signed:
        """Return a new key, and its certificate with the link behind it."""
        signed = self.authority.issue(identity, hosts, days=days)
        return Signed(signed.certificate + self.link, signed.key)

    def successor(self, cluster_id: str, keep: dt.timedelta) -> Trust:
        """Return a new authority. The present one stays trusted for the time `keep`."""
        until = dt.datetime.now(dt.UTC).replace(microsecond=0) + keep
        new = Authority.create(cluster_id)
        if not keep:
            return Trust(new, new.pem)
        mark = f"# trusted until {until.strftime('%Y-%m-%dT%H:%M:%SZ')}\n".encode()
        link = self.authority.vouch_for(new, until) + self.link
        return Trust(new, new.pem + mark + self.roots, link)


def _has_ended(link: bytes) -> bool:
    if not link:
        return True
    return x509.load_pem_x509_certificate(link).not_valid_after_utc <= dt.datetime.now(dt.UTC)
