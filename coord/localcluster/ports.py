"""The search for free ports on the loopback interface."""

from __future__ import annotations

import errno
import random
import socket
from collections import deque
from collections.abc import Collection, Iterable
from contextlib import ExitStack

from coord.localcluster.errors import LocalClusterError

HOST = "127.0.0.1"
LOWEST, HIGHEST = 20_000, 32_000  # below the kernel's range for outgoing connections
# A cluster's client, peer, HTTP and web ports begin 100 apart. Client ports come from the first 100
# of every 400 ports, so clusters with different client ports share no other port either.
_BAND, _STRIDE = 100, 400
_KEPT_RESERVATIONS = 8
_reservations: deque[list[int]] = deque()  # socket descriptors, for each call of `free_base_port`


def port_is_free(port: int) -> bool:
    """Return whether a server could listen on `port` now."""
    with socket.socket() as probe:
        probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        try:
            probe.bind((HOST, port))
        except OSError as error:
            if error.errno in {errno.EADDRINUSE, errno.EACCES}:
                return False
            raise
    return True


def preferred_or_free(preferred: Iterable[int], avoid: Collection[int] = ()) -> int:
    """Return the first of the preferred ports that is free now, or else any free port. `avoid` has
    the ports that are about to be used."""
    others = random.SystemRandom().sample(range(LOWEST, HIGHEST), 200)
    for port in (*preferred, *others):
        if 0 < port <= 65_535 and port not in avoid and port_is_free(port):
            return port
    raise LocalClusterError(f"found no free ports between {LOWEST} and {HIGHEST}")


def require_free(ports: dict[int, str]) -> None:
    """Refuse if one of `ports` is taken. The error names the port and its purpose."""
    taken = [f"{port} ({purpose})" for port, purpose in ports.items() if not port_is_free(port)]
    if taken:
        raise LocalClusterError(
            f"already in use by another program: port {', '.join(taken)}; "
            "choose others with --base-port"
        )


def free_base_port(nodes: int, peer_offset: int = 100) -> int:
    """Return a base port for which every client and peer port of a cluster of `nodes` is free
    now. No other call on this host returns these ports until this process has exited or made eight
    more calls, so clusters may start concurrently."""
    source = random.SystemRandom()
    for _ in range(200):
        base = source.randrange(LOWEST, HIGHEST - peer_offset - nodes, _STRIDE)
        base += source.randrange(max(1, _BAND - nodes))
        wanted = [base + offset + i for i in range(nodes) for offset in (0, peer_offset)]
        if all(port_is_free(port) for port in wanted) and _reserve(set(wanted)):
            return base
    raise LocalClusterError(f"found no free ports between {LOWEST} and {HIGHEST}")


def _reserve(ports: Iterable[int]) -> bool:
    """Bind the UDP ports with these numbers, or return False if one is taken. They serve as locks
    that the kernel releases when this process exits, and leave the TCP ports free for the nodes."""
    with ExitStack() as stack:
        locks = []
        for port in ports:
            locks.append(stack.enter_context(socket.socket(type=socket.SOCK_DGRAM)))
            try:
                locks[-1].bind((HOST, port))
            except OSError as error:
                if error.errno in {errno.EADDRINUSE, errno.EACCES}:
                    return False
                raise
        _reservations.append([one.detach() for one in locks])
    if len(_reservations) > _KEPT_RESERVATIONS:
        for descriptor in _reservations.popleft():
            socket.close(descriptor)
    return True
