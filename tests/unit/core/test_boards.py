"""The work that follows from a change of a board is bounded, and survives a snapshot."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

from coord.core.base.levels import HIGHEST_LEVEL
from coord.core.base.limits import LIMITS
from coord.core.base.refusal import Reason
from coord.core.base.request import RequestId
from coord.core.batch import Batch, Command, Request
from coord.core.boards.commands import WriteBoard
from coord.core.boards.state import board_store
from coord.core.boards.watches import WatchBoard
from coord.core.cluster.commands import RaiseLevel
from coord.core.invariants import check_state
from coord.core.machine import Machine
from coord.core.sessions.commands import OpenSession
from coord.core.tasks.commands.claim import ClaimTasks
from coord.core.tasks.commands.submit import CancelTask, SubmitTasks
from coord.core.tasks.spec import TaskSpec
from tests.support.core_rows import read_rows

SMALL = replace(LIMITS, max_expiries_per_batch=8, max_board_keys=100, max_board_watches=30)


class World:
    """A machine with one claimed task. Each entry is also applied to a restored copy."""

    def __init__(self) -> None:
        self.machine, self.session = Machine(limits=SMALL), 0
        self.store = board_store(self.machine.state)
        self.do(RaiseLevel(HIGHEST_LEVEL))
        self.session = self.do(OpenSession(60_000, b"n"))[0].session_id
        self.do(SubmitTasks([TaskSpec("q", b"")]))
        ((self.task_id, self.token, _, _),) = self.do(ClaimTasks(("q",), 1, 60_000, "w"))[0].tasks

    def do(self, *commands: Command) -> list[Any]:
        identity = RequestId(self.session, 0, 0) if self.session else None
        batch = Batch(1, 1, [Request(command, identity) for command in commands])
        copy = Machine.from_rows(read_rows(self.machine), SMALL)
        replies = self.machine.apply(batch).replies
        assert copy.apply(batch).replies == replies
        assert copy.digest() == self.machine.digest()
        check_state(self.machine.state)
        return replies

    def watch(self, key: str, version: int, name: object) -> WatchBoard:
        return WatchBoard("b", "", key, version, self.task_id, self.token, f"$board:{name}")

    def finish(self) -> int:
        """Apply entries until no work is left, and return their number."""
        entries = 0
        while self.machine.has_chores:
            self.do()
            entries += 1
        return entries

    def signals(self) -> set[str]:
        entries = self.machine.state.parts["journal"].entries.values()
        return {entry.signal.removeprefix("$board:") for entry in entries}


def test_a_change_signals_the_older_watches_of_its_key_in_steps() -> None:
    world = World()
    world.do(*[world.watch("k", 0, n) for n in range(20)], world.watch("k2", 0, "other key"))
    (written,) = world.do(WriteBoard("b", "", "k", b"1"))
    assert len(world.signals()) == 4
    world.do(world.watch("k", written.version, "newer"), world.watch("k", 0, "outdated"))
    assert world.finish() > 2
    assert world.signals() == {*map(str, range(20)), "outdated"}


def test_a_cleared_board_is_gone_immediately_and_its_rows_in_steps() -> None:
    world = World()
    *_, full = world.do(*[WriteBoard("b", "", f"{n}", bytes(2_000)) for n in range(101)])
    assert full.reason is Reason.LIMIT_EXCEEDED
    scope = ("", 0, "b")
    world.do(*[world.watch(f"{n}", world.store.version(scope, f"{n}"), n) for n in range(9)])
    *_, new, _ = world.do(
        WriteBoard("b", "", "", clear=True),
        WriteBoard("b", "", "50", b"1", expected_version=0),
        world.watch("5", 0, "newer"),
    )
    assert new.applied
    assert len(world.store.entries) == 101
    assert world.finish() > 6
    assert (len(world.store.entries), world.machine.state.ctx.refs.count) == (1, 0)
    assert world.signals() == {*map(str, range(9))}


def test_the_watches_of_a_task_are_limited_and_end_with_it() -> None:
    world = World()
    *_, last, full, again = world.do(*[world.watch("k", 0, n) for n in (*range(31), 0)])
    assert (type(last), full.reason) == (type(again), Reason.LIMIT_EXCEEDED)
    world.do(CancelTask(world.task_id, ""))
    assert world.finish() == 8
    assert not len(world.store.watches)
