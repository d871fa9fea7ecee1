"""A log reader that stalls or exits costs log lines, and nothing else."""

from __future__ import annotations

import json
import os
import signal
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor

import pytest

from coord.client.sync import Client
from coord.node.runtime.log_pipe import LogPipe
from tests.support.ports import free_port

LINES = 3_000  # of 1 KB each, which is more than the pipe and the queue hold
NOISY_NODE = f"""
import asyncio, logging, signal, sys, traceback, warnings, structlog
from coord.cli.main import main
from coord.node.runtime.logs import dropped_log_lines

def flood():
    for _ in range({LINES}):
        structlog.get_logger().info("x" * 1000)
    logging.getLogger("asyncio").error("from a library")
    warnings.warn("a warning")
    traceback.print_stack()
    print(dropped_log_lines(), flush=True)

# A signal handler must not log: it may have interrupted a line, whose writer holds the log's lock.
signal.signal(signal.SIGUSR1, lambda *_: asyncio.get_running_loop().call_soon_threadsafe(flood))
signal.alarm(120)  # ends a blocked node, and with it the test's reads
sys.exit(main())
"""
EXITS_WITH_A_BACKLOG = """
import sys
from coord.node.runtime.logs import nonblocking_stderr
nonblocking_stderr().write("line\\n" * 100_000 + "fatal\\n")
sys.exit(70)
"""


@pytest.mark.parametrize("blocking", [True, False])
def test_each_line_arrives_whole_or_is_reported_as_dropped(blocking: bool) -> None:
    reader, writer = os.pipe()
    os.set_blocking(writer, blocking)
    reports: list[int] = []
    pipe = LogPipe(writer, "ascii", reports.append)
    with open(reader, "rb") as source, ThreadPoolExecutor() as pool, open(writer, "wb"):
        for number in range(LINES):
            print(number, "é" * 250, file=pipe)
        assert not pipe.drain(0)
        reading = pool.submit(source.readlines)
        assert pipe.drain(60)
    numbers, texts = zip(*map(bytes.split, reading.result()), strict=True)
    assert set(texts) == {rb"\xe9" * 250}
    assert list(numbers) == sorted(set(numbers), key=int)
    assert reports == [pipe.dropped_lines] == [LINES - len(numbers)]


def test_lines_are_dropped_after_the_reader_has_exited() -> None:
    reader, writer = os.pipe()
    os.close(reader)
    reports: list[int] = []
    with open(writer, "wb"):
        pipe = LogPipe(writer, "utf-8", reports.append)
        for _ in range(2):
            pipe.write("one\ntwo\n")
            assert pipe.drain(60)
    assert (pipe.dropped_lines, reports) == (4, [])


@pytest.mark.slow
def test_the_last_lines_are_written_at_exit() -> None:
    command = [sys.executable, "-c", EXITS_WITH_A_BACKLOG]
    done = subprocess.run(command, capture_output=True, check=False, timeout=60)
    assert (done.returncode, done.stderr[-11:]) == (70, b"line\nfatal\n")


@pytest.mark.slow
def test_a_node_with_a_full_log_pipe_serves_and_stops() -> None:
    address = f"127.0.0.1:{free_port()}"
    options = ("--in-memory", "--listen", address, "--log-format", "json")
    command = [sys.executable, "-c", NOISY_NODE, "serve", *options]
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE) as node:

        def flood() -> int:
            node.send_signal(signal.SIGUSR1)
            with Client(address, timeout_ms=60_000) as client:
                client.kv.put("k", "v")
            return int(node.stdout.readline())

        try:
            assert any(b"node.serving" in line for line in node.stderr)
            dropped = flood()
            report = json.loads(next(one for one in node.stderr if b"log.lines_dropped" in one))
            assert report["count"] >= dropped > 0
            assert report["node_id"] == "n1"
            assert flood() > dropped
            node.terminate()
            assert node.wait(60) == 0
        finally:
            node.kill()
