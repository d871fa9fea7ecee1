"""`agentnode check` and `agentnode replay` on the caller's event loop."""

import asyncio
import threading
from unittest import mock

from agentnode.offline import attempt
from agentnode.offline.check import Check
from agentnode.offline.compare import compare
from agentnode.offline.text import replay_text
from agentnode.runners.in_process import run_handler
from coord.client.runs.files import decode_recording, encode_recording
from coord.client.runs.recordings import read_recording


async def _run_handler(handler, run):
    """Virtual time stands still for an executor's job, but would race past a handler's thread."""
    ended = threading.Event()
    if not handler.is_async:
        asyncio.get_running_loop().run_in_executor(None, ended.wait)
    try:
        return await run_handler(handler, run)
    finally:
        ended.set()


@mock.patch.object(attempt, "run_handler", _run_handler)
async def checked(client, agent, **options):
    """Return the report of a check."""
    return await Check(agent.registry, client, agent.registry.queues, **options).run()


async def verdicts(client, agent, **options):
    """Return the number of runs by verdict."""
    return dict((await checked(client, agent, **options)).counts)


@mock.patch.object(attempt, "run_handler", _run_handler)
async def replayed(client, agent, task_id, turns_back=0):
    """Export a run, replay the file, and return what the command prints."""
    data = encode_recording(await read_recording(client, task_id, turns_back))
    recording = decode_recording(data.decode())
    return replay_text(recording, await compare(agent.registry, recording, None))
