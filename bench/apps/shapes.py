"""The shapes of long runs, which are the same on every system."""

from __future__ import annotations

import socket
from typing import Final

from bench.apps.agent_work import reply

CHILD, SLOW_CHILD, SLEEP, FAN_OUT, CHAT = "child", "slow child", "sleep", "fan-out", "chat"
SLEEP_MS: Final = 10
SLOW_CHILD_MS: Final = 20
REPLY_DELAY_MS: Final = 10  # of a chat's user, so that the run has begun to wait
STEP_BYTES: Final = 1_024


async def answer(run: str, history: list[str], port: int, reply_to: str) -> str:
    """Answer a chat, and notify its user on a loopback port of where to send the next message."""
    with socket.socket(type=socket.SOCK_DGRAM) as user:
        user.sendto(reply_to.encode(), ("127.0.0.1", port))
    return reply(run, len(history), STEP_BYTES)
