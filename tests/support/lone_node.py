"""`coord serve` as a process of its own, with one node: for what is seen from outside only, its
memory and what it writes to standard error."""

from __future__ import annotations

import socket
import subprocess
import sys
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import grpc
import psutil
import pytest

from coord.pb import session_pb2, session_pb2_grpc
from coord.security.channels import INSECURE, Security, blocking_channel
from tests.support.ports import free_port
from tests.support.secured import ADMIN, authorization

PROGRAM = "import sys; from coord.cli.main import main; sys.exit(main())"
START_S = 30.0


class LoneNode:
    """A running node."""

    def __init__(self, process: subprocess.Popen[bytes], address: str, log: Path) -> None:
        self.process = process
        self.address = address
        self._log = log

    @property
    def running(self) -> bool:
        return self.process.poll() is None

    def said(self) -> str:
        """What it has written so far."""
        return self._log.read_text(errors="replace")

    def _status(self, name: str) -> int:
        if sys.platform != "linux":
            pytest.skip("reads a node's memory from /proc")
        for line in Path(f"/proc/{self.process.pid}/status").read_text().splitlines():
            if line.startswith(f"{name}:"):
                return int(line.split()[1])
        raise AssertionError("the kernel does not tell")

    def memory_bytes(self) -> int:
        """The memory that it has now."""
        return self._status("VmRSS") * 1024

    def open_files(self) -> int:
        """How many files and connections it has open."""
        return psutil.Process(self.process.pid).num_fds()

    def peak_bytes(self) -> int:
        """The most memory it ever had."""
        return self._status("VmHWM") * 1024

    @contextmanager
    def memory_capped(self, growth_bytes: int) -> Iterator[None]:
        """Fail if its memory grows by more than this during the block. It is killed as soon as
        that happens, so that a failing test cannot exhaust the machine."""
        cap, done = self.memory_bytes() + growth_bytes, threading.Event()
        Path(f"/proc/{self.process.pid}/clear_refs").write_text("5")  # resets the peak

        def enforce() -> None:
            while not done.wait(0.02):
                if self.peak_bytes() > cap:
                    self.process.kill()
                    return

        guard = threading.Thread(target=enforce)
        guard.start()
        try:
            yield
        finally:
            done.set()
            guard.join()
        assert self.running, "it exceeded the memory cap"
        assert self.peak_bytes() <= cap


@contextmanager
def lone_node(
    directory: Path,
    *more: str,
    security: Security | None = INSECURE,
    limit_of_files: int | None = None,
) -> Iterator[LoneNode]:
    """A node that keeps nothing on disk; gone afterwards. `more`: options of `coord serve`.
    `security`: how to reach it, if these say that it has TLS."""
    address = f"127.0.0.1:{free_port()}"
    log = directory / "node.log"
    argv = [
        *(sys.executable, "-c", PROGRAM, "serve", "--in-memory", "--node-id", "n1"),
        *("--cluster-id", "t", "--data-dir", str(directory / "data")),
        *("--member", f"n1=127.0.0.1:{free_port()},{address}", *more),
    ]
    limit = ("sh", "-c", f'ulimit -n {limit_of_files} && exec "$@"', "sh") if limit_of_files else ()
    with (
        log.open("wb") as output,
        subprocess.Popen([*limit, *argv], stderr=output, stdout=output) as process,
    ):
        try:
            _wait_until_it_serves(process, address, security)
            yield LoneNode(process, address, log)
        finally:
            process.terminate()
            process.wait(30)


def _wait_until_it_serves(
    process: subprocess.Popen[bytes], address: str, security: Security | None
) -> None:
    deadline = time.monotonic() + START_S
    while not _listens(address):
        assert process.poll() is None, "it ended"
        assert time.monotonic() < deadline, "it does not listen"
        time.sleep(0.05)
    with blocking_channel(address, (), security) as channel:
        request = session_pb2.OpenSessionRequest(ttl_ms=1_000, nonce=b"n", kind="client")
        metadata = (authorization(ADMIN),) if security else ()
        open_session = session_pb2_grpc.SessionsStub(channel).Open
        while True:
            try:
                open_session(request, timeout=START_S, metadata=metadata)
            except grpc.RpcError as error:
                too_early = error.code() is grpc.StatusCode.UNAVAILABLE  # no rules yet
                if not too_early or time.monotonic() > deadline:
                    raise
                time.sleep(0.05)
            else:
                return


def _listens(address: str) -> bool:
    host, _, port = address.rpartition(":")
    with socket.socket() as probe:
        probe.settimeout(1)
        return probe.connect_ex((host, int(port))) == 0
