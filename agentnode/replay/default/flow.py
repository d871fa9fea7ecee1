"""Where a handler is in its code: whether it is in a loop, and what it can still call from there.

The answers come from the live stack frames and the jumps in their bytecode. They are estimates, so
change detection uses them to stop a run early, or to choose between two readings of a checkpoint.
None of this runs for an ordinary call."""

from __future__ import annotations

import asyncio
import dis
import functools
import sys
import threading
from collections.abc import Iterable, Sequence
from types import CodeType, FrameType
from typing import Any, Final, NamedTuple, cast

from agentnode.interpreter.coroutines import suspended_frames
from agentnode.interpreter.stack import running_frames
from agentnode.replay.default.hints import code_of
from agentnode.replay.default.program import Program, Reach
from agentnode.replay.execution.branches import Branch, Branches

# The code that starts a handler, a branch or a thread.
_RUNTIME: Final = (
    *("agentnode.runners.", "concurrent.futures.", "threading."),
    *("asyncio.base_events.", "asyncio.events.", "asyncio.runners.", "uvloop."),
)
_SAVE: Final = "save_checkpoint"
_JUMPS: Final = frozenset(dis.hasjrel + dis.hasjabs)
_LEAVING: Final = ("RETURN_VALUE", "RETURN_CONST", "RAISE", "RERAISE", "JUMP_FORWARD", "JUMP_BACK")
_NAMING: Final = frozenset(dis.hasname + dis.haslocal + dis.hasfree)

Position = tuple[tuple[CodeType, int], ...]
"""The functions on a stack, outermost first, each with the offset of its current instruction."""


def stack_of(branches: Branches, thread: int = 0) -> list[FrameType]:
    """Return the frames outside the SDK that have led to the current call, outermost first. They
    include those of the branches that started this one. `thread` is the caller's, if it is not the
    current one."""
    if not branches.thread:
        branch = branches.running()
        ancestors = [
            frame for one in list(branch.lineage())[:0:-1] for frame in suspended_frames(one.work)
        ]
        return _outside_sdk([*ancestors, *_own_frames(getattr(branch.work, "cr_frame", None))])
    frames: list[FrameType] = []
    for one in dict.fromkeys((branches.thread, thread or threading.get_ident())):
        frames += _own_frames(None) if one == threading.get_ident() else _frames_of_thread(one)
    return _outside_sdk(frames)


def position_of(stack: Sequence[FrameType]) -> Position:
    """Return where a stack is at this moment."""
    return tuple([(frame.f_code, frame.f_lasti) for frame in stack])


def site_of(stack: Sequence[FrameType]) -> str:
    """Return the same in the form of `Hints.site`."""
    return "".join([code_of(one.f_code, one.f_globals).frame(one.f_lasti) for one in stack])


def is_in_loop(stack: Iterable[FrameType]) -> bool:
    """Return whether the current instruction of any frame can run again."""
    return any(_rest_of(frame.f_code, frame.f_lasti).loop for frame in stack)


def is_in_saving_loop(program: Program | None, stack: Iterable[FrameType]) -> bool:
    """Return whether a stack is in a loop that may save checkpoints."""
    for frame in stack:
        if (loop := _rest_of(frame.f_code, frame.f_lasti).loop) is not None:
            if program is None or _SAVE not in program.whole.names:
                return True
            reach = Reach(program)
            reach.add_code(*loop, frame.f_locals, frame.f_globals)
            if _SAVE in reach.add().names:
                return True
    return False


def comes_after(later: Position, earlier: Position) -> bool:
    """Return whether one position follows another in the code, and not through a loop's jump."""
    for (code, offset), (other, other_offset) in zip(later, earlier, strict=False):
        if code is not other:
            break
        if offset != other_offset:
            return offset > other_offset
    return False


def ahead_of(program: Program, branches: Branches, stack: Sequence[FrameType]) -> Reach | None:
    """Return what the run can still reach after the call that `stack` is making, or None
    if that is unknown, because a library's code is in between."""
    stacks = [stack]
    for task, branch in branches.tasks():
        if task is not asyncio.current_task():
            if _is_in_generator(branch):
                return None
            stacks.append(_outside_sdk(suspended_frames(branch.work)))
    reach = Reach(program)
    for frames in stacks:
        for frame, callee in zip(frames, [*frames[1:], None], strict=False):
            if not program.is_application(frame.f_globals["__name__"], frame.f_code.co_filename):
                return None
            rest = _rest_of(frame.f_code, frame.f_lasti)
            # A comprehension gets its items from the expression that has called it.
            is_comprehension = callee is not None and callee.f_code.co_name.startswith("<")
            for names, constants in (rest.later, rest.current)[: 1 + is_comprehension]:
                reach.add_code(names, constants, frame.f_locals, frame.f_globals)
    reach.add(*program.whole.resumable)
    return reach if stack and reach.is_complete else None


def _own_frames(outermost: FrameType | None) -> list[FrameType]:
    found, frame = list[FrameType](), cast("FrameType | None", sys._getframe())
    while frame is not None and not _is_runtime(frame):
        found.append(frame)
        frame = None if frame is outermost else frame.f_back
    return found[::-1]


def _frames_of_thread(thread: int) -> list[FrameType]:
    """A thread that waits for the event loop has frames of the runtime at its top as well."""
    return [one for one in running_frames(thread) if not _is_runtime(one)][::-1]


def _is_runtime(frame: FrameType) -> bool:
    return f"{frame.f_globals.get('__name__')}.".startswith(_RUNTIME)


def _outside_sdk(frames: Iterable[FrameType]) -> list[FrameType]:
    codes = ((one, code_of(one.f_code, one.f_globals)) for one in frames)
    return [one for one, code in codes if not (code.is_library or code.module == "functools")]


def _is_in_generator(branch: Branch) -> bool:
    work = branch.work
    while hasattr(work, "cr_await"):
        work = work.cr_await
    return type(work).__name__.startswith("async_generator")


class _Uses(NamedTuple):
    names: frozenset[str]
    constants: tuple[object, ...]


class _Rest(NamedTuple):
    """What the current expression of a function uses, and what the function may use after it."""

    current: _Uses
    later: _Uses
    loop: _Uses | None  # of the loops that it is in


@functools.lru_cache(1_024)
def _rest_of(code: CodeType, offset: int) -> _Rest:
    every, following = _graph(code)
    start = max((index for index, one in enumerate(every) if one.offset <= offset), default=0)
    reached = _reachable(start, following)
    current = [one for one in every if _encloses(every[start], one)]
    if start in reached:  # the loop may take its items from any earlier instruction
        preceding: list[list[int]] = [[] for _ in every]
        for index, targets in enumerate(following):
            for target in targets:
                preceding[target].append(index)
        loop = [every[index] for index in reached & _reachable(start, preceding)]
        return _Rest(_uses(current), _uses(every), _uses(loop))
    later = [every[index] for index in reached]
    # The operands of an enclosing call were loaded earlier: `ctx.step(f, await ctx.step(g))`.
    calls = [one for one in later if one.opname.startswith("CALL") and _encloses(one, every[start])]
    later += [one for call in calls for one in every if _encloses(call, one)]
    own = set(map(id, current))
    return _Rest(_uses(current), _uses([one for one in later if id(one) not in own]), None)


@functools.lru_cache(64)
def _graph(code: CodeType) -> tuple[list[dis.Instruction], list[list[int]]]:
    """Return the instructions of a function, and for each the indexes of those that can follow."""
    bytecode: Any = dis.Bytecode(code)
    every: list[dis.Instruction] = list(bytecode)
    at = {one.offset: index for index, one in enumerate(every)}
    following = []
    for index, one in enumerate(every):
        targets = [
            at[to.target] for to in bytecode.exception_entries if to.start <= one.offset < to.end
        ]
        if one.opcode in _JUMPS:
            target = every[at[one.argval]]
            # An `await` jumps back to wait again, which is not a loop of the program.
            is_polling = one.opname == "JUMP_BACKWARD_NO_INTERRUPT" and target.opname == "SEND"
            targets.append(at[target.argval] if is_polling else at[target.offset])
        if not one.opname.startswith(_LEAVING) and index + 1 < len(every):
            targets.append(index + 1)
        following.append(targets)
    return every, following


def _reachable(start: int, following: Sequence[Sequence[int]]) -> set[int]:
    reached, todo = set[int](), [start]
    while todo:
        found = set(following[todo.pop()]) - reached
        todo += found
        reached |= found
    return reached


def _encloses(outer: dis.Instruction, inner: dis.Instruction) -> bool:
    a, b = outer.positions, inner.positions
    if a is None or b is None or None in a or None in b:
        return False
    starts_within = (a.lineno, a.col_offset) <= (b.lineno, b.col_offset)
    return starts_within and (b.end_lineno, b.end_col_offset) <= (a.end_lineno, a.end_col_offset)


def _uses(instructions: Sequence[dis.Instruction]) -> _Uses:
    named = [one.argval for one in instructions if one.opcode in _NAMING]
    names = frozenset(name for one in named for name in (one if type(one) is tuple else (one,)))
    return _Uses(names, tuple(one.argval for one in instructions if one.opcode in dis.hasconst))
