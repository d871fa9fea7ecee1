"""The configuration of a node, written for people."""

from __future__ import annotations

import json
from dataclasses import dataclass
from typing import Final

CONFIGURATION_FILE: Final = "coord.toml"
TLS_DIRECTORY: Final = "tls"

_BEGIN: Final = """\
# Node {node_id} of the cluster {cluster_id}. Start it with: coord serve --config coord.toml
# Every setting is explained in docs/reference/configuration.md.

cluster_id = {cluster_id_toml}
node_id = {node_id_toml}

# The certificates of this node, beside this file. Nobody else may read them.
tls_dir = "{tls_dir}"
"""
_CLIENT_CERTIFICATES: Final = """\
# Clients need a certificate too.
client_certificates = true
"""
_DATA: Final = """
# The data is in the directory "data" beside this file, unless you name another one:
# data_dir = "/var/lib/coord"
"""
_LISTEN: Final = """
# Where this node listens for clients, and for the other nodes. 0.0.0.0 means all its addresses.
listen = {listen}
peer_listen = {peer_listen}
"""
_ADMIN: Final = """
# The hash of the administrator's token. To get back in after a lock-out, put the hash of a new one
# here and restart the node (docs/operations/security.md).
admin_token_hash = "{admin_token_hash}"
"""
_MEMBERS: Final = """
# How the cluster begins: for each node its id, the address for nodes and the one for clients.
# Later changes of the members go through the cluster itself (`coord member`).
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
