"""Tells the application from its libraries, and what outlives a run from what its handler made."""

from __future__ import annotations

import gc
import sys
import sysconfig
from collections import deque
from collections.abc import Iterable, Iterator
from functools import lru_cache, partial
from types import CellType, FunctionType, MethodType, ModuleType, SimpleNamespace
from typing import Any, Final

from agentnode.interpreter.functions import captured_by, cells_of, globals_of
from agentnode.replay.strict.lists import RecentLists
from coord.client.serializer.shapes import Exact

OWN_PACKAGES: Final = ("agentnode", "coord")
_STANDARD_LIBRARY: Final = sysconfig.get_path("stdlib")
# Lists are missing, because a run may have appended its own objects to a global one.
_FOLLOWED: Final = (dict, tuple, CellType, MethodType, SimpleNamespace, partial)
LEAVES: Final = frozenset({str, int, float, bool, bytes, type(None)})
_found_outside: Final[deque[object]] = deque(maxlen=64)


@lru_cache(65_536)  # each run asks about every module, and one AI framework has thousands
def is_library(module: str, application: str) -> bool:
    """Return whether a module is part of a library. The package of the handler never is, although
    it may be installed like one."""
    package = module.partition(".")[0]
    if package in OWN_PACKAGES or package in sys.builtin_module_names:
        return True
    file = getattr(sys.modules.get(module), "__file__", None) or ""
    return package != application and (file.startswith(_STANDARD_LIBRARY) or "-packages" in file)


@lru_cache(256)
def exact_in(application: str) -> Exact:
    """Return how exactly the values of an application must arrive. The fields of a library's
    classes are exempt, because the application cannot annotate them."""
    return lambda kind: not is_library(str(kind.__module__), application)


class Application:
    """The code of one handler, as one run sees it. `package` is the handler's top-level package."""

    def __init__(self, handler: object = None) -> None:
        self.handler = handler
        self.package = str(getattr(handler, "__module__", "")).partition(".")[0]
        self.lists = RecentLists()
        self.stored: dict[int, object] = {}  # the outside objects that tools have stored, by ID
        self.has_respelled = False  # it has read a value that `spellings` may have to look up
        self._classes: dict[type, bool] = {}

    def is_defined_by_run(self, kind: type) -> bool:
        """Return whether the run has defined a class, whose methods may capture its variables."""
        if kind not in self._classes:
            self._classes[kind] = "<" in kind.__qualname__ and not self.is_outside(kind)
        return self._classes[kind]

    def is_outside(self, *wanted: object) -> bool:
        """Return whether any object is outside the run: a global variable, or a variable that the
        handler captures, leads to it through dictionaries and the application's own objects."""
        ids = set(map(id, wanted))
        if ids.intersection(map(id, tuple(_found_outside))):
            return True
        level, seen = [self.handler, *self._namespaces()], dict[int, object]()
        while level and ids:
            if found := ids.intersection(map(id, level)):
                _found_outside.extend(one for one in wanted if id(one) in found)
                return True
            # The rows of a large table have few classes, so they are read together.
            kinds = set(filter(self._is_followed, set(map(type, level))))
            new = {at: one for one in level if type(one) in kinds and (at := id(one)) not in seen}
            seen |= new
            code = {kind for kind in kinds if issubclass(kind, FunctionType | type)}
            level = gc.get_referents(*[one for one in new.values() if type(one) not in code])
            for one in new.values():
                if type(one) in code:
                    level += self._parts_of_code(one)
        return False

    def roots(self) -> dict[object, object]:
        """Return the handler, and the global variables of each module by the module's name."""
        found: dict[object, object] = {"<handler>": self.handler}
        for at, names in enumerate(self._namespaces()):
            own = {key: one for key, one in names.copy().items() if not key.endswith("__")}
            found[names.get("__name__") if at else "<globals>"] = own  # a script's name varies
        return found

    def variables(self) -> Iterator[Any]:
        """Yield the values of the global variables, and of those that the handler captures."""
        for namespace in self._namespaces():
            yield from list(namespace.values())
        yield from captured_by(self.handler).values()

    def _namespaces(self) -> Iterator[dict[str, object]]:
        yield globals_of(self.handler)
        for name, module in list(sys.modules.items()):
            is_own = type(module) is ModuleType and not is_library(name, self.package)
            if is_own and "__file__" in vars(module):
                yield vars(module)

    def _is_followed(self, kind: type) -> bool:
        return issubclass(kind, (*_FOLLOWED, FunctionType, type)) or self._is_own(kind)

    def _is_own(self, kind: object) -> bool:
        return not is_library(str(getattr(kind, "__module__", "builtins")), self.package)

    def _parts_of_code(self, value: object) -> Iterable[object]:
        """Return what a function or a class refers to."""
        if type(value) is FunctionType:
            is_own = not is_library(str(globals_of(value).get("__name__")), self.package)
            names = globals_of(value) if is_own else None
            return cells_of(value), value.__defaults__, value.__kwdefaults__, names
        return gc.get_referents(value) if self._is_own(value) else ()
