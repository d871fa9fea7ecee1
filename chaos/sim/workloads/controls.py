"""The profile `controls`: the runs of `run-locks` also register cleanups, and are paused and
resumed. `chaos.sim.controls` has the checks."""

from __future__ import annotations

from chaos.sim.workloads.run_locks import QUEUE, LockMoves, Move, RunLocksClient
from coord.core.state import State
from coord.core.tasks.records import Task, task_id_of
from coord.core.tasks.states import DEAD
from coord.node.codec.tasks.commands import TaskKind
from coord.pb import task_pb2 as pb


class ControlMoves(LockMoves):
    """The choices of one client."""

    def choose(self, state: State, session_id: int) -> Move:
        rng, controls = self._rng, state.task_tables.family.controls
        tasks = [one for one in state.tasks.values() if one.queue[1] == QUEUE]
        dead = [one for one in tasks if one.state is DEAD and controls.has_cleanups(one.serial)]
        if controls.pauses.size and rng.random() < 0.05:
            run = rng.choice([*controls.pauses])
            children = None if run in state.tasks else state.task_tables.family.children.get(run)
            paused = task_id_of(rng.choice([*children]) if children else run)
            return TaskKind.PAUSE_TASK, pb.PauseTaskRequest(task_id=paused, resume=True)
        if dead and rng.random() < 0.05:
            return TaskKind.CANCEL_TASK, pb.CancelTaskRequest(task_id=rng.choice(dead).task_id)
        if tasks and not self.drains and rng.random() < 0.05:
            return TaskKind.PAUSE_TASK, pb.PauseTaskRequest(task_id=rng.choice(tasks[-12:]).task_id)
        return super().choose(state, session_id)

    def _disturb(self, state: State, tasks: list[Task]) -> Move:
        is_cleanup = state.task_tables.family.is_cleanup
        return super()._disturb(
            state, [one for one in tasks if not is_cleanup(one.serial)] or tasks
        )

    def _work(self, state: State, task: Task) -> Move:
        if self.drains or task.labels or self._rng.random() > 0.15:  # only cleanups have labels
            return super()._work(state, task)
        request = self._submission()
        request.parent.task_id, request.parent.fencing_token = task.task_id, task.token
        request.parent.cleanup = True
        return TaskKind.SUBMIT_TASKS, request


class ControlsClient(RunLocksClient):
    """Sends the requests that `ControlMoves` chooses."""

    moves = ControlMoves
