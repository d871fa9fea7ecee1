"""Network emulation for machines whose kernel has no netem: delay, jitter and loss of packets
between network namespaces.

Theory of operation. A `clsact` filter with a `mirred` action redirects the packets of a link to a
TAP device. It sits where the packets leave their host's end of the veth pair; for packets of
clients, it sits where they enter the target's pair. This process reads the packets from the TAP
device, drops some, and holds the others for as long as the link's condition says. Then it sends
them on: into the target's veth pair, past all filters, or back into the bridge if they are for
clients.

Each packet has its own delay, so one may overtake another, as with netem. Packets that are under
way when the link is healed still arrive. The TAP device disappears when this process ends.
"""

from __future__ import annotations

import asyncio
import errno
import os
import random
import socket
import struct
from pathlib import Path
from typing import Protocol

from chaos.testbed.proxy import Condition

TUN = Path("/dev/net/tun")
TUNSETIFF, IFF_TAP, IFF_NO_PI = 0x400454CA, 0x0002, 0x1000
SOL_PACKET, PACKET_QDISC_BYPASS = 263, 20
ADDRESSES = slice(26, 34)  # the source and target address in an Ethernet frame with an IPv4 packet
MAX_FRAME_BYTES = 65_536
FRAMES_A_TURN = 64


class Way(Protocol):
    """One direction between two hosts."""

    @property
    def condition(self) -> Condition: ...


def may_open() -> bool:
    """Return whether this machine has TAP devices and this process may use them."""
    return os.access(TUN, os.R_OK | os.W_OK)


def diversion(match: str, device: str) -> list[str]:
    """Return arguments for `tc filter add` that redirect matching packets to the device."""
    return [
        *("protocol", "ip", "u32", "match", "ip", *match.split()),
        *("action", "mirred", "egress", "redirect", "dev", device),
    ]


class NetworkEmulator:
    """The emulation of all links.

    `device` is the name of its TAP device, which exists after `open`. The caller of `open` attaches
    the device to the bridge. All methods belong to one event loop.
    """

    def __init__(self, device: str, rng: random.Random) -> None:
        self.device = device
        self._rng = rng
        self._ways: dict[bytes, tuple[Way, str]] = {}
        self._tap = -1
        self._sockets: dict[str, socket.socket] = {}
        self._under_way: set[asyncio.TimerHandle] = set()

    @property
    def is_open(self) -> bool:
        return self._tap >= 0

    def open(self) -> None:
        """Create the device. Raises OSError."""
        self._tap = os.open(TUN, os.O_RDWR | os.O_NONBLOCK)
        wanted = struct.pack("16sH22x", self.device.encode(), IFF_TAP | IFF_NO_PI)
        import fcntl  # missing on Windows

        fcntl.ioctl(self._tap, TUNSETIFF, wanted)
        asyncio.get_running_loop().add_reader(self._tap, self._read)

    def close(self) -> None:
        """Close the device and lose the packets that are under way. Calling this again has no
        effect."""
        if self._tap < 0:
            return
        asyncio.get_running_loop().remove_reader(self._tap)
        for handle in self._under_way:
            handle.cancel()
        for one in self._sockets.values():
            one.close()
        os.close(self._tap)
        self._tap = -1
        self._sockets.clear()

    def know(self, source: str, target: str, way: Way, veth: str) -> None:
        """Register the link for packets from one address to another. It ends at the veth device, or
        at the clients if `veth` is empty."""
        self._ways[socket.inet_aton(source) + socket.inet_aton(target)] = (way, veth)

    def _read(self) -> None:
        for _ in range(FRAMES_A_TURN):
            try:
                frame = os.read(self._tap, MAX_FRAME_BYTES)
            except BlockingIOError:
                return
            way, veth = self._ways.get(frame[ADDRESSES], (None, ""))
            if way is not None:
                self._pass(frame, way.condition, veth)

    def _pass(self, frame: bytes, condition: Condition, veth: str) -> None:
        if self._rng.randrange(1_000) < condition.loss_permille:
            return
        delay_ms = condition.delay_ms + self._rng.uniform(0, condition.jitter_ms)
        loop = asyncio.get_running_loop()

        def send() -> None:
            self._under_way.discard(handle)
            self._send(frame, veth)

        handle = loop.call_later(delay_ms / 1_000, send)
        self._under_way.add(handle)

    def _send(self, frame: bytes, veth: str) -> None:
        """Send a packet. As on any network, it is lost if there is no buffer space or its target
        has gone."""
        try:
            if veth:
                self._into(veth).send(frame)
            else:
                os.write(self._tap, frame)
        except OSError as error:
            if error.errno not in {errno.ENOBUFS, errno.EAGAIN, errno.ENETDOWN, errno.ENXIO}:
                raise

    def _into(self, veth: str) -> socket.socket:
        found = self._sockets.get(veth)
        if found is None:
            found = socket.socket(socket.AF_PACKET, socket.SOCK_RAW, 0)
            found.setblocking(False)
            found.setsockopt(SOL_PACKET, PACKET_QDISC_BYPASS, 1)
            found.bind((veth, 0))
            self._sockets[veth] = found
        return found
