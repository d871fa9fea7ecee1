"""Removes the statements and faults that a faulty case does not need."""

from __future__ import annotations

import ast
from collections.abc import Iterator
from dataclasses import replace
from typing import Any

from tests.edit_search.oracle.ledger import Execution, Release
from tests.edit_search.oracle.library import program_of, with_program
from tests.edit_search.oracle.search import Verdict, run
from tests.edit_search.oracle.trial import Case
from tests.edit_search.oracle.world import Service

_BROKEN = ("NameError", "UnboundLocalError", "IndexError", "TypeError", "AttributeError")


async def shrink(verdict: Verdict) -> Verdict:
    kind, tried = verdict.faults[0].kind, set()
    while True:
        for change, case in _smaller(verdict.case):
            if change in tried:
                continue
            tried.add(change)
            found = await run(case)
            is_same = found.faults and found.faults[0].kind == kind
            if is_same and _is_broken(found) <= _is_broken(verdict):
                verdict = found
                break
        else:
            return verdict


def _is_broken(verdict: Verdict) -> bool:
    endings = repr([one.ending for one in verdict.ledger.of_type(Execution)])
    return any(name in endings for name in _BROKEN)


def _smaller(case: Case) -> Iterator[tuple[object, Case]]:
    """Yield smaller cases, each with a name for its change."""
    plain = {"new": None, "kills": (), "crash_permille": 0, "retries": False, "is_eager": False}
    for name, value in plain.items():
        if getattr(case, name) != value:
            yield (name, len(case.old.source) // 500), replace(case, **{name: value})
    statements = [node for node in ast.walk(_tree(case.old)) if isinstance(node, ast.stmt)]
    for text in sorted(map(ast.unparse, statements), key=len, reverse=True):
        for keeps_body in (False, True):
            old, new = (one and _without(one, text, keeps_body) for one in (case.old, case.new))
            if old and old != case.old and (case.new is None or new not in (None, case.new)):
                yield (text, keeps_body), replace(case, old=old, new=new)
    for label, service in case.services.items():
        others = {name: one for name, one in case.services.items() if name != label}
        yield label, replace(case, services=others)
        yield (label, "works"), replace(case, services=others | {label: Service(service.seconds)})


def _tree(release: Release) -> ast.Module:
    return ast.parse(program_of(release))


def _without(release: Release, text: str, keeps_body: bool) -> Release | None:
    """Delete a statement, or replace it with its body. Return None if that breaks the program."""

    class Remover(ast.NodeTransformer):
        def visit(self, node: Any) -> Any:
            if not (isinstance(node, ast.stmt) and ast.unparse(node) == text):
                return self.generic_visit(node)
            if keeps_body:
                is_block = isinstance(node, ast.Try | ast.If | ast.With | ast.AsyncWith)
                return node.body if is_block else node
            return None

    program = ast.unparse(Remover().visit(_tree(release)))
    try:
        compile(program, "shrunk", "exec", dont_inherit=True)
    except SyntaxError:
        return None
    is_changed = program != program_of(release)
    if "def main" not in program:
        return None
    return with_program(release, program) if is_changed else release
