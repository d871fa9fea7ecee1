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
    """`function` is the name of a task or workflow, and `name` is that of its data. See `Owner`
    for the other fields. Raises TypeError without a `name`."""

    kind: Kind
    scope: str
    function: str
    queue: str
    name: str
    code: Callable[..., Any] = field(compare=False)
    aliases: tuple[str, ...] = field(default=(), compare=False)
    settings: str = field(default="", compare=False)

    def __post_init__(self) -> None:
        if not self.name:
            raise TypeError(self._missing_name())

    @property
    def names(self) -> tuple[str, ...]:
        """The function's name and its former ones."""
        return self.function, *self.aliases

    @property
    def default_name(self) -> str:
        """The name that 0.9.0 gave the data of a declaration that passed none."""
        return self.kind.default_name(self.scope, self.function, self.queue)

    def as_owner(self, tasks: Collection[str]) -> Owner:
        """Return its entry in the record. `tasks` has the names of its application's tasks."""
        siblings = sorted(digest(one) for one in tasks if one != self.function)[:_SIBLINGS]
        marks = *self._marks, " ".join(siblings), self.settings
        names = self.kind.word, self.scope, self.name, self.function, self.queue
        return Owner(*names, *marks, is_explicit=True)

    def _missing_name(self) -> str:
        kind = self.kind
        text = (
            f"the {kind.word} of {self.function!r} must name its stored data. To upgrade from"
            f" 0.9.0, pass {kind.option}={self.default_name!r} to {kind.declared_by}: that was its"
            " default name, so it keeps its data. A new application can use that name too"
        )
        if self.aliases:
            former = kind.default_name(self.scope, self.aliases[0], self.queue)
            text += f". If the data began under {self.aliases[0]!r}, pass {kind.option}={former!r}"
        return f"{text}. If this code runs for several queues, give each a different name"

    @cached_property
    def _marks(self) -> tuple[str, str]:
        function = inspect.unwrap(self.code)
        code = code_object(function)
        return module_of(function), digest(ascii(list(words_in(code))) if code else self.function)


def is_of_application(
    former: Owner, tasks: Collection[str], queues: Collection[str], modules: Collection[str]
) -> bool:
    """Return whether a recorded owner is from an earlier deploy of the application that has these
    tasks, queues and modules."""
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
