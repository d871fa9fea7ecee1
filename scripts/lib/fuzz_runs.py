"""The fuzz target for exported runs: each file is refused, or replays without running a step."""

from __future__ import annotations

import asyncio
import contextlib
import json
from collections.abc import Iterator
from pathlib import Path
from typing import Final

from agentnode.offline.compare import compare
from agentnode.offline.text import replay_text
from coord.client.runs.files import decode_recording
from coord.client.runs.recordings import Recording, RecordingError
from coord.common.textfiles import TextFileError, decode
from coord.testing.virtual_time import VirtualTime
from tests.support import exported_app

_GOLDEN: Final = Path(__file__).parents[2] / "tests/golden/run_v1.json"


def run(data: bytes) -> None:
    """Load a file and replay it."""
    exported_app.ran.clear()
    with contextlib.suppress(RecordingError, TextFileError):
        asyncio.run(_replay(decode_recording(decode(data, "run.json"))))
    assert not exported_app.ran


async def _replay(recording: Recording) -> None:
    with VirtualTime(asyncio.get_running_loop()).running():
        async with asyncio.timeout(3_600):
            found = await compare(exported_app.agent.registry, recording, None)
    replay_text(recording, found).encode()


def seeds() -> Iterator[bytes]:
    """Yield the golden file, and its beginnings without the checksum that would stop mutations."""
    yield _GOLDEN.read_bytes()
    document = json.loads(_GOLDEN.read_bytes())
    del document["sha256"]
    while document["run"]["journal"]:
        yield json.dumps(document, separators=(",", ":")).encode()
        del document["run"]["journal"][-4:]
        document["run"]["state"] = "ready"
