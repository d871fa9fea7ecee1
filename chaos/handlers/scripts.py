"""Handlers that run a shell script under a lock, in each way that a lock waits for.

The scripts of all workers append to one ledger, a file that knows nothing of the cluster."""

from __future__ import annotations

import asyncio
import json
import subprocess
from pathlib import Path
from typing import Any, Final, NamedTuple

from agentnode import Agent, Context, TaskContext, TaskLockGrant, current_context
from chaos.testbed.agents import SCRIPT_QUEUE

STEP_TIMEOUT_MS: Final = 1_500

# A subshell that ignores SIGTERM does the work, so ending only the shell does not stop it.
# `write` is the fenced resource: it rejects a token below one that it has seen for the lock.
# A run's later scripts are short, so that the run finishes under frequent faults. So are the
# scripts that start after the load.
SCRIPT: Final = r"""
cd "$1" && exec 3>>ledger || exit
task=$2 lock=$3 way=$4 writes=$5 token=$6
note() {
    printf '{"event":"%s","pid":%d,"task":"%s","lock":"%s","way":"%s","token":%s,"worker":"%s"}\n' \
        "$1" $$ "$task" "$lock" "$way" "$token" "$CHAOS_WORKER" >&3
}
write() {
    while read -r seen; do
        if [ "$seen" -gt "$token" ]; then note rejected; exit 1; fi
    done <"$lock.tokens" || exit
    note write
}
if [ -e "$task.started" ] || [ -e finishing ]; then writes=3; fi
(
    trap '' TERM
    note begin
    echo "$token" >>"$lock.tokens"
    : >"$task.started"
    while [ $((writes -= 1)) -ge 0 ]; do write; sleep 0.1; done
    note end
) &
wait $!
"""

agent = Agent(queue=SCRIPT_QUEUE)


class Order(NamedTuple):
    """A run's payload. `way` is how it starts its script, and `interruption` is planned for it."""

    number: int
    directory: str
    lock: str
    way: str
    interruption: str
    writes: int

    def command(self, task_id: str) -> list[str]:
        """Return the command without its last argument, the fencing token."""
        arguments = (self.directory, task_id, self.lock, self.way, str(self.writes))
        return ["sh", "-c", SCRIPT, "script", *arguments]


def note(directory: str, event: str, target: str) -> None:
    """Add an interruption to the ledger. `target` is a task's ID, a worker's name or "" for all."""
    with Path(directory, "ledger").open("a", encoding="utf-8") as ledger:
        ledger.write(json.dumps({"event": event, "target": target}) + "\n")


def token_of(grant: TaskLockGrant) -> str:
    return str(grant.fencing_token)


def run_blocking(command: list[str], grant: TaskLockGrant) -> None:
    subprocess.run([*command, token_of(grant)], check=True)


async def run_asyncio(command: list[str], grant: TaskLockGrant) -> None:
    process = await asyncio.create_subprocess_exec(*command, token_of(grant))
    if code := await process.wait():
        raise subprocess.CalledProcessError(code, "script")


async def run_exec(command: list[str], grant: TaskLockGrant) -> None:
    ctx = current_context()
    assert isinstance(ctx, Context)
    await ctx.exec([*command, token_of(grant)], check=True)


@agent.task()
async def coroutine(ctx: Context, payload: str) -> dict[str, Any]:
    order = Order(*json.loads(payload))
    command = order.command(ctx.task_id)
    timeout_ms = STEP_TIMEOUT_MS if order.interruption == "step-timeout" else None
    async with ctx.lock(order.lock) as grant:
        try:
            if order.way == "exec":
                # Only a step may read the token, so all attempts of this run use the first one.
                token = await ctx.step(token_of, grant)
                await ctx.exec([*command, token], timeout_ms=timeout_ms, check=True)
            else:
                async with asyncio.timeout(timeout_ms and timeout_ms / 1_000):
                    if order.way == "thread":
                        await ctx.step(asyncio.to_thread, run_blocking, command, grant)
                    else:
                        run = run_asyncio if order.way == "asyncio" else run_exec
                        await ctx.step(run, command, grant)
        except TimeoutError:
            await ctx.step(note, order.directory, "step-timeout", ctx.task_id)
    return {"task_id": ctx.task_id, "attempt": None}  # a handler may not read it


@agent.task()
def plain(ctx: TaskContext, payload: str) -> dict[str, Any]:
    order = Order(*json.loads(payload))
    with ctx.lock(order.lock) as grant:
        ctx.step(run_blocking, order.command(ctx.task_id), grant)
    return {"task_id": ctx.task_id, "attempt": None}
