"""Draws the release that replaces a program's first one."""

from __future__ import annotations

import ast
import random
import textwrap
from dataclasses import replace
from typing import Any

from tests.edit_search import edits as mechanical
from tests.edit_search.oracle.ledger import Release
from tests.edit_search.oracle.library import is_plain, to_plain, with_library
from tests.edit_search.source import FUNCTIONS, has_durable_call

_SETTINGS = {
    "model": ["large"],
    "limit": [100, 1_000],
    "items": [["bob", "ann"], ["cy", "bob"], ["ann"], ["ann", "bob", "cy"], ["cy", "ann", "bob"]],
}
_UNDO = "await ctx.once(pay, 'undo', key='undo')"
# Each replaces one statement, which takes the place of {0}, or of {1} if it is indented.
_WRAPPERS = {
    "except": f"try:\n{{1}}\nexcept Exception:\n    {_UNDO}\n    raise",
    "finally": f"try:\n{{1}}\nfinally:\n    {_UNDO}",
    "catch": "try:\n{1}\nexcept Exception:\n    seen.append('caught')",
    "add-step": "seen.append(await ctx.step(ask, 'added'))\n{0}",
    "add-effect": "await ctx.once(pay, 'added', key='added')\n{0}",
    "retrying": "with ctx.retrying(Retry(3)):\n{1}",
    "patch": "if await ctx.patched('new'):\n    seen.append(await ctx.step(ask, 'added'))\n{0}",
}
# These change neither a call nor its data, so a run must continue.
COMPATIBLE = ("none", "python", "prompt", "comment", "patch")
KINDS = (*COMPATIBLE, *_SETTINGS, "field", *_WRAPPERS, "mechanical", "mechanical", "mechanical")


def draw(rng: random.Random, kind: str, program: str, old: Release) -> tuple[str, Release]:
    """Return the name of an edit of this kind, and the edited release."""
    if kind in _SETTINGS:
        value = rng.choice(_SETTINGS[kind])
        return f"{kind}={value}", replace(old, settings=old.settings | {kind: value})
    if kind in _WRAPPERS:
        return kind, replace(old, source=with_library(_wrap(rng, program, _WRAPPERS[kind])))
    if kind == "mechanical":
        name, edited = _mechanical(rng, program)
        return name, replace(old, source=with_library(edited))
    return kind, {
        "none": old,
        "python": replace(old, is_recompiled=True),
        "prompt": replace(old, source=old.source.replace('settings["style"]', '"formal"')),
        "comment": replace(old, source=f"# Every line moves.\n{old.source}"),
        "field": replace(old, source=old.source.replace("discount", "rebate")),
    }[kind]


def _wrap(rng: random.Random, program: str, template: str) -> str:
    tree = ast.parse(program)
    handlers = [node for node in tree.body if node.decorator_list]
    places: list[tuple[list[Any], int]] = [
        (block, at)
        for handler in handlers
        for node in ast.walk(handler)
        for block in (getattr(node, name, None) for name in ("body", "orelse", "finalbody"))
        if isinstance(block, list)
        for at, statement in enumerate(block)
        if has_durable_call(statement) and not isinstance(statement, FUNCTIONS)
        if "ctx.pause" not in ast.unparse(block[0])
    ]
    if places:
        block, at = rng.choice(places)
        text = ast.unparse(block[at])
        template = to_plain(template) if is_plain(program) else template
        block[at : at + 1] = ast.parse(template.format(text, textwrap.indent(text, "    "))).body
    return ast.unparse(tree)


def _mechanical(rng: random.Random, program: str) -> tuple[str, str]:
    """Take one of the edit search's own edits. Those that add calls need another library, and a
    renamed task would never run."""
    names = mechanical.names(program, "main")
    names = [name for name in names if "add-" not in name and "rename:" not in name]
    while True:
        name = rng.choice(names)
        if tree := mechanical.apply(program, "main", name):
            return name, ast.unparse(tree)
