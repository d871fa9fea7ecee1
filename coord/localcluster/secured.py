"""The certificates and credentials of a local cluster that is secured: the folder `security`, which
is laid out as `coord init` does it."""

from __future__ import annotations

import shutil
from pathlib import Path
from typing import Final

from coord.localcluster.errors import LocalClusterError
from coord.localcluster.launch import Setting
from coord.localcluster.state import ClusterState, NodeLayout
from coord.node.provision.layout import ClusterPlan, NodePlan, ProvisionError
from coord.security.channels import Pem, Security
from coord.security.credentials import Credentials, load_credentials

# Loaded on first use, because cryptography slows down `coord --help`.
lazy from coord.node.provision.cluster import ClusterFiles, create, open_files


class SecuredCluster:
    """The files of one cluster, in its own directory."""

    def __init__(self, directory: Path) -> None:
        self._folder = directory / "security"

    @property
    def credentials_file(self) -> Path:
        """The file with which commands and clients are the administrator."""
        return self._folder / "admin.credentials"

    def prepare(self, cluster: ClusterState) -> None:
        """Make what is missing: everything at first, later the files of a new node."""
        try:
            files = self._files()
            if files is None:
                nodes = tuple(_plan_of(node) for node in cluster.nodes)
                create(self._folder, ClusterPlan(cluster.cluster_id, nodes), bootstrap=False)
                return
            files.add_release_key()
            known = {node.node_id for node in files.plan.nodes}
            for node in cluster.nodes:
                if node.node_id not in known:
                    files = files.add(_plan_of(node))
        except ProvisionError as error:
            raise LocalClusterError(str(error)) from None

    def settings_of(self, node_id: str) -> dict[str, Setting]:
        """Return the settings that secure a node."""
        files = self._files()
        if files is None:
            raise LocalClusterError(f"{self._folder} is missing; remove the cluster with --wipe")
        return {
            "tls_dir": str(files.certificates_of(node_id)),
            "admin_token_hash": files.admin_token_hash(),
        }

    def forget(self, node_id: str) -> None:
        """Remove the files of a node that has left."""
        files = self._files()
        if files is not None:
            files.remove(node_id)

    def wipe(self) -> None:
        """Remove all files."""
        shutil.rmtree(self._folder, ignore_errors=True)

    def _files(self) -> ClusterFiles | None:
        return open_files(self._folder)


class Access:
    """How to reach the nodes of a local cluster. Without credentials, it is not secured."""

    def __init__(self, credentials_file: Path | None = None) -> None:
        self.credentials_file = credentials_file
        self._credentials = load_credentials(credentials_file) if credentials_file else None

    @property
    def security(self) -> Security | None:
        """How connections are secured."""
        own = self._credentials
        return Security(Pem(own.roots, own.certificate, own.key)) if own else None

    @property
    def metadata(self) -> tuple[tuple[str, str], ...]:
        """What each call shows."""
        own = self._credentials
        return (("authorization", f"Bearer {own.token}"),) if own else ()

    @property
    def credentials(self) -> Credentials:
        """What clients are given, whatever the environment says."""
        return self._credentials or Credentials()


OPEN: Final = Access()
"""The access to clusters that are not secured."""


def _plan_of(node: NodeLayout) -> NodePlan:
    return NodePlan(node.node_id, node.host, node.client_port, node.peer_port)
