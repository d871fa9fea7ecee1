"""The entry point of a process that checks the runs of an unpacked release.

    python -m agentnode.offline.release_main FD FOLDER

Standard input brings the credentials, and the socket FD gets a line for each finding."""

from __future__ import annotations

import asyncio
import json
import os
import signal
import socket
import sys
import threading
import traceback
from contextlib import suppress
from pathlib import Path

from agentnode.base import identity, logs
from agentnode.handler.registry import Registry
from agentnode.offline.check import Check
from agentnode.offline.in_release import CLUSTER_ERROR, FINISHED, REQUEST, Finding, Request
from agentnode.releases.main import load_release
from agentnode.runners.in_process import note_handlers
from agentnode.runners.loop import new_loop
from agentnode.runners.process_protocol import error_to_json
from coord.client import Client, CoordError
from coord.client.transport.read_only import refusing_writes


async def _check(registry: Registry, request: Request, link: socket.socket) -> None:
    def send(finding: Finding) -> None:
        link.sendall(finding.model_dump_json().encode() + b"\n")

    async with Client(request.endpoints) as client:
        check = Check(registry, client, request.queues, (), (), request.timeout_s, request.keep)
        try:
            await check.run_as_release(request.release, request.task_ids, send)
        except CoordError as error:
            link.sendall(CLUSTER_ERROR + json.dumps(error_to_json(error)).encode() + b"\n")
        else:
            link.sendall(FINISHED)


def _end_with_parent(link: socket.socket) -> None:
    with suppress(OSError):
        link.recv(1)
    os.killpg(os.getpid(), signal.SIGKILL)


def main() -> None:
    link, folder = socket.socket(fileno=int(sys.argv[1])), sys.argv[2]
    link.set_inheritable(False)
    threading.Thread(target=_end_with_parent, args=[link], daemon=True).start()
    request = Request.model_validate_json(Path(folder, REQUEST).read_bytes())
    logs.configure(level="warning")
    identity.receive()
    try:
        with refusing_writes():
            registry = load_release(folder)
            note_handlers(registry)
            with asyncio.Runner(loop_factory=new_loop) as runner:
                runner.run(_check(registry, request, link))
    except Exception:
        traceback.print_exc()
    finally:
        os._exit(1)  # without waiting for the application's threads; only FINISHED means success


if __name__ == "__main__":
    main()
