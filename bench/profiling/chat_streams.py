"""Compare many chat streams on one web process with plain Starlette streams.

    .venv/bin/python -m bench.profiling.chat_streams [--streams 500] [--seconds 10]

The streams open over 20 seconds, and each has ten chunks a second. Delays are those
of the period in which all are open. Exits with 1 if a chunk is lost or doubled, or at 300 MB.
"""

from __future__ import annotations

import argparse
import asyncio
import json
import os
import socket
import statistics
import subprocess
import sys
import time
from collections import defaultdict
from pathlib import Path

import psutil

from coord.localcluster.playground import playground

APP = "bench.apps.chat_app"
ROOT = Path(__file__).resolve().parents[2]
RAMP_S = 20
MAX_MB = 300


async def read(port: int, path: str, name: str, chunks: int) -> list[tuple[float, float]]:
    """Return when each chunk of one answer was due, and when it arrived."""
    message = {"id": "m", "role": "user", "parts": [{"type": "text", "text": str(chunks)}]}
    body = json.dumps({"id": name, "messages": [message]})
    reader, writer = await asyncio.open_connection("127.0.0.1", port)
    writer.write(
        f"POST {path} HTTP/1.1\r\nHost: 127.0.0.1\r\nConnection: close\r\n"
        f"Content-Type: application/json\r\nContent-Length: {len(body)}\r\n\r\n{body}".encode()
    )
    found = []
    async for line in reader:
        if b"text-delta" in line:
            now = time.monotonic()
            found += [(float(due), now) for due in json.loads(line[6:])["delta"].split()]
    writer.close()
    return found


def cpu_seconds(web: psutil.Process) -> dict[str, float]:
    """Return the CPU time that each kind of process has used so far."""
    used: dict[str, float] = defaultdict(float)
    for one in psutil.Process().children(recursive=True):
        kind = "web" if one == web else "worker" if APP in one.cmdline() else "nodes"
        used[kind] += sum(one.cpu_times()[:2])
    return used


async def measure(web: psutil.Process, port: int, path: str, streams: int, seconds: int) -> bool:
    async with asyncio.timeout(120):
        await read(port, path, "warm-up", 1)
    chunks, began, first_s = 10 * (RAMP_S + seconds), time.monotonic(), list[float]()

    async def stream(number: int) -> list[tuple[float, float]]:
        await asyncio.sleep((RAMP_S - 0.1) * number / streams)
        sent = time.monotonic()
        found = await read(port, path, f"c{number}", chunks)
        first_s.extend(arrived - sent for _, arrived in found[:1])
        return found

    reading = asyncio.gather(*map(stream, range(streams)))
    peak_mb, before = 0.0, cpu_seconds(web)
    while not (await asyncio.wait([reading], timeout=0.25))[0]:
        peak_mb = max(peak_mb, web.memory_info().rss / 1e6)
    cpu = ", ".join(f"{kind} {s - before[kind]:.1f} s" for kind, s in cpu_seconds(web).items())
    answers = reading.result()
    exact = sum(
        [round(10 * (due - one[0][0])) for due, _ in one] == list(range(chunks)) for one in answers
    )
    delays_ms = [
        1_000 * (arrived - due)
        for one in answers
        for due, arrived in one
        if 0 <= due - began - RAMP_S <= seconds
    ]
    cuts = statistics.quantiles(delays_ms, n=100)
    print(
        f"{path:<13} exact {exact}/{streams}  delay p50 {cuts[49]:.1f} ms, p99 {cuts[98]:.1f} ms "
        f" first chunk p50 {1_000 * statistics.median(first_s):.0f} ms "
        f" web process {peak_mb:.0f} MB  CPU time: {cpu}",
        flush=True,
    )
    return exact == streams and peak_mb < MAX_MB


def trial(path: str, endpoints: str, streams: int, seconds: int) -> bool:
    with socket.create_server(("127.0.0.1", 0), backlog=streams) as listener:
        listener.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        fd, port = listener.fileno(), listener.getsockname()[1]
        command = [sys.executable, "-m", "uvicorn", f"{APP}:app", f"--fd={fd}", "--log-level=error"]
        environment = {**os.environ, "COORD_ENDPOINTS": endpoints}
        with subprocess.Popen(command, pass_fds=[fd], cwd=ROOT, env=environment) as web:
            try:
                return asyncio.run(measure(psutil.Process(web.pid), port, path, streams, seconds))
            finally:
                web.kill()


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--streams", type=int, default=500)
    parser.add_argument("--seconds", type=int, default=10)
    given = parser.parse_args()
    if min(given.streams, given.seconds) < 1:
        parser.error("--streams and --seconds must be at least 1")
    with playground(APP, "--slots", str(given.streams), agents=1, python_path=ROOT) as place:
        options = ",".join(place.cluster.endpoints), given.streams, given.seconds
        passed = [trial(path, *options) for path in ("/plain", "/chat/vercel")]
    return 0 if all(passed) else 1


if __name__ == "__main__":
    sys.exit(main())
