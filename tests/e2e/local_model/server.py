"""llama.cpp's server with the model of scripts/setup-local-model, and its own counters."""

from __future__ import annotations

import asyncio
import contextlib
import shlex
import subprocess
import urllib.error
import urllib.request
from collections.abc import AsyncIterator
from pathlib import Path
from typing import NamedTuple

from tests.support.pages import Page
from tests.support.ports import free_port
from tests.support.waiting import eventually

INSTALLED = Path(__file__).parents[3] / ".venv/local-model"
TIMEOUT_S = 300
# One thread that does not spin, no downloads, and no cache of 8 GiB. With --ignore-eos, a reply
# ends only at its limit or when its connection closes.
_OPTIONS = (
    "--threads 1 --poll 0 --parallel 1 --offline --no-ui --cache-ram 0 --metrics --ignore-eos"
)
_DIRECT = urllib.request.build_opener(urllib.request.ProxyHandler({}))


class Counters(NamedTuple):
    """`read` leaves out cached tokens, and `written` those of interrupted replies. `steps` counts
    the model's evaluations, each of which yields a token."""

    read: int
    written: int
    steps: int
    running: int


_METRICS = "prompt_tokens_total", "tokens_predicted_total", "n_decode_total", "requests_processing"


class Server:
    def __init__(self, port: int) -> None:
        self.port, self.url = port, f"http://127.0.0.1:{port}"

    def counters(self) -> Counters:
        with _DIRECT.open(f"{self.url}/metrics", timeout=TIMEOUT_S) as response:
            lines = response.read().decode().splitlines()
        values = dict(line.split() for line in lines if not line.startswith("#"))
        return Counters(*(int(float(values[f"llamacpp:{name}"])) for name in _METRICS))

    async def since(self, before: Counters) -> Counters:
        """Return how much each counter has grown."""
        now = await asyncio.to_thread(self.counters)
        return Counters(*(one - earlier for one, earlier in zip(now, before, strict=True)))

    def is_ready(self) -> bool:
        with contextlib.suppress(urllib.error.URLError, ConnectionError):
            try:
                return self.counters() is not None
            except urllib.error.HTTPError as loading:
                loading.close()
        return False


@contextlib.asynccontextmanager
async def running_server(folder: Path, *options: str) -> AsyncIterator[Server]:
    """Run the command of the costs guide, on a free port."""
    server = Server(free_port())
    command = Page("guides/costs.md").block("llama-server").replace("8080", str(server.port))
    program, *arguments = shlex.split(command)
    assert "--host 127.0.0.1" in command
    with (folder / "llama.log").open("wb") as log:
        process = subprocess.Popen(  # noqa: ASYNC220
            [INSTALLED / "llama/bin" / program, *arguments, *_OPTIONS.split(), *options],
            cwd=INSTALLED,
            env={"HOME": str(folder), "OMP_NUM_THREADS": "1", "MKL_NUM_THREADS": "1"},
            stdin=subprocess.DEVNULL,
            stdout=log,
            stderr=subprocess.STDOUT,
        )
    try:
        await eventually(lambda: process.poll() is not None or server.is_ready(), TIMEOUT_S)
        assert process.poll() is None, (folder / "llama.log").read_text()
        yield server
    finally:
        process.kill()
        process.wait()
