"""What the contexts of synchronous and async handlers share: attributes, and calls that never
wait."""

from __future__ import annotations

import json
import os
from collections.abc import Callable, Iterable, Mapping
from contextlib import AbstractContextManager, suppress
from datetime import datetime
from functools import cached_property
from typing import Any, NoReturn, TypeVar

from agentnode.base import limits as limit_use
from agentnode.base.durations import Duration
from agentnode.base.held import HeldTask
from agentnode.base.logs import load_structlog
from agentnode.base.ports import Gang, Handover
from agentnode.base.prerequisites import Prerequisites
from agentnode.base.services import ContextServices, confirm
from agentnode.base.spending import knows_its_step
from agentnode.errors import InsideStepError, TaskCancelledError, TaskRestarting
from agentnode.handler.charging import warn_uncounted
from agentnode.handler.children import Children
from agentnode.replay.calls.asides import note_key_read
from agentnode.replay.calls.locks import Locks
from agentnode.replay.calls.retry_policy import Retry, policy_of, retrying
from agentnode.replay.choosing import rule_set
from agentnode.replay.execution.run import Run
from agentnode.replay.execution.scope import current_step
from coord.client import Fence
from coord.client.mailboxes.types import MAILBOX_LABEL
from coord.client.schedules.types import SCHEDULE_LABEL, due_time_in
from coord.common import clock
from coord.pb.workflow_pb2 import Commit

MAX_CHECKPOINT_BYTES = 1_048_576

_T = TypeVar("_T")


class BaseContext:
    """The context of one attempt of a task. Its attributes can be read from any thread."""

    def __init__(self, held: HeldTask, services: ContextServices, run: Run | None = None) -> None:
        claim = held.claim
        self._held = held
        self._services = services
        self._process = os.getpid()
        self._attempt, self._fencing_token = claim.attempt, claim.fencing_token
        self._handover = claim.handover
        self._run = run or Run(held, services, rule_set())
        if claim.handover is not None and claim.handover.locks:
            Locks.of(self._run)  # the code may no longer have their blocks
        knows_its_step.set(True)
        self._children = Children(claim.workflow, self._run.doubt)
        self.task_id: str = claim.task_id
        self.queue: str = claim.queue
        self.type: str = claim.type
        self.max_attempts: int = claim.max_attempts
        # Its place among the tasks that have begun together with it, if it was submitted so.
        self.gang: Gang | None = claim.gang

    def _read(self, attribute: str, value: _T, usual: object = None) -> _T:
        """Return a value that is specific to this run, unless it is the `usual` one."""
        if self._run.reads is not None and value != usual:
            self._run.reads.note(attribute)
        return value

    @cached_property
    def workflow_id(self) -> str | None:
        """The workflow that this task is a node of; None outside workflows."""
        return self._read("workflow_id", self._held.workflow_id)

    @cached_property
    def priority(self) -> int:
        """The task's priority."""
        return self._read("priority", self._held.claim.priority)

    @cached_property
    def labels(self) -> Mapping[str, str]:
        """The task's labels, including those that it has inherited."""
        return self._read("labels", dict(self._held.claim.labels))

    @property
    def attempt(self) -> int:
        """1 for the first attempt. A handler with durable calls can only log it outside a step."""
        if not self._run.only_logs_attempt:
            self._run.rules.checks.uses_claim("ctx.attempt")
        return self._read("attempt", self._attempt, 1)

    @attempt.setter
    def attempt(self, value: int) -> None:
        self._attempt = value

    @property
    def fencing_token(self) -> int:
        """Increases with every claim. Pass it to outside systems that reject an older holder."""
        self._run.rules.checks.uses_claim("ctx.fencing_token")
        return self._fencing_token

    @fencing_token.setter
    def fencing_token(self, value: int) -> None:
        self._fencing_token = value

    @property
    def handover(self) -> Handover | None:
        """Who had the task before, why that ended, and what it left; None in the first attempt."""
        self._run.rules.checks.uses_claim("ctx.handover")
        return self._read("handover", self._handover)

    @handover.setter
    def handover(self, value: Handover | None) -> None:
        self._handover = value

    @cached_property
    def logger(self) -> Any:
        """A structlog logger bound to the task, its workflow and the attempt."""
        return load_structlog().get_logger("agentnode.task").bind(**self._held.log_fields)

    @property
    def schedule(self) -> str | None:
        """The name of the schedule that started this task or its workflow, if one did."""
        return self._read("schedule", self._held.claim.labels.get(SCHEDULE_LABEL))

    @property
    def due_time(self) -> datetime | None:
        """The due time of a scheduled run in UTC, however late it starts; otherwise None."""
        return due_time_in(self._held.claim.labels)

    @property
    def fence(self) -> Fence:
        """Pass this as `fence=` to a key-value write, which then fails with StaleFencingTokenError
        once this attempt has lost its task."""
        return Fence.task(self.task_id, self._fencing_token)

    @property
    def idempotency_key(self) -> str:
        """A UUID that identifies the running step or effect, for a provider that deduplicates
        requests. It is the same in every attempt of that call, and differs between calls, turns of
        an agent, tasks, forks and clusters.

        Raises RuntimeError outside the function of a step or effect.
        """
        step = current_step()
        while step is not None and step.owner is not self._run:
            step = step.outer
        if step is None or not step.running:
            raise RuntimeError(
                "ctx.idempotency_key identifies a step or effect, but none is running here. Read it"
                " inside the function that you pass to ctx.step or ctx.once, and pass it to any"
                " thread that the function starts"
            )
        note_key_read(self._run, step)
        return self._run.keys.key_of(step.slot, step.timeline)

    def retrying(
        self, retry: Retry, *, timeout_ms: Duration | None = None
    ) -> AbstractContextManager[None]:
        """Retry the steps inside a block before the handler sees a failure: `with
        ctx.retrying(Retry(5)):`. This includes transactions, but no effects or children.

        All tries of a step have the same idempotency key. Their count survives a crash, and the
        task suspends during a long backoff. A permanent error is not retried. Of nested steps, only
        the innermost are retried.

        A try that takes longer than `timeout_ms` fails with TimeoutError, unless it is a
        transaction. Its thread cannot be stopped, and may overlap the next try outside a lock or a
        workspace.
        """
        return retrying(self._run, policy_of(retry, timeout_ms))

    @property
    def checkpoint(self) -> bytes:
        """The checkpoint from the last attempt that saved one, or b"" if there is none."""
        return self._run.rules.checks.read_checkpoint()

    def checkpoint_json(self, default: Any = None) -> Any:
        """Return the checkpoint decoded from JSON, or `default` if there is none."""
        return json.loads(self.checkpoint) if self.checkpoint else default

    def save_checkpoint(self, value: Any) -> None:
        """Save a checkpoint for the next attempt. Bytes are stored unchanged, and other values as
        JSON.

        The call returns immediately. The latest checkpoint is sent with the next heartbeat, within
        about a second, and always before the task is failed or released. Call `flush` to wait until
        it is durable.

        Raises ValueError for NaN, infinity or a value larger than 1 MiB, and TypeError for a value
        that is not JSON-serializable.
        """
        if isinstance(value, bytes):
            data = memoryview(value).tobytes()
        else:
            data = json.dumps(value, allow_nan=False).encode()
        if len(data) > MAX_CHECKPOINT_BYTES:
            raise ValueError(
                f"a checkpoint can have at most {MAX_CHECKPOINT_BYTES} bytes, not {len(data)}"
            )
        self._run.rules.checks.save_checkpoint(data)
        self._tell()

    def report_progress(self, fraction: float) -> None:
        """Report the handler's progress, from 0.0 to 1.0. Each report also resets the progress
        timeout."""
        if not 0 <= fraction <= 1:
            raise ValueError(f"progress must be between 0 and 1, not {fraction}")
        self._held.report(progress=round(fraction * 1000))
        self._tell()

    def emit(self, chunk: Any) -> None:
        """Stream a chunk of output to the task's readers. Text and bytes are sent unchanged, and
        other values as JSON.

        The call returns immediately. Output is durable only if the task is declared with
        `durable_output=True`; then PermanentError is raised once it would exceed 8 MiB.

        Raises ValueError for NaN, infinity or a chunk larger than 64 KiB, TypeError for a chunk
        that is not JSON-serializable, and TaskCancelledError if the attempt was cancelled.
        """
        self._check_process()
        self.check_cancelled()
        if (step := current_step()) is not None:
            step.has_emitted = True
        if self._run.output is None:
            self._services.output.emit(self._held.claim, chunk)
        else:
            self._run.output.emit(chunk)

    def spawn(self, function: Callable[..., Any], *args: Any, **kwargs: Any) -> Any:
        """Add a task or workflow to this task's workflow, and return its node for other nodes to
        use: `found = ctx.spawn(search, "raft")`.

        The new node starts after this task commits its result, and this task's downstream nodes
        wait for everything that it adds. A plain function is called immediately and can add several
        nodes, like an `@agent.workflow()` function.
        """
        self.check_cancelled()
        return self._children.spawn(function, args, kwargs)

    @property
    def mailbox(self) -> str:
        """The mailbox whose message has started this task, such as "support/42", or ""."""
        return self._read("mailbox", self._held.claim.labels.get(MAILBOX_LABEL, ""), "")

    def restart(self, *args: Any, **kwargs: Any) -> NoReturn:
        """End this run, and start the handler afresh with these arguments: `ctx.restart(state)`.

        In one atomic step, the task's journal is emptied and its attempts are reset. It keeps its
        ID, its unconsumed signals and its place in every mailbox. A long-lived handler calls this
        regularly, so that it neither replays its whole history nor fills its journal. Children
        keep running, but the new run cannot wait for them.

        The call does not return: it unwinds the handler with an exception that `except Exception`
        does not catch. Raises RuntimeError inside a step.
        """
        step = current_step()
        if step is not None and step.running:
            raise InsideStepError(f"ctx.restart cannot be called inside {step.call}")
        if self.task_id == "local":
            raise RuntimeError("ctx.restart needs a worker, but this function was called directly")
        raise TaskRestarting(args, kwargs)

    def committed(self, result: object) -> tuple[object, Commit | None]:
        """Split a handler's result into its value and the data for other tasks in the workflow."""
        return self._children.committed(result)

    @property
    def prerequisites(self) -> Prerequisites:
        """What must be registered with the cluster before it accepts the handler's additions."""
        return self._children.prerequisites

    def charge(self, limit: str, amount: int) -> None:
        """Charge `amount` to the budget of a limit. The call returns immediately, and the charge
        counts regardless of how the task ends.

        A charge inside a step counts each time the step runs. A charge outside steps counts once
        per attempt, even if the handler restarts. Charges replace the cost declared at submission
        or by an enclosing `limit` block. If no such budget applies, the worker logs a warning.
        """
        if isinstance(amount, bool) or not isinstance(amount, int):
            raise TypeError(f"amount must be an integer, not {type(amount).__name__}")
        if amount < 0:
            raise ValueError(f"amount must be 0 or more, not {amount}")
        self._check_process()
        in_step = self._run.is_in_step()
        if (step := current_step()) is not None:
            step.note_payment()
        if not self._held.spending.add(limit, amount, in_step=in_step):
            warn_uncounted(self._held, str(limit))
            return
        limit_use.note_charge(self._held, limit)
        with suppress(TaskCancelledError):
            self._tell()

    @property
    def exit_state(self) -> str | None:
        """In a cleanup of `ctx.on_exit` and its children, how the run has ended: "completed",
        "cancelled" or "dead". None in other tasks."""
        return self._held.claim.labels.get("coord/exit_state")

    @property
    def draining(self) -> bool:
        """True once the worker has been asked to shut down. A long-running handler can then save a
        checkpoint and stop."""
        return self._read("draining", self._services.draining(), False)

    @property
    def cancelling(self) -> bool:
        """True once this task's workflow is stopping. A result returned within `grace_left_ms` is
        still accepted; after that, the handler is cancelled. A long-running handler should check
        this, and return a partial result or raise TaskCancelledError."""
        return self._read("cancelling", self._held.ends_at is not None, False)

    @property
    def grace_left_ms(self) -> int | None:
        """The time left in the grace period while `cancelling` is true, and None otherwise."""
        ends_at = self._read("grace_left_ms", self._held.ends_at)
        return None if ends_at is None else max(0, round((ends_at - clock.now_s()) * 1000))

    @property
    def is_cancelled(self) -> bool:
        """True once this attempt is cancelled, after which nothing that it does is committed.

        The property also checks the clock, so it is accurate even right after the process was
        suspended.
        """
        if is_cancelled := self._held.is_cancelled:
            self._held.sees_cancellation = True
        return is_cancelled

    def check_cancelled(self) -> None:
        """Raise TaskCancelledError if this attempt was cancelled, or TimeoutError in a step whose
        try has timed out."""
        self._held.check_cancelled()
        if (step := current_step()) is not None:
            step.check_timeout()

    def _check_process(self) -> None:
        if os.getpid() != self._process:
            raise RuntimeError(
                "a task's context can only be used in its handler's process, not in a forked one"
            )

    def _tell(self) -> None:
        self._check_process()
        try:
            self._services.loop.call_soon_threadsafe(self._services.leases.reported, self._held)
        except RuntimeError:
            # The worker is gone and its event loop is closed. Only a thread that was left over gets
            # here.
            raise TaskCancelledError("the worker has stopped") from None

    async def _credential(self, roles: Iterable[str]) -> str:
        wanted = [roles] if isinstance(roles, str) else list(roles)
        return (await self._services.auth.create_task_token(self._held.claim, roles=wanted)).text

    async def _confirm(self) -> None:
        await confirm(self._held, self._services)
