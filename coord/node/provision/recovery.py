"""The way back in for an administrator who is locked out, on the machine of a node.

Whoever may change the configuration of a node owns the cluster anyway. The cluster makes the
token valid whose hash stands in the configuration of a node."""

from __future__ import annotations

import re
from dataclasses import replace
from pathlib import Path
from typing import Any, Final

from cryptography import x509

from coord.common.textfiles import parse_toml, read_pem, read_text
from coord.node.provision.layout import ProvisionError
from coord.security.authority import Authority
from coord.security.credentials import Credentials, save_credentials
from coord.security.identity import Holder, Identity
from coord.security.node_files import AUTHORITY_KEY_FILE, ROOTS_FILE
from coord.security.private_files import replace_file
from coord.security.tokens import TokenKind, fingerprint_of, new_token

_ADMIN: Final = "admin"
_SETTING: Final = re.compile(r"^admin_token_hash\s*=.*$", re.MULTILINE)


def recover_admin(configuration: Path, out: Path) -> None:
    """Make new credentials for the administrator, and put the hash of their token into the
    configuration of a node. Raises ProvisionError."""
    if out.exists():
        raise ProvisionError(f"{out} already exists; choose another file with --out")
    try:
        text = read_text(configuration)
        settings = parse_toml(text)
    except OSError as error:
        raise ProvisionError(f"{configuration} cannot be read: {error.strerror}") from None
    except ValueError:
        raise ProvisionError(
            f"{configuration} is not valid TOML; pass a node's configuration file"
        ) from None
    if "tls_dir" not in settings:
        raise ProvisionError(f"{configuration} has no tls_dir: the node is not secured")
    folder = configuration.parent / str(settings["tls_dir"])
    try:
        roots = read_pem(folder / ROOTS_FILE)
        token = new_token(TokenKind.ACCESS, fingerprint_of(x509.load_pem_x509_certificate(roots)))
        credentials = Credentials(
            token=token.text, roots=roots, endpoints=_endpoints(settings.get("members", ()))
        )
        if settings.get("client_certificates"):
            credentials = _with_certificate(credentials, folder, str(settings.get("cluster_id")))
    except OSError as error:
        raise ProvisionError(f"{error.filename} cannot be read: {error.strerror}") from None
    except ValueError as error:
        raise ProvisionError(f"the certificates in {folder} cannot be used: {error}") from None
    line = f'admin_token_hash = "{token.secret_hash.hex()}"'
    changed, found = _SETTING.subn(line, text, count=1)
    save_credentials(out, credentials)
    replace_file(configuration, (changed if found else f"{line}\n{text}").encode())


def _with_certificate(credentials: Credentials, folder: Path, cluster_id: str) -> Credentials:
    if not (folder / AUTHORITY_KEY_FILE).exists():
        raise ProvisionError(
            f"the cluster requires client certificates, but {folder} has no CA key to sign one; "
            f"copy authority/{AUTHORITY_KEY_FILE} there from the directory of `coord init`, run "
            "this command again, and delete the copy"
        )
    authority = Authority.load(credentials.roots, read_pem(folder / AUTHORITY_KEY_FILE))
    signed = authority.issue(Identity(cluster_id, Holder.USER, _ADMIN))
    return replace(credentials, certificate=signed.certificate, key=signed.key)


def _endpoints(members: Any) -> str:
    """Return the addresses for clients in the setting `members`, however it is written."""
    if isinstance(members, str):
        members = members.split(";")
    found = []
    for member in members:
        if isinstance(member, dict):
            found.append(str(member.get("client_address", "")))
        else:
            found.append(str(member).rpartition(",")[2].strip())
    return ",".join(one for one in found if one)
