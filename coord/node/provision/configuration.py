"""The configuration of a node, written for people."""

from __future__ import annotations

import json
from dataclasses import dataclass
from typing import Final

CONFIGURATION_FILE: Final = "coord.toml"
TLS_DIRECTORY: Final = "tls"

_BEGIN: Final = """\
# Node {node_id} of cluster {cluster_id}. Start it with: coord serve --config coord.toml
# See docs/reference/configuration.md for all settings.

cluster_id = {cluster_id_toml}
node_id = {node_id_toml}

# This node's certificates and key, relative to this file. Keep them private.
tls_dir = "{tls_dir}"
"""
_CLIENT_CERTIFICATES: Final = """\
# Require client certificates (mutual TLS).
client_certificates = true
"""
_DATA: Final = """
# Data is stored in the directory "data" next to this file. To store it elsewhere:
# data_dir = "/var/lib/coord"
# If you do that in a new cluster, run this on one node: coord bootstrap --config coord.toml
"""
_LISTEN: Final = """
# The listen addresses for clients and for other nodes. 0.0.0.0 means all interfaces.
listen = {listen}
peer_listen = {peer_listen}
"""
_ADMIN: Final = """
# The hash of the administrator token. To regain access after a lockout, set the hash of a new
# token here and restart the node. See docs/operations/security.md.
admin_token_hash = "{admin_token_hash}"
"""
_MEMBERS: Final = """
# The initial members: each node's ID, peer address and client address.
# Once the cluster is running, change its members with `coord member`.
members = [
{members}
]
"""


@dataclass(frozen=True, slots=True)
class NodeConfiguration:
    """The settings that the file of a node has. `members` are written as the setting has them. An
    empty `listen` means the address of the node in there."""

    cluster_id: str
    node_id: str
    members: tuple[str, ...]
    listen: str = ""
    peer_listen: str = ""
    client_certificates: bool = False
    admin_token_hash: str = ""

    def text(self) -> str:
        """Return the content of coord.toml."""
        pieces = [
            _BEGIN.format(
                cluster_id=self.cluster_id,
                node_id=self.node_id,
                cluster_id_toml=_quoted(self.cluster_id),
                node_id_toml=_quoted(self.node_id),
                tls_dir=TLS_DIRECTORY,
            )
        ]
        if self.client_certificates:
            pieces.append(_CLIENT_CERTIFICATES)
        pieces.append(_DATA)
        if self.listen:
            listen, peer_listen = _quoted(self.listen), _quoted(self.peer_listen)
            pieces.append(_LISTEN.format(listen=listen, peer_listen=peer_listen))
        if self.admin_token_hash:
            pieces.append(_ADMIN.format(admin_token_hash=self.admin_token_hash))
        members = "\n".join(f"  {_quoted(member)}," for member in self.members)
        pieces.append(_MEMBERS.format(members=members))
        return "".join(pieces)


def _quoted(text: str) -> str:
    """Return a text in TOML, for which JSON has the same notation."""
    return json.dumps(text, ensure_ascii=False)
