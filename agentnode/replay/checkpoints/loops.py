"""Finds the loops that resume at a checkpoint, by reading the handler's source.

A loop that resumes at round 3 and one that replays from round 1 can make exactly the same first
call, and each needs a different journal entry. Only their code distinguishes them. The analysis is
conservative: if it does not recognize a loop, calls are counted from the top of the handler."""

from __future__ import annotations

import ast
import contextlib
import functools
import inspect
import sys
from collections.abc import Callable, Iterable, Iterator
from itertools import islice
from pathlib import Path
from types import CodeType, FrameType
from typing import Any, Final, NamedTuple

from agentnode.replay.hints import code_of

_SAVE: Final = "save_checkpoint"
_READS: Final = ("checkpoint", "checkpoint_json")
_MEMBERS: Final = frozenset({_SAVE, *_READS})
_FUNCTIONS: Final = (ast.FunctionDef, ast.AsyncFunctionDef, ast.Lambda)
_EXITS: Final = (ast.Break, ast.Return, ast.Raise)

_Loop = ast.For | ast.AsyncFor | ast.While
_Position = tuple[int | None, int | None]  # the end of a call, which its `await` shares


class LoopCall(NamedTuple):
    """A call in a loop that uses checkpoints."""

    resumes: bool  # the loop starts where the checkpoint says
    may_repeat_round: bool  # equal arguments may mean that the loop repeats the saved round
    saves_position: bool  # a round always saves the same checkpoint


_UNKNOWN: Final = LoopCall(resumes=False, may_repeat_round=True, saves_position=False)
_by_file: dict[str, dict[_Position, LoopCall]] = {}


def read_loops(handler: Callable[..., Any]) -> None:
    """Analyze the file of a handler now, because a deploy may replace it later."""
    with contextlib.suppress(TypeError, ValueError):
        _read(inspect.getfile(inspect.unwrap(handler)))


def current_loop_call() -> LoopCall | None:
    """Describe the call that the handler is making, if a loop around it uses checkpoints."""
    frame: FrameType | None = sys._getframe(1)
    while frame is not None and not code_of(frame.f_code, frame.f_globals).is_entry_point:
        code = frame.f_code
        if not _MEMBERS.isdisjoint(code.co_names):
            if code.co_filename not in _by_file:
                _read(code.co_filename)
            if found := _by_file[code.co_filename].get(_position(code, frame.f_lasti)):
                return found
        frame = frame.f_back
    return None


def _position(code: CodeType, offset: int) -> _Position:
    _, line, _, column = next(islice(code.co_positions(), offset // 2, None))
    return line, column


def _read(filename: str) -> None:
    try:
        source = Path(filename).read_bytes()
        is_used = _SAVE.encode() in source or b".checkpoint" in source
        _by_file[filename] = _calls_in(source) if is_used else {}
    except (OSError, SyntaxError, ValueError, RecursionError):
        _by_file[filename] = {}


@functools.lru_cache(16)
def _calls_in(source: bytes) -> dict[_Position, LoopCall]:
    found: dict[_Position, LoopCall] = {}
    for function in ast.walk(ast.parse(source)):
        if isinstance(function, ast.FunctionDef | ast.AsyncFunctionDef):
            nodes = list(_walk(function.body))
            restored = _restored_names(nodes)
            for node in nodes:  # an inner loop comes later, and overrides the outer one
                if isinstance(node, _Loop):
                    found.update(_calls_of(node, restored))
                    if _mentions([_header(node)], restored):  # a helper may save the checkpoint
                        for call in _walk(node.body):
                            if isinstance(call, ast.Call):
                                found.setdefault((call.end_lineno, call.end_col_offset), _UNKNOWN)
    return found


def _header(loop: _Loop) -> ast.expr:
    return loop.test if isinstance(loop, ast.While) else loop.iter


def _calls_of(loop: _Loop, restored: set[str]) -> Iterator[tuple[_Position, LoopCall]]:
    header = _header(loop)
    nodes = list(_walk([header, *loop.body] if isinstance(loop, ast.While) else loop.body))
    calls = [one for one in nodes if isinstance(one, ast.Call)]
    saves = [one for one in calls if getattr(one.func, "attr", "") == _SAVE]
    if not saves:
        return
    saved = _arguments(saves[0])
    counters = set() if isinstance(loop, ast.While) else _names([loop.target])
    advances = _has(saved, ast.Add, counters) and not _has([header], ast.Sub, restored)
    always_saves = any(isinstance(one, ast.Expr) and one.value is saves[0] for one in loop.body)
    starts_there = _mentions([header], restored) or (
        isinstance(loop, ast.While) and _accumulates(nodes, restored & _names(saved))
    )
    resumes = (
        starts_there
        and len(saves) == 1
        and (always_saves or advances)
        and not any(_skips_work(one, restored) for one in nodes)
    )
    assigned = [one for one in nodes if isinstance(getattr(one, "ctx", None), ast.Store)]
    varying = restored | counters | _names(assigned)
    saves_position = bool(counters) and _names(saved) <= counters
    for call in calls:
        may_repeat = not advances and _mentions([call.func, *_arguments(call)], varying)
        yield (call.end_lineno, call.end_col_offset), LoopCall(resumes, may_repeat, saves_position)


def _restored_names(nodes: Iterable[ast.AST]) -> set[str]:
    """Return the variables whose values are computed from the checkpoint."""
    names: set[str] = set()
    for node in nodes:
        if not isinstance(node, ast.Assign | ast.AnnAssign | ast.NamedExpr) or node.value is None:
            continue
        if _mentions([node.value], names):
            names |= _names(node.targets if isinstance(node, ast.Assign) else [node.target])
    return names


def _accumulates(nodes: Iterable[ast.AST], state: set[str]) -> bool:
    """Return whether a loop adds to its state, so that a replayed round would count twice."""
    for node in nodes:
        if isinstance(node, ast.AugAssign) and _names([node.target]) & state:
            return True
        if getattr(node, "attr", "") in ("append", "extend") and _names([node]) & state:
            return True
    return False


def _skips_work(node: ast.AST, restored: set[str]) -> bool:
    """A loop that tests its checkpoint may pass through the finished rounds again."""
    if isinstance(node, ast.If) and isinstance(node.body[-1], _EXITS):
        return False
    return isinstance(node, ast.If | ast.IfExp) and _mentions([node.test], restored)


def _has(nodes: Iterable[ast.AST], operator: type[ast.operator], names: set[str]) -> bool:
    operations = (one for one in _walk(nodes) if isinstance(one, ast.BinOp))
    return any(isinstance(one.op, operator) and _mentions([one], names) for one in operations)


def _mentions(nodes: Iterable[ast.AST], names: set[str]) -> bool:
    """Return whether code uses one of these variables, or the checkpoint itself."""
    return any(
        getattr(one, "id", "") in names or getattr(one, "attr", "") in _READS
        for one in _walk(nodes)
    )


def _names(nodes: Iterable[ast.AST]) -> set[str]:
    return {one.id for one in _walk(nodes) if isinstance(one, ast.Name)}


def _arguments(call: ast.Call) -> list[ast.AST]:
    return [*call.args, *call.keywords]


def _walk(nodes: Iterable[ast.AST]) -> Iterator[ast.AST]:
    """Yield nodes and their descendants in source order, without nested functions."""
    for node in nodes:
        if not isinstance(node, _FUNCTIONS):
            yield node
            yield from _walk(ast.iter_child_nodes(node))
