"""Find code that reads the wording of a message.

A *match* searches a string, its *subject*, for a *pattern*: with `in`, `==`, a method of `str` or a
regular expression. It reads a message in two cases:

- The pattern is English: a word next to a space. Names of constants are followed to their values.
- The subject is named like a message, and the pattern is not mere punctuation or a code.

A method that only edits a text, such as `replace`, decides nothing, so it counts only as a
condition or inside a comparison. Journal keys also contain words and spaces, but they are a
stored format and not messages."""

from __future__ import annotations

import ast
import re
from collections.abc import Iterator, Mapping
from typing import Any, NamedTuple

STR_METHODS = frozenset(
    {"startswith", "endswith", "removeprefix", "removesuffix", "partition", "rpartition"}
    | {"split", "rsplit", "find", "rfind", "index", "rindex", "count", "replace"}
)
REGEX_METHODS = frozenset({"match", "fullmatch", "search", "findall", "finditer", "sub"})
EDITS = frozenset({"removeprefix", "removesuffix", "replace", "sub"})
ENGLISH = re.compile(r"[a-z]{2}[:;,.]? | [a-z]{2}")
MESSAGE = re.compile(
    r"(\.(message|parked|why|summary|unblocks_when|details\(\))"
    r"|(\b|_)(reason|error|cancel_detail|cause|said)('\])?"
    r"|\b(str|repr|text_of)\((error|exc|e|problem|refusal)[\w.]*\)|(reason|error_text)\(\w+\))"
    r"( or '')?(\.(lower|strip)\(\))?$"
)
JOURNAL_KEY = re.compile(r"(\b|_)(keys?|identity|function|name|call)\b|\.(steps|asides|outcomes)$")
LEAVES = frozenset({ast.Name, ast.Constant, ast.Load, ast.Store, ast.arguments})
SEARCHES = frozenset({ast.Call, ast.Compare, ast.Match})


class Match(NamedTuple):
    function: str
    line: int
    source: str


class Module:
    """The constants and imports of a module, and the matches in it."""

    def __init__(self, source: str, others: Mapping[str, Module]) -> None:
        self._others = others
        self._constants: dict[str, ast.expr] = {}
        self._imports: dict[str, tuple[str, str]] = {}
        self._searches: list[tuple[str, Any]] = []
        self._visit(ast.parse(source), "")

    def _visit(self, parent: ast.AST, function: str) -> None:
        is_test = type(parent) is ast.Compare
        for node in ast.iter_child_nodes(parent):
            kind = type(node)
            if kind in LEAVES:
                continue
            if kind in SEARCHES:
                if is_test or node is getattr(parent, "test", None) or not _is_edit(node):
                    self._searches.append((function, node))
            elif isinstance(node, ast.Assign | ast.AnnAssign) and node.value:
                for target in node.targets if isinstance(node, ast.Assign) else [node.target]:
                    self._assign(target, node.value, function)
            elif isinstance(node, ast.ImportFrom):
                for one in node.names:
                    self._imports[one.asname or one.name] = (node.module or "", one.name)
            is_function = kind is ast.FunctionDef or kind is ast.AsyncFunctionDef
            self._visit(node, function or (vars(node)["name"] if is_function else ""))

    def _assign(self, target: ast.expr, value: ast.expr, function: str) -> None:
        if isinstance(target, ast.Name):
            self._constants[f"{function}.{target.id}"] = value
        elif isinstance(target, ast.Tuple) and isinstance(value, ast.Tuple):
            for one, part in zip(target.elts, value.elts, strict=False):
                self._assign(one, part, function)

    def texts(self, node: ast.expr, function: str = "", depth: int = 0) -> Iterator[str]:
        """Yield the literal strings of which an expression is made."""
        parts: list[ast.expr] = []
        match node:
            case ast.Constant(str(text)):
                yield text
            case ast.Name() | ast.Attribute() if depth < 8 and (
                found := self._find(node, function)
            ):
                yield from found[0].texts(found[1], found[2], depth + 1)
            case ast.JoinedStr(parts) | ast.Tuple(parts) | ast.List(parts) | ast.Set(parts):
                pass
            case ast.FormattedValue(value) | ast.Call(ast.Attribute(value, "encode" | "format")):
                parts = [value]
            case ast.BinOp(left, ast.Add(), right):
                parts = [left, right]
            case ast.Call(
                ast.Attribute(_, "compile" | "escape") | ast.Name("frozenset"), [first, *_]
            ):
                parts = [first]
        for part in parts:
            yield from self.texts(part, function, depth)

    def _find(self, node: ast.expr, function: str) -> tuple[Module, ast.expr, str] | None:
        """Return where a name is defined: the module, the value and the function."""
        match node:
            case ast.Name(name):
                for scope in function, "":
                    if value := self._constants.get(f"{scope}.{name}"):
                        return self, value, scope
                module, name = self._imports.get(name, ("", ""))
            case ast.Attribute(ast.Name(imported), name):
                module = ".".join(self._imports.get(imported, ()))
            case _:
                return None
        return (self._others[module], ast.Name(name), "") if module in self._others else None

    def matches(self) -> Iterator[Match]:
        """Yield the places that read the wording of a message."""
        for function, node in self._searches:
            if any(self._reads_message(function, *one) for one in _operands(node)):
                yield Match(function, node.lineno, ast.unparse(node).partition("\n")[0])

    def _reads_message(
        self, function: str, subject: ast.expr, pattern: ast.expr, is_whole: bool
    ) -> bool:
        texts = list(self.texts(pattern, function))
        is_english = any(map(ENGLISH.search, texts))
        if is_whole and not is_english:  # such as a code
            return False
        name = ast.unparse(subject)
        if MESSAGE.search(name):
            return not texts or any(re.search("[A-Za-z]{2}", one) for one in texts)
        if is_whole and not isinstance(pattern, ast.Constant | ast.JoinedStr):
            return False  # a named constant is a sentinel, whose wording may change freely
        is_key = JOURNAL_KEY.search(name) or JOURNAL_KEY.search(getattr(pattern, "id", ""))
        return is_english and not is_key


def _is_edit(node: ast.AST) -> bool:
    return isinstance(node, ast.Call) and getattr(node.func, "attr", "") in EDITS


def _operands(
    node: ast.Call | ast.Compare | ast.Match,
) -> Iterator[tuple[ast.expr, ast.expr, bool]]:
    """Yield the subject and pattern of a search, and whether it compares whole strings."""
    match node:
        case ast.Call(ast.Attribute(ast.Name("re"), method), [pattern, *_, subject]):
            if method in REGEX_METHODS or method == "split":
                yield subject, pattern, False
        case ast.Call(ast.Attribute(pattern, method), [*_, subject]) if method in REGEX_METHODS:
            yield subject, pattern, False
        case ast.Call(ast.Attribute(subject, method), [pattern, *_]) if method in STR_METHODS:
            yield subject, pattern, False
        case ast.Compare(left, [ast.In() | ast.NotIn()], [right]):
            yield right, left, False
            yield left, right, True
        case ast.Compare(left, [ast.Eq() | ast.NotEq()], [right]):
            yield left, right, True
            yield right, left, True
        case ast.Match(subject, cases):
            for one in cases:
                for part in ast.walk(one.pattern):
                    if isinstance(part, ast.MatchValue):
                        yield subject, part.value, True
