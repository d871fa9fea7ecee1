"""The board's calls in generated handlers: see `handler_programs`."""

import asyncio
import itertools
from functools import partial

CALLS = ("get", "list", "set", "compare_and_set", "delete", "update", "update", "watch", "watch")
_LEAVES = ("step", "once", "wait", "sleep", "charge", "child")


def with_board(program, rng, *, in_step=False):
    """Return a program in which calls of the board replace about half of the others."""
    kind, *parts = program
    if kind in _LEAVES:
        call = rng.choice([one for one in CALLS if one != "watch" or not in_step])
        return ("board", call, rng.choice([None, 0, 30, 400])) if rng.random() < 0.5 else program
    in_step = in_step or kind == "nested"
    return (kind, *[with_board(p, rng, in_step=in_step) if type(p) is tuple else p for p in parts])


def _append(path, log):
    return [*log, path]


async def call_board(board, path, call, timeout_ms):
    """Make a call. The result is unique to the path, as the values of steps are."""
    match call:
        case "get":
            found = await board.get("clock")
        case "list":
            found = [(one.key, one.value, one.version) for one in await board.list()]
        case "set":
            found = await board.set("flag", path)
        case "compare_and_set":
            found = await board.compare_and_set("flag", 0, path)
        case "delete":
            found = await board.delete("flag")
        case "update":
            found = await board.update("log", partial(_append, path), [])
        case _:
            entry = await board.watch("clock", until=lambda n: n % 3 == 0, timeout_ms=timeout_ms)
            found = entry.value
    return f"{path}: {found}"


async def write_meanwhile(board, rng):
    """Keep changing the board, so that reads differ and updates collide."""
    for number in itertools.count(1):
        await asyncio.sleep(rng.choice([0, 0.01, 0.025, 0.1, 0.35, 2]))
        await board.set("clock", number)
        await board.update("log", lambda log: log, [])


async def applied_updates(board):
    """Return the path of each update that was applied. One inside a step is left out, because a
    step whose failure was dropped may be a new call."""
    return [path for path in await board.get("log", []) if "(" not in path]
