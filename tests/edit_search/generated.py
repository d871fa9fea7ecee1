"""Writes the generated handlers of `tests.support.handler_programs` as source that can be edited.

The judge needs one right result, so here every branch of a race finishes, and no timeout expires.
`tests.support.replay_trials` covers cancellation."""

from __future__ import annotations

import ast
import itertools
import random
from typing import Any

from tests.edit_search.programs import Program, definitions, extract
from tests.support.handler_programs import GROUPS, draw

_SHARED = """
import asyncio
from agentnode import Context

async def ask(prompt: str) -> str:
    return world.model(prompt)

async def look_up(query: str) -> str:
    return world.read(query)

async def pay(order: str) -> str:
    return world.pay(order)

class Account:
    def __init__(self, owner: str) -> None:
        self.owner = owner

    async def balance(self) -> str:
        return world.read(self.owner)

@agent.task()
async def child(ctx: Context, order: str) -> str:
    return await ctx.once(pay, order, key="pay")
"""
_STEPS = {
    "function": "ctx.step(ask, 'prompt {argument}')",
    "keywords": "ctx.step(look_up, query='query {argument}')",
    "lambda": "ctx.step(lambda: ask({name}), key='lambda')",
    "method": "ctx.step(Account({name}).balance)",
    "key": "ctx.step(ask, {name}, key={name})",
}
_LEAVES = {
    "once": "ctx.once(pay, {name}, key={name})",
    "wait": "ctx.wait({name})",
    "sleep": "ctx.sleep(60_000)",
    "charge": _STEPS["key"],
    "child": "ctx.call(child, {name})",
}


def program(seed: int) -> Program:
    rng = random.Random(seed)
    body = _Writer().block(("sequence", draw(rng, rng.choice([3, 4, 6])), ("wait",)), "")
    lines = ["@agent.task()", "async def main(ctx: Context) -> list:", *_function_body(body)]
    tree = ast.parse(_SHARED + "\n".join(lines))
    return Program(f"generated.{seed}", extract("main", definitions(tree.body)), "main")


def _indent(lines: list[str]) -> list[str]:
    return [f"    {line}" for line in lines]


def _function_body(lines: list[str]) -> list[str]:
    return _indent(["seen = []", *lines, "return seen"])


class _Writer:
    def __init__(self) -> None:
        self._numbers = itertools.count(1)

    def block(self, tree: tuple[Any, ...], loops: str) -> list[str]:
        """Return statements that append to `seen`. `loops` formats the enclosing loops' indexes."""
        kind, *parts = tree
        number = next(self._numbers)
        name = f"f'item{number}{loops}'" if loops else f"'item{number}'"
        if kind == "step":
            return [f"seen.append(await {_STEPS[parts[0]].format(name=name, argument=parts[1])})"]
        if kind in _LEAVES:
            return [f"seen.append(await {_LEAVES[kind].format(name=name)})"]
        if kind == "loop":
            body = self.block(parts[1], f"{loops}-{{index{number}}}")
            return [f"for index{number} in range(2):", *_indent(body)]
        blocks = [self.block(part, loops) for part in parts if isinstance(part, tuple)]
        return self._compound(kind, blocks, number, name)

    def _compound(self, kind: str, blocks: list[list[str]], number: int, name: str) -> list[str]:
        first, *others = map(_indent, blocks)
        if kind in GROUPS:
            names = [f"branch{number}_{at}" for at in range(len(blocks))]
            lines = []
            for branch, block in zip(names, blocks, strict=True):
                lines += [f"async def {branch}():", *_function_body(block)]
            return [*lines, f"seen += await asyncio.gather({'(), '.join(names)}())"]
        match kind:
            case "if":
                return [f"if await ctx.step(look_up, {name}):", *first, "else:", *others[0]]
            case "try":
                return ["try:", *first, "except LookupError:", *others[0], *blocks[2]]
            case "timeout" | "wait_for" if "ctx.wait" not in "".join(first):  # it would not suspend
                return ["async with asyncio.timeout(3_600):", *first]
            case "nested":
                outer = [f"async def outer{number}() -> list:", *_function_body(blocks[0])]
                return [*outer, f"seen += await ctx.step(outer{number})"]
        return [line for block in blocks for line in block]
