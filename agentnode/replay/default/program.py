"""The application code that a handler can reach.

Change detection asks two things about it: whether it was edited since an entry was recorded, and
which functions and keys it still names. Both are found by following references from the handler,
without calling or importing anything."""

from __future__ import annotations

import ast
import functools
import inspect
import sys
import sysconfig
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Mapping
from functools import cached_property
from itertools import islice
from types import CodeType, CoroutineType, FunctionType, MethodType, ModuleType
from typing import Any, Final

from agentnode.interpreter.functions import captured_by
from agentnode.replay.default import stamps
from agentnode.replay.default.hints import Code, code_of, frames_of
from agentnode.replay.journal.marks import digest
from agentnode.replay.journal.source import Source

_OWN_PACKAGES: Final = ("agentnode", "coord")
_STANDARD_LIBRARY: Final = (sysconfig.get_path("stdlib"), "<frozen")
_MAX_OBJECTS: Final = 20_000
_MAX_ITEMS: Final = 256  # of one container
_MAX_NAME_CHARS: Final = 200
_CONTAINERS: Final = (list, tuple, set, frozenset)
_RESUMABLE: Final = inspect.CO_GENERATOR | inspect.CO_ASYNC_GENERATOR
_FUNCTIONS: Final = (ast.FunctionDef, ast.AsyncFunctionDef)


def program_of(source: str) -> Program | None:
    """Return the code behind a handler's source. All its runs share that."""
    if not isinstance(source, Source):
        return None
    source.program = program = source.program or Program(*source.parts)
    return program


class Program:
    """One handler's code. It is examined on first use, when its modules are fully imported."""

    def __init__(self, handler: Callable[..., Any], version: str, text: str) -> None:
        self._handler, self._version, self._text = handler, version, text
        self._package = str(getattr(handler, "__module__", "")).partition(".")[0]

    def is_application(self, module: str, file: str) -> bool:
        """Return whether a module belongs to the application, and not to a library."""
        package = module.partition(".")[0]
        if package in _OWN_PACKAGES:
            return False
        is_installed = file.startswith(_STANDARD_LIBRARY) or "-packages" in file
        return package == self._package or not is_installed

    @cached_property
    def whole(self) -> Reach:
        """Everything that the handler refers to. Its objects outlive a run."""
        return Reach(self).add(self._handler)

    def forget_objects(self) -> None:
        """Examine the handler's objects again when they are next needed, as a new process would."""
        vars(self).pop("whole", None)

    @cached_property
    def fixed(self) -> Reach:
        """The part that is the same in every process, because it does not depend on any data."""
        return Reach(self, follows_data=False).add(self._handler)

    @cached_property
    def mark(self) -> str:
        """Changes with the functions that the handler uses, the definitions that they use in its
        file, and the version. It ignores comments, formatting and other handlers."""
        used = self._used(self.fixed, ast.dump)
        return digest(f"{self._version}{sorted(self.fixed.behaviors)}{used}", 5)

    @cached_property
    def stamp(self) -> str:
        """Like `mark`, but comparable between versions of Python. It is "" without a source."""
        reach = Reach(self, follows_data=False, follows_annotations=False).add(self._handler)
        functions = sorted({one.syntax for one in reach.codes} - {""})
        used = self._used(reach, stamps.syntax)
        return stamps.stamp_of(self._text and f"{self._version}{functions}{used}")

    def has_other_bytecode(self, sites: Iterable[str]) -> bool:
        """Return whether another version of Python has recorded these sites, given that the
        handler's file is unchanged: they have positions in its functions, but not their layouts."""
        file = self._code and self._code.co_filename
        codes = [one for one in self.fixed.codes if one.file == file and self._text]
        frames = [frame for site in sites for frame in frames_of(site)]
        layouts, positions = {one for one, _ in frames}, {one for _, one in frames}
        is_known = any(one.layout in layouts for one in codes)
        if is_known or not any(one.positions & positions for one in codes):
            return False
        # Another handler of the file may have recorded them, with calls at the same positions.
        return not any(
            one.layout == layout and position in one.positions
            for one in _functions_in(self._text)
            for layout, position in frames
        )

    @property
    def _code(self) -> CodeType | None:
        return getattr(inspect.unwrap(self._handler), "__code__", None)

    def _used(self, reach: Reach, dump: Callable[[ast.AST], str]) -> list[str]:
        line = self._code.co_firstlineno if self._code else 0
        return _used_definitions(self._text, reach.names, line, dump)


@functools.lru_cache(16)
def _functions_in(text: str) -> list[Code]:
    """Return all functions of a file, as this version of Python compiles them."""
    try:
        found = [compile(text.encode("latin-1", "replace"), "", "exec", dont_inherit=True)]
    except SyntaxError, ValueError:  # a notebook's cell need not be a valid module
        return []
    for code in found:
        found += [one for one in code.co_consts if type(one) is CodeType]
    return [Code(one, "") for one in found]


class Reach:
    """What some code can reach. `names` are its identifiers and the names of its functions, and
    `words` also has its short texts. `behaviors` are the digests of its functions, the `codes`.
    `resumable` are the generators and special methods among those, which can run without being
    named again."""

    def __init__(
        self, program: Program, *, follows_data: bool = True, follows_annotations: bool = True
    ) -> None:
        self.names: set[str] = set()
        self.words: set[str] = set()
        self.codes: list[Code] = []
        self.behaviors: set[str] = set()
        self.objects: dict[int, object] = {}  # by their IDs, which this keeps valid
        self.resumable: list[FunctionType] = []
        self._program, self._follows_data = program, follows_data
        self._follows_annotations = follows_annotations  # they are a function of their class
        self._attributes: dict[str, list[object]] = defaultdict(list)  # until code names them
        self._todo: list[object] = []

    @property
    def is_complete(self) -> bool:
        return len(self.objects) < _MAX_OBJECTS

    def add(self, *values: object) -> Reach:
        """Follow the references of these values, and of the code that was added before."""
        self._todo += values
        while self._todo and self.is_complete:
            value = self._todo.pop()
            if type(value) is str:
                if self._follows_data and len(value) <= _MAX_NAME_CHARS:
                    self._word(value)
            elif type(value) not in (int, float, bytes) and id(value) not in self.objects:
                self.objects[id(value)] = value
                self._follow(value)
        return self

    def add_code(
        self, names: Iterable[str], constants: Iterable[object], *scopes: Mapping[str, Any]
    ) -> None:
        """Note instructions that use these names and constants. The last scope has the globals."""
        for name in names:
            self._name(name)
            self._todo += [scope[name] for scope in scopes if name in scope]
        for constant in constants:
            if type(constant) is CodeType:
                self._add_function(constant, *scopes)
            elif type(constant) in _CONTAINERS:
                self.add_code((), constant, *scopes)  # type: ignore[arg-type]
            elif type(constant) is str and len(constant) <= _MAX_NAME_CHARS:
                self._word(constant)

    def _name(self, name: str) -> None:
        self.names.add(name)
        self._word(name)

    def _word(self, word: str) -> None:
        self.words.add(word)
        self._todo += self._attributes.pop(word, ())

    def _add_function(self, code: CodeType, *scopes: Mapping[str, Any]) -> None:
        self._name(code.co_name)
        self.codes.append(found := code_of(code, scopes[-1]))
        self.behaviors.add(found.behavior)
        self.add_code((*code.co_names, *code.co_freevars), code.co_consts, *scopes)

    def _follow(self, value: Any) -> None:
        kind = type(value)
        if kind is FunctionType:
            self._follow_function(value)
        elif kind is MethodType:
            self._todo += value.__func__, value.__self__
        elif issubclass(kind, functools.partial):
            self._todo += value.func, *value.args, *value.keywords.values()
        elif kind in (staticmethod, classmethod, property):
            self._todo.append(value.fget if kind is property else value.__func__)
        elif kind is ModuleType:
            members = vars(value)
            if self._program.is_application(value.__name__, members.get("__file__") or "<frozen"):
                self._offer(members)
        elif issubclass(kind, type):
            for one in filter(self._is_application_class, value.__mro__):
                self._offer(vars(one))
        elif self._follows_data:
            self._follow_data(value)

    def _follow_function(self, function: FunctionType) -> None:
        code, names = function.__code__, function.__globals__
        if code.co_name == "__annotate__" and not self._follows_annotations:
            return
        self._name(function.__name__)
        self._todo.append(vars(function).get("__wrapped__"))
        if not self._program.is_application(str(names.get("__name__")), code.co_filename):
            return
        if code.co_flags & _RESUMABLE or code.co_name.startswith(("__aexit", "__exit", "__anext")):
            self.resumable.append(function)
        self._add_function(code, names)
        self._todo += *(function.__defaults__ or ()), *(function.__kwdefaults__ or {}).values()
        self._todo += captured_by(function).values()

    def _follow_data(self, value: Any) -> None:
        kind = type(value)
        try:
            if issubclass(kind, dict):
                self._todo += islice(dict.values(value), _MAX_ITEMS)
            elif kind in _CONTAINERS:
                self._todo += islice(value, _MAX_ITEMS)
            elif kind is CoroutineType and (frame := value.cr_frame) is not None:
                self._todo += frame.f_locals.values()
                if self._program.is_application(
                    frame.f_globals["__name__"], frame.f_code.co_filename
                ):
                    self._add_function(frame.f_code, frame.f_globals)
            else:
                members = object.__getattribute__(value, "__dict__")
                wrapped = members.get("__wrapped__")
                if type(wrapped) is FunctionType and kind.__module__.startswith("agentnode."):
                    self._name(wrapped.__name__)  # another task has a program of its own
                    return
                self._todo += kind, wrapped
                if self._is_application_class(kind):
                    self._offer(members)
        except AttributeError, KeyError, RuntimeError, TypeError:
            return  # it has no attributes, or another thread is changing it

    def _is_application_class(self, kind: type) -> bool:
        module = str(kind.__module__)
        loaded = sys.modules.get(module)
        file = "" if loaded is None else vars(loaded).get("__file__") or "<frozen"
        return self._program.is_application(module, file)

    def _offer(self, members: Mapping[str, Any]) -> None:
        """Follow attributes once some code names them. Python calls special methods itself."""
        for name, member in list(members.items()):
            is_special = type(member) is FunctionType and str(name).endswith("__")
            is_named = is_special or name in self.words
            (self._todo if is_named else self._attributes[name]).append(member)


def _used_definitions(
    text: str, names: set[str], handler_line: int, dump: Callable[[ast.AST], str]
) -> list[str]:
    """Return the normalized text of the definitions in a file that these names lead to."""
    try:
        statements = list(_definitions(_parsed(text).body, handler_line))
    except SyntaxError, ValueError, RecursionError:
        return [text]
    defining: dict[str, list[ast.stmt]] = defaultdict(list)
    for name, statement in statements:
        defining[name].append(statement)
    todo, used = list(names), set[str]()
    while todo:
        for statement in defining.pop(todo.pop(), ()):
            used.add(dump(statement))
            todo += [one.id for one in ast.walk(statement) if isinstance(one, ast.Name)]
    return sorted(used)


@functools.lru_cache(4)
def _parsed(text: str) -> ast.Module:
    return ast.parse(text.encode("latin-1") if max(text, default="") <= "\xff" else text)


def _definitions(body: Iterable[ast.AST], handler_line: int) -> Iterator[tuple[str, ast.stmt]]:
    """Yield the definitions that the handler's scope can see, with the names that they bind.
    Decorated functions are left out, because they include the other handlers."""
    for node in body:
        if isinstance(node, _FUNCTIONS) and node.lineno < handler_line <= (node.end_lineno or 0):
            yield from _definitions(node.body, handler_line)
        elif isinstance(node, (*_FUNCTIONS, ast.ClassDef)):
            if isinstance(node, ast.ClassDef) or not node.decorator_list:
                yield node.name, node
        elif isinstance(node, ast.Assign | ast.AnnAssign | ast.AugAssign):
            for target in node.targets if isinstance(node, ast.Assign) else [node.target]:
                yield from ((one.id, node) for one in ast.walk(target) if isinstance(one, ast.Name))
        elif isinstance(node, ast.stmt | ast.ExceptHandler):
            yield from _definitions(ast.iter_child_nodes(node), handler_line)
