"""Detects that all nodes have moved, which is also what a copy of their disks looks like.

A node's *site* is a digest of its host and its data directory. The leader records the members'
sites in the replicated state, which a copy inherits."""

from __future__ import annotations

import hashlib
import ipaddress
import os
import socket
from pathlib import Path
from typing import Final

from coord.core.backups.state import backups_of
from coord.node.config import ServerConfig
from coord.node.rpc.backup_peers import ask_peers
from coord.node.rpc.services.context import Backend

_MACHINE_ID: Final = Path("/etc/machine-id")
_DOCKER_FILE: Final = Path("/.dockerenv")
# Podman sets `container`. Its file /run/.containerenv is missing if the container is read-only.
_CONTAINER_VARIABLES: Final = ("KUBERNETES_SERVICE_HOST", "container")


def digest_of(*parts: str) -> str:
    """Return a short digest of names, which need not be valid UTF-8."""
    return hashlib.sha256(os.fsencode("\0".join(parts))).hexdigest()[:16]


def site_of(config: ServerConfig) -> str:
    """Return this node's site, or "" if it has no disk. Blocks, and raises OSError."""
    if config.data_dir is None:
        return ""
    # A copy of the files has another inode. A snapshot of the volume differs only by its host.
    # The device number is left out, because it can change whenever a volume is attached.
    inode = str(config.data_dir.stat().st_ino)
    return digest_of(str(config.data_dir.resolve()), inode, _machine(), _dns_name(config.advertise))


def _machine() -> str:
    """Return "" in a container, which can get another name and machine at each start."""
    if any(name in os.environ for name in _CONTAINER_VARIABLES) or _DOCKER_FILE.exists():
        return ""
    try:
        machine_id = _MACHINE_ID.read_bytes().strip()
    except OSError:
        return ""
    # A clone of a virtual machine can keep the ID. Other container runtimes provide none.
    return f"{machine_id.hex()} {socket.gethostname()}" if machine_id else ""


def _dns_name(address: str) -> str:
    """A new pod keeps its DNS name, which includes its namespace, but not its IP address."""
    host = address.rpartition(":")[0].strip("[]")
    try:
        ipaddress.ip_address(host)
    except ValueError:
        return host
    return ""


async def find_sites(backend: Backend, *, ask_anyway: bool) -> tuple[dict[str, str], bool]:
    """Return the members' sites, and whether every member that answered has left its recorded one.
    If the leader has not moved, it asks the others only with `ask_anyway`."""
    members = backend.replicator.status().members
    recorded = dict(backups_of(backend.state).policy.sites)
    found = {backend.node_id: backend.backups.site}
    if ask_anyway or recorded.get(backend.node_id, "") != backend.backups.site:
        answers = await ask_peers(backend, members)
        found |= {node_id: status.site for node_id, status in answers.items()}
    found = {node_id: site for node_id, site in found.items() if site}
    stayed = [site == recorded[node_id] for node_id, site in found.items() if node_id in recorded]
    has_moved = bool(stayed) and not any(stayed)
    # After a move, the record of a member that did not answer could later look like another one.
    ids = set() if has_moved else {one.node_id for one in members}
    kept = {node_id: site for node_id, site in recorded.items() if node_id in ids}
    return kept | found, has_moved
