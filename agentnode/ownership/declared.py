"""A declaration that owns stored data, and the marks by which a later deploy recognizes it."""

from __future__ import annotations

import hashlib
import inspect
from collections.abc import Callable, Collection
from dataclasses import dataclass, field
from functools import cached_property
from pathlib import PurePath
from typing import Any, Final

from agentnode.interpreter.functions import code_object, globals_of, words_in
from coord.client.owned.kinds import Kind
from coord.client.owned.records import Owner

_SIBLINGS: Final = 8


@dataclass(frozen=True)
class Declared:
    """`function` is the name of a task or workflow. `explicit` is the name that the declaration
    gives its data, if any. See `Owner` for the other fields."""

    kind: Kind
    scope: str
    function: str
    queue: str
    explicit: str
    code: Callable[..., Any] = field(compare=False)
    aliases: tuple[str, ...] = field(default=(), compare=False)
    settings: str = field(default="", compare=False)

    @property
    def names(self) -> tuple[str, ...]:
        """The function's name and its former ones."""
        return self.function, *self.aliases

    @property
    def default(self) -> str:
        """The name of its data if it has no predecessor."""
        return self.explicit or self.kind.default_name(self.scope, self.function, self.queue)

    def as_owner(self, name: str, tasks: Collection[str]) -> Owner:
        """Return its entry in the record. `tasks` has the names of its application's tasks."""
        siblings = sorted(digest(one) for one in tasks if one != self.function)[:_SIBLINGS]
        marks = *self._marks, " ".join(siblings), self.settings
        names = self.kind.word, self.scope, name, self.function, self.queue
        return Owner(*names, *marks, is_explicit=bool(self.explicit))

    def resembles(self, former: Owner, tasks: Collection[str]) -> bool:
        """Return whether a recorded owner in one of this application's queues is from an earlier
        deploy of it: it has the same module, the same code, or the same other tasks."""
        module, body = self._marks
        has_module = former.module == module and not _is_foreign(former, tasks)
        return has_module or former.body == body or _has_siblings(former, tasks)

    def has_code_of(self, other: Owner) -> bool:
        """Return whether a recorded owner has the same module and code."""
        return (other.module, other.body) == self._marks

    @cached_property
    def _marks(self) -> tuple[str, str]:
        function = inspect.unwrap(self.code)
        code = code_object(function)
        return module_of(function), digest(ascii(list(words_in(code))) if code else self.function)


def is_of_application(
    former: Owner, tasks: Collection[str], queues: Collection[str], modules: Collection[str]
) -> bool:
    """Like `Declared.resembles`, for an application that may have no such declaration left."""
    has_code = former.function in tasks or _has_siblings(former, tasks)
    has_module = former.module in modules and not _is_foreign(former, tasks)
    return former.queue in queues and (has_module or has_code)


def module_of(function: Callable[..., Any]) -> str:
    """Return the name of a function's module, which is the same if its file runs as a script."""
    function = inspect.unwrap(function)
    module = getattr(function, "__module__", "") or "?"
    if module in ("__main__", "__mp_main__"):
        module = PurePath(globals_of(function).get("__file__") or module).stem
    return module


def digest(text: str) -> str:
    """Return a short mark of a text."""
    return hashlib.blake2b(text.encode(errors="replace"), digest_size=4).hexdigest()


def _has_siblings(former: Owner, tasks: Collection[str]) -> bool:
    siblings, present = former.siblings.split(), set(map(digest, tasks))
    return 2 * sum(one in present for one in siblings) > len(siblings)


def _is_foreign(former: Owner, tasks: Collection[str]) -> bool:
    """Many applications have a module `app`. One that has other tasks, none of which remain, is not
    this one."""
    siblings = former.siblings.split()
    is_known = former.function in tasks or not set(map(digest, tasks)).isdisjoint(siblings)
    return bool(siblings) and not is_known
