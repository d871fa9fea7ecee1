"""The worker's side of a process that runs handlers (`agentnode.runners.process_main`)."""

from __future__ import annotations

import asyncio
import contextlib
import contextvars
import json
import os
import signal
import socket
import sys
from asyncio.subprocess import Process
from collections.abc import Callable
from typing import Any, Final, Protocol

from agentnode.base import identity, logs
from agentnode.base.exit_status import how_it_ended
from agentnode.base.held import HeldTask
from agentnode.base.process_groups import Kind, own_groups, variables_for
from agentnode.base.work.trees import has_detached_child, kill_trees
from agentnode.config import SILENT_LEASES, SILENT_S
from agentnode.runners.lease_feed import LeaseFeed
from coord.common.processes.file_limit import file_limit_variables

MAX_LINE_BYTES: Final = 2**31  # a claim can carry several large values, in base64
PULSE_S: Final = 2.0  # how often the process shows that its event loop runs
_EARLY: Final = " before the handler returned"
_FEED_DELAY_S: Final = 0.02
_COMMAND: Final = ("-P", "-X", "faulthandler", "-m")
_MAIN: Final = "agentnode.runners.process_main"


class Attempt(Protocol):
    """An attempt that runs in a handler process."""

    held: HeldTask
    is_stuck: bool  # it ignores its cancellation

    def take(self, message: dict[str, Any]) -> None: ...

    def crashed(self, how: str, group_size: int) -> None: ...


class HandlerProcess:
    """A process that loads the handlers from `reference`, in the working directory `folder`. It
    starts in the background, and is stopped after `idle_s` without a task. Each message is a line
    of JSON, whose `token` is the fencing token of an attempt. Only an attempt that `may_block` and
    is alone in the process can block its event loop for any length of time."""

    def __init__(
        self,
        reference: str,
        folder: str,
        *,
        idle_s: float = float("inf"),
        main: str = _MAIN,
        may_block: Callable[[HeldTask], bool] = lambda _: True,
    ) -> None:
        self._main, self._may_block = main, may_block
        self._has_loaded = asyncio.Event()
        self._load_failure = ""
        self.has_ended = False
        self._attempts: dict[int, Attempt] = {}
        self._process: Process | None = None
        self._group = 0
        self._writer: asyncio.StreamWriter | None = None
        self._leases: LeaseFeed | None = None
        self._unsent: list[bytes] = []
        self._renewed: list[HeldTask] = []
        self._max_idle_s = idle_s
        self._idle_s = 0.0
        self._silent_s = -float("inf")  # loading the handlers may take any time
        self._how_it_ended = ""
        self._target = identity.helper_target.get()
        self._running = asyncio.create_task(
            self._run(reference, folder), context=contextvars.Context()
        )

    @property
    def load(self) -> int:
        """The number of attempts in the process."""
        return len(self._attempts)

    @property
    def task_ids(self) -> list[str]:
        return [one.held.claim.task_id for one in self._attempts.values()]

    async def loaded(self) -> str:
        """Wait until the process has loaded the handlers. If it ends before that, return how."""
        await self._has_loaded.wait()
        return self._load_failure

    def add(self, attempt: Attempt) -> None:
        self._attempts[attempt.held.claim.fencing_token] = attempt
        self._idle_s = 0.0

    def remove(self, attempt: Attempt) -> None:
        del self._attempts[attempt.held.claim.fencing_token]
        self.kill_if_stuck()

    def say(self, held: HeldTask, message: dict[str, Any]) -> None:
        """Send a message about an attempt. Nothing happens if it has ended."""
        token = held.claim.fencing_token
        if token not in self._attempts:
            return
        line = json.dumps({"token": token, **message}).encode() + b"\n"
        if self._writer is None:
            self._unsent.append(line)
        elif not self._writer.is_closing():
            self._writer.write(line)

    def renewed(self, held: HeldTask) -> None:
        """Put a renewal on the lease feed, in a batch with those of other attempts."""
        if not self._renewed:
            asyncio.get_running_loop().call_later(_FEED_DELAY_S, self._feed)
        self._renewed.append(held)

    async def has_detached_child(self, since_s: float) -> bool:
        """Return whether a command that has started since this time would survive a kill."""
        return await asyncio.to_thread(has_detached_child, {self._group} - {0}, since_s)

    def kill_if_stuck(self) -> None:
        """Kill the process if it only runs handlers that ignore their cancellation."""
        if self._attempts and all(one.is_stuck for one in self._attempts.values()):
            self._kill()

    async def close(self) -> None:
        """Kill an idle process, and wait until it has exited."""
        self._kill()
        await asyncio.wait([self._running], timeout=PULSE_S)

    def _kill(self) -> None:
        """Kill the process, and everything it has started that stayed in its group."""
        self.has_ended = True
        group, self._group = self._group, 0  # only once, because the ID may be reused later
        if group:
            with contextlib.suppress(ProcessLookupError, PermissionError):
                os.killpg(group, signal.SIGKILL)

    def _feed(self) -> None:
        renewed, self._renewed = self._renewed, []
        if self._leases is not None:
            self._leases.send(*renewed)

    async def _run(self, reference: str, folder: str) -> None:
        how = "was stopped"
        try:
            with contextlib.ExitStack() as stack:
                stack.callback(asyncio.create_task(self._watch()).cancel)
                await self._listen(await self._start(reference, folder, stack))
            assert self._process is not None
            code = await self._process.wait()
            how = how_it_ended(code) + (_EARLY if code >= 0 else "")
            await self._end_work(self._process.pid)
        except Exception as error:
            how = f"failed: {error}"
        finally:
            self.has_ended = True
            if not self._has_loaded.is_set():
                self._load_failure = how.removesuffix(_EARLY)
                self._has_loaded.set()
            for attempt in self._attempts.values():
                attempt.crashed(self._how_it_ended or how, self.load)

    async def _end_work(self, pid: int) -> None:
        """Kill the commands of the process, which has ended, before its locks pass on."""
        guards = own_groups().left_by(pid)
        sessions = set(guards.values()) - {0}
        if any(one.held.activity.has_locks for one in self._attempts.values()):
            sessions.add(pid)  # a command such as `timeout` has left the process group
        if sessions:
            await asyncio.to_thread(kill_trees, lambda _, one: one.session in sessions)
        for index in guards:
            own_groups().remove(index)

    async def _start(
        self, reference: str, folder: str, stack: contextlib.ExitStack
    ) -> asyncio.StreamReader:
        ours, theirs = map(stack.enter_context, socket.socketpair())
        feed, their_feed = map(stack.enter_context, socket.socketpair(type=socket.SOCK_DGRAM))
        inherited = os.environ if self._main == _MAIN else identity.original_environment()
        environment = identity.environment_for(self._target) or inherited
        own = variables_for(own_groups().fd, shared=True) | file_limit_variables()
        with theirs, their_feed:
            self._process = await asyncio.create_subprocess_exec(
                *(sys.executable, *_COMMAND, self._main),
                *(str(theirs.fileno()), str(their_feed.fileno()), reference, *logs.settings()),
                stdin=asyncio.subprocess.PIPE,
                pass_fds=(theirs.fileno(), their_feed.fileno(), own_groups().fd),
                start_new_session=True,
                cwd=folder,
                env={**environment, **own},
            )
        stack.callback(own_groups().remove, own_groups().add(Kind.HANDLERS, self._process.pid))
        self._group = self._process.pid
        stack.callback(self._kill)
        if self.has_ended:  # it was closed while it was being started
            self._kill()
        identity.hand_over(self._process, self._target)
        self._leases = LeaseFeed(feed)
        stack.callback(asyncio.create_task(hang_up_at_exit(self._process, ours)).cancel)
        link = ours.dup()  # the transport closes it
        reader, self._writer = await asyncio.open_connection(sock=link, limit=MAX_LINE_BYTES)
        stack.callback(self._writer.close)
        self._writer.write(b"".join(self._unsent))
        self._unsent.clear()
        return reader

    async def _listen(self, reader: asyncio.StreamReader) -> None:
        with contextlib.suppress(OSError, ValueError):
            while not self.has_ended and (line := await reader.readline()):
                message, self._silent_s = json.loads(line), 0.0
                self._has_loaded.set()
                if attempt := self._attempts.get(message.get("token")):
                    attempt.take(message)

    async def _watch(self) -> None:
        """Kill the process if it is not needed, or if a handler blocks the others. Time is counted
        in pulses, so that a pause of the worker is not mistaken for silence."""
        while self._idle_s < self._max_idle_s:
            await asyncio.sleep(PULSE_S)
            self._idle_s += 0 if self._attempts else PULSE_S
            self._silent_s += PULSE_S
            must_run = self.load > 1 or not all(
                self._may_block(one.held) for one in self._attempts.values()
            )
            if must_run and self._silent_s > SILENT_S:
                lease_ms = max(one.held.claim.lease_ttl_ms for one in self._attempts.values())
                if self._silent_s > SILENT_LEASES * lease_ms / 1_000:
                    self._how_it_ended = "was killed because its event loop was blocked"
                    break
        self._kill()


async def hang_up_at_exit(process: Process, link: socket.socket) -> None:
    """End the input from a process that has exited. Its forked children keep the socket open."""
    await process.wait()
    with contextlib.suppress(OSError):
        link.shutdown(socket.SHUT_RD)
