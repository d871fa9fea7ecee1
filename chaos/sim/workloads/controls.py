"""The profile `controls`: the runs of `run-locks` also register cleanups, and are paused and
resumed. They call children inside their blocks, and some have a concurrency key or
`clean_up_after_ms`. `chaos.sim.controls` and `chaos.sim.waiting` have the checks."""

from __future__ import annotations

from chaos.sim.run_locks import GRANTED, open_blocks
from chaos.sim.workloads.run_locks import QUEUE, LockMoves, Move, RunLocksClient
from coord.core.state import State
from coord.core.tasks.records import Task, serial_of, task_id_of
from coord.core.tasks.states import DEAD
from coord.node.codec.tasks.commands import TaskKind
from coord.pb import task_pb2 as pb


class ControlMoves(LockMoves):
    """The choices of one client."""

    def choose(self, state: State, session_id: int) -> Move:
        rng, controls = self._rng, state.task_tables.family.controls
        tasks = [one for one in state.tasks.values() if one.queue[1] == QUEUE]
        dead = [one for one in tasks if one.state is DEAD and controls.has_cleanups(one.serial)]
        parents = [one for one in tasks if one.state is DEAD and controls.has_orphans(one.serial)]
        if controls.pauses.size and rng.random() < 0.05:
            run = rng.choice([*controls.pauses])
            children = None if run in state.tasks else state.task_tables.family.children.get(run)
            paused = task_id_of(rng.choice([*children]) if children else run)
            return TaskKind.PAUSE_TASK, pb.PauseTaskRequest(task_id=paused, resume=True)
        if dead and rng.random() < 0.05:
            return TaskKind.CANCEL_TASK, pb.CancelTaskRequest(task_id=rng.choice(dead).task_id)
        if parents and rng.random() < 0.05:
            parent = rng.choice(parents).task_id
            if rng.random() < 0.7:
                return TaskKind.RETRY_TASK, pb.RetryTaskRequest(task_id=parent)
            return TaskKind.CANCEL_TASK, pb.CancelTaskRequest(task_id=parent)
        if tasks and not self.drains and rng.random() < 0.05:
            return TaskKind.PAUSE_TASK, pb.PauseTaskRequest(task_id=rng.choice(tasks[-12:]).task_id)
        kind, request = super().choose(state, session_id)
        if kind is TaskKind.SUBMIT_TASKS:
            self._add_waits(state, request)
        return kind, request

    def _add_waits(self, state: State, request: pb.SubmitRequest) -> None:
        rng, spec, parent = self._rng, request.tasks[0], request.parent
        if parent.called:
            blocks = open_blocks(state, serial_of(parent.task_id))
            parent.awaited = True
            parent.lock_blocks.extend(at for at, one in blocks.items() if GRANTED in one.answer)
        elif not parent.cleanup and rng.random() < 0.5:
            spec.needs.concurrency_key, spec.needs.concurrency_limit = rng.choice("ab"), 1
        if rng.random() < 0.3:
            spec.clean_up_after_ms = rng.choice((0, 200))

    def _disturb(self, state: State, tasks: list[Task]) -> Move:
        is_cleanup = state.task_tables.family.is_cleanup
        return super()._disturb(
            state, [one for one in tasks if not is_cleanup(one.serial)] or tasks
        )

    def _work(self, state: State, task: Task) -> Move:
        blocks = open_blocks(state, task.serial)
        held = [at for at, one in blocks.items() if GRANTED in one.answer]
        family = state.task_tables.family
        may_call = (
            held and task.serial not in family.links and not (self.drains or self._is_ordered)
        )
        if may_call and self._rng.random() < 0.5:
            if any(
                one > held[-1] and not family.is_cleanup(one)
                for one in family.children.get(task.serial) or ()
            ):
                return self._exit(task, held[-1])  # its child may still be working
            request = self._submission()
            request.parent.CopyFrom(
                pb.Parent(task_id=task.task_id, fencing_token=task.token, called=True)
            )
            return TaskKind.SUBMIT_TASKS, request
        if self.drains or task.labels or self._rng.random() > 0.15:  # only cleanups have labels
            return super()._work(state, task)
        request = self._submission()
        request.parent.task_id, request.parent.fencing_token = task.task_id, task.token
        request.parent.cleanup = True
        return TaskKind.SUBMIT_TASKS, request


class ControlsClient(RunLocksClient):
    """Sends the requests that `ControlMoves` chooses."""

    moves = ControlMoves
