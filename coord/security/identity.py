"""The identity in a certificate: a URI such as coord://CLUSTER/node/n1 or coord://CLUSTER/user/ann.

Only a server certificate with a node's URI may join the protocol between nodes. Node certificates
also have two DNS names that do not depend on where a node runs, so a client can check that it talks
to a node of its cluster, whatever address it has used."""

from __future__ import annotations

from enum import StrEnum
from typing import Final, NamedTuple
from urllib.parse import quote, unquote

NODE_NAME: Final = "node.coord.internal"
"""The DNS name that every certificate of a node has."""

_SCHEME: Final = "coord://"


class Holder(StrEnum):
    """Who can have a certificate."""

    NODE = "node"
    USER = "user"


class Identity(NamedTuple):
    """Who holds a certificate, and in which cluster."""

    cluster_id: str
    holder: Holder
    name: str

    @property
    def uri(self) -> str:
        """The text of the subject alternative name."""
        return (
            f"{_SCHEME}{quote(self.cluster_id, safe='')}/{self.holder}/{quote(self.name, safe='')}"
        )


def identity_in(uri: str) -> Identity | None:
    """Return the identity in a URI, or None if it is none of ours."""
    parts = uri.removeprefix(_SCHEME).split("/")
    if not uri.startswith(_SCHEME) or len(parts) != 3 or parts[1] not in tuple(Holder):
        return None
    identity = Identity(unquote(parts[0]), Holder(parts[1]), unquote(parts[2]))
    return identity if identity.uri == uri else None


def name_of_node(node_id: str) -> str:
    """Return the DNS name that only the certificate of this node has."""
    return f"{node_id.lower()}.{NODE_NAME}"
