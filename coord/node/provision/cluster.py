"""The directory that `coord init` makes, and what can be done with it later.

authority/          the certificate and the key of the authority
NODE/coord.toml     the configuration of a node
NODE/tls/           its certificates
NODE/data/          only for the first node: its permission to found the cluster
admin.credentials   what the administrator shows to the cluster
release.key         the secret with which workers sign and encrypt their releases
users/              further certificates of people and programs
cluster.json        the nodes and their addresses
"""

from __future__ import annotations

import datetime as dt
import os
import re
import shutil
import tempfile
from collections.abc import Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Final

from coord.common.textfiles import read_text
from coord.node.provision.authorities import KEY, ROOTS, Trust
from coord.node.provision.configuration import (
    CONFIGURATION_FILE,
    TLS_DIRECTORY,
    NodeConfiguration,
)
from coord.node.provision.layout import ClusterPlan, NodePlan, ProvisionError, check_plan, plan_in
from coord.security.authority import CERTIFICATE_DAYS
from coord.security.credentials import (
    Credentials,
    CredentialsError,
    load_credentials,
    save_credentials,
)
from coord.security.identity import Holder, Identity
from coord.security.private_files import PUBLIC, replace_file
from coord.security.release_key import RELEASE_KEY_FILE, ensure_release_key, new_release_key
from coord.security.tokens import TokenKind, fingerprint_of, new_token, token_in
from coord.storage.wal.bootstrap import BOOTSTRAP_NAME, BOOTSTRAP_TEXT

ADMIN: Final = "admin"
CREDENTIALS: Final = "admin.credentials"
CERTIFICATE, PRIVATE_KEY = "node.crt", "node.key"
_AUTHORITY, _USERS, _RECORD = "authority", "users", "cluster.json"
# Without this marker, `coord init` of the oldest supported release issues the legacy key usage.
_STANDARD: Final = "standard-certificates"
_STANDARD_NOTE: Final = b"Node certificates of this cluster do not need the legacy key usage.\n"
_SUFFIX: Final = ".credentials"
_TAKEN: Final = frozenset({_AUTHORITY, _USERS, _RECORD, CREDENTIALS, RELEASE_KEY_FILE})
USER_RULE: Final = (
    "1 to 64 letters, digits, '.', '_', '@' or '-', beginning with a letter or a digit"
)
_USER: Final = re.compile(r"[A-Za-z0-9][A-Za-z0-9._@-]{0,63}")


@dataclass(frozen=True, slots=True)
class ClusterFiles:
    """The files of a cluster. Use `create` or `open_files`."""

    directory: Path
    plan: ClusterPlan
    days: int = CERTIFICATE_DAYS

    @property
    def credentials(self) -> Path:
        """The file that makes its reader the administrator."""
        return self.directory / CREDENTIALS

    @property
    def release_key(self) -> Path:
        """The file with the workers' secret, which no node gets."""
        return self.directory / RELEASE_KEY_FILE

    def add_release_key(self) -> bool:
        """Create the workers' secret if it is missing. Return whether it was."""
        if self.release_key.exists():
            return False
        try:
            ensure_release_key(self.release_key)
        except OSError as error:
            raise ProvisionError(f"cannot create {self.release_key}: {error.strerror}") from None
        return True

    def configuration_of(self, node_id: str) -> Path:
        """Return the configuration of a node."""
        return self.directory / node_id / CONFIGURATION_FILE

    def certificates_of(self, node_id: str) -> Path:
        """Return the directory with the certificates of a node."""
        return self.directory / node_id / TLS_DIRECTORY

    @property
    def first_data_directory(self) -> Path:
        """The data directory into which `create` writes the permission to found the cluster."""
        return self.directory / self.plan.nodes[0].node_id / "data"

    def add(self, node: NodePlan) -> ClusterFiles:
        """Make the files of one more node. It still has to become a member."""
        plan = self.plan.with_node(node)
        _check_names(plan.nodes)
        if (self.directory / node.node_id).exists():
            raise ProvisionError(
                f"{self.directory / node.node_id} already exists; move or delete it first"
            )
        grown = replace(self, plan=plan)
        grown._write_node(node, self._trust(), self.admin_token_hash())
        grown._write_record()
        return grown

    def remove(self, node_id: str) -> None:
        """Remove the files of a node, which has to have left the cluster."""
        left = tuple(node for node in self.plan.nodes if node.node_id != node_id)
        replace(self, plan=replace(self.plan, nodes=left))._write_record()
        shutil.rmtree(self.directory / node_id, ignore_errors=True)

    def renew(self) -> None:
        """Replace all certificates. The authority stays."""
        self._renew(self._trust(), self._admin_token())

    def replace_authority(self, keep: dt.timedelta) -> None:
        """Replace the authority and all certificates. Everybody accepts the old one for the time
        `keep` as well."""
        token = self._admin_token()  # if it is missing, nothing is changed
        trust = self._trust().successor(self.plan.cluster_id, keep)
        trust.save(self.directory / _AUTHORITY)
        self._renew(trust, token)

    def without_key_on_nodes(self) -> ClusterFiles:
        """Delete the CA's key from the nodes' directories, and keep it out of them from now on."""
        self._trust()  # their copies must not be the last ones
        offline = replace(self, plan=replace(self.plan, offline_authority=True))
        offline._write_record()
        for node in self.plan.nodes:
            (self.certificates_of(node.node_id) / KEY).unlink(missing_ok=True)
        return offline

    def with_extra_hosts(self, hosts: tuple[str, ...]) -> ClusterFiles:
        """Replace the extra hosts of the node certificates that are issued from now on."""
        changed = replace(self, plan=replace(self.plan, extra_hosts=hosts))
        changed._write_record()
        return changed

    def certify_user(self, name: str) -> Path:
        """Make a file with a certificate for a user, and return its path."""
        if not _USER.fullmatch(name):
            raise ProvisionError(f"invalid user name {name!r}; use {USER_RULE}")
        path = self.directory / _USERS / f"{name}{_SUFFIX}"
        if path.exists():
            raise ProvisionError(
                f"{path} already exists; move or delete it to create a new certificate"
            )
        save_credentials(path, self._credentials(name, self._trust()))
        return path

    def admin_token_hash(self) -> str:
        """Return the hash of the administrator's token, as configurations have it."""
        return token_in(self._admin_token()).secret_hash.hex()

    def _admin_token(self) -> str:
        try:
            token = load_credentials(self.credentials).token
        except CredentialsError as error:
            raise ProvisionError(str(error)) from None
        if not token:
            raise ProvisionError(f"{self.credentials} has no token; restore the original file")
        return token

    def _trust(self) -> Trust:
        return Trust.load(self.directory / _AUTHORITY)

    def _renew(self, trust: Trust, token: str) -> None:
        for node in self.plan.nodes:
            self._write_certificates(node, trust)
        self._write_marker()
        self._write_admin(trust, token)
        for path in (self.directory / _USERS).glob(f"*{_SUFFIX}"):
            save_credentials(path, self._credentials(path.name.removesuffix(_SUFFIX), trust))

    def _write_all(self) -> None:
        trust = Trust.create(self.plan.cluster_id)
        token = new_token(TokenKind.ACCESS, fingerprint_of(trust.authority.certificate))
        trust.save(self.directory / _AUTHORITY)
        for node in self.plan.nodes:
            self._write_node(node, trust, token.secret_hash.hex())
        self._write_marker()
        self._write_admin(trust, token.text)
        replace_file(self.release_key, new_release_key())
        self._write_record()

    def _write_node(self, node: NodePlan, trust: Trust, admin_token_hash: str) -> None:
        path = self.configuration_of(node.node_id)
        path.parent.mkdir(mode=0o700)
        listen, peer_listen = node.listens
        configuration = NodeConfiguration(
            self.plan.cluster_id,
            node.node_id,
            tuple(one.as_setting for one in self.plan.nodes),
            listen,
            peer_listen,
            self.plan.client_certificates,
            admin_token_hash,
        )
        replace_file(path, configuration.text().encode())
        self._write_certificates(node, trust)

    def _write_certificates(self, node: NodePlan, trust: Trust) -> None:
        folder = self.certificates_of(node.node_id)
        folder.mkdir(mode=0o700, parents=True, exist_ok=True)
        identity = Identity(self.plan.cluster_id, Holder.NODE, node.node_id)
        hosts = (node.host, *self.plan.extra_hosts)
        signed = trust.issue(identity, hosts, self.days)
        replace_file(folder / ROOTS, trust.roots, PUBLIC)
        replace_file(folder / PRIVATE_KEY, signed.key)
        replace_file(folder / CERTIFICATE, signed.certificate, PUBLIC)
        if not self.plan.offline_authority:
            replace_file(folder / KEY, trust.authority.key_pem)

    def _write_admin(self, trust: Trust, token: str) -> None:
        fingerprint = fingerprint_of(trust.authority.certificate)
        text = replace(token_in(token), fingerprint=fingerprint).text
        save_credentials(self.credentials, replace(self._credentials(ADMIN, trust), token=text))

    def _credentials(self, user: str, trust: Trust) -> Credentials:
        signed = trust.issue(Identity(self.plan.cluster_id, Holder.USER, user), (), self.days)
        return Credentials(
            roots=trust.roots,
            certificate=signed.certificate,
            key=signed.key,
            endpoints=self.plan.endpoints,
        )

    def _write_marker(self) -> None:
        replace_file(self.directory / _AUTHORITY / _STANDARD, _STANDARD_NOTE, PUBLIC)

    def _write_record(self) -> None:
        replace_file(self.directory / _RECORD, self.plan.as_json().encode(), PUBLIC)


def create(
    directory: Path, plan: ClusterPlan, days: int = CERTIFICATE_DAYS, *, bootstrap: bool = True
) -> ClusterFiles:
    """Make the files of a new cluster: all of them or none. With `bootstrap`, the first node gets
    the permission to found it. Raises ProvisionError."""
    check_plan(plan)
    _check_names(plan.nodes)
    if directory.exists() and (not directory.is_dir() or any(directory.iterdir())):
        raise ProvisionError(f"{directory} is not empty; choose a new directory")
    directory.parent.mkdir(parents=True, exist_ok=True)
    unfinished = Path(tempfile.mkdtemp(prefix=f".{directory.name}-", dir=directory.parent))
    try:
        files = ClusterFiles(unfinished, plan, days)
        files._write_all()
        if bootstrap:
            files.first_data_directory.mkdir(mode=0o700)
            replace_file(files.first_data_directory / BOOTSTRAP_NAME, BOOTSTRAP_TEXT)
        os.replace(unfinished, directory)
    except BaseException:
        shutil.rmtree(unfinished, ignore_errors=True)
        raise
    return ClusterFiles(directory, plan, days)


def open_files(directory: Path, days: int = CERTIFICATE_DAYS) -> ClusterFiles | None:
    """Return the files in a directory, or None if no cluster was set up there. Raises
    ProvisionError."""
    path = directory / _RECORD
    try:
        return ClusterFiles(directory, plan_in(read_text(path)), days)
    except FileNotFoundError, NotADirectoryError:
        return None
    except ValueError, KeyError, TypeError:
        raise ProvisionError(f"{path} was not created by this version of `coord init`") from None


def _check_names(nodes: Sequence[NodePlan]) -> None:
    for node in nodes:
        if node.node_id.lower() in _TAKEN:
            raise ProvisionError(f"the node id {node.node_id!r} is reserved; choose another")
