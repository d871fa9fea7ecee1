"""What a new call does while its task is paused: it waits, so the task suspends as soon as its
running steps are recorded. The journal shows nothing of that, as after a crash between steps."""

from __future__ import annotations

from agentnode.replay.execution.order import Turn
from agentnode.replay.execution.run import Run
from agentnode.replay.execution.scope import Scope
from agentnode.replay.execution.waits import Pending
from agentnode.replay.journal.call import CHILD, Call
from agentnode.replay.journal.slots import Slot


def must_wait(run: Run, call: Call, scope: Scope | None) -> bool:
    """A running step needs its nested calls to finish. The cluster holds new children itself, and a
    cleanup must be registered even if the pause ends with a cancellation."""
    if not run.held.is_paused or (scope is not None and scope.running):
        return False
    return not (call.internal and call.identity.startswith(CHILD))


async def until_resumed(run: Run, slot: Slot) -> None:
    """Return if the pause ends before the task suspends. Otherwise raise its suspension."""
    run.check()
    run.waiting_begins()
    turn = Turn()
    run.waits.add(wait := Pending(slot, (), None, True, turn.finish, bool, is_pause=True))
    try:
        await turn.wait()
    finally:
        run.waits.withdraw(wait)
    run.check()
