"""Finds the fields of an object that a `default_factory` has filled in.

A pydantic model knows which of its fields were set. A dataclass does not, so the factories in the
`__init__` of the application's dataclasses are wrapped, to remember the latest values that they
have returned. The wrappers change no value."""

from __future__ import annotations

import dataclasses
from collections import OrderedDict
from collections.abc import Callable, Sequence
from functools import lru_cache
from typing import Any, Final
from weakref import WeakValueDictionary

import pydantic

from agentnode.interpreter.patches import wrap_default_factory
from agentnode.replay.execution.scope import current_step
from agentnode.replay.journal.marks import SCALARS
from agentnode.replay.strict.application import Application, is_library
from coord.client.serializer.generated import EMPTY_FACTORIES
from coord.client.serializer.unset import stored_fields

_REMEMBERED: Final = 4_096  # values of one field
_prepared: Final[WeakValueDictionary[int, object]] = WeakValueDictionary()  # handlers, by ID

Factory = Callable[[], Any]


class _Remembering:
    """Takes the place of a factory."""

    def __init__(self, factory: Factory) -> None:
        self.factory = factory
        self._values: OrderedDict[int, tuple[object, str]] = OrderedDict()

    def __call__(self) -> Any:
        value = self.factory()
        if isinstance(value, (str, bytes, tuple, *SCALARS)):
            self._values[id(value)] = value, _scope()
            if len(self._values) > _REMEMBERED:
                self._values.popitem(last=False)
        return value

    def has_made(self, value: object) -> bool:
        """A value from another step has reached the caller as an outcome, which is recorded."""
        found = self._values.get(id(value))
        return found is not None and found[1] in ("", _scope())


def _scope() -> str:
    step = current_step()
    return "" if step is None else step.slot.scope


def prepare(application: Application) -> None:
    """Wrap the factories before a handler first runs, and creates its objects."""
    handler = application.handler
    if not type(handler).__weakrefoffset__:
        handler = type(handler)
    if id(handler) not in _prepared:
        for one in application.variables():
            if issubclass(type(one), type):
                _factories_of(one, application.package)
        _prepared[id(handler)] = handler


@lru_cache(4_096)
def _factories_of(kind: type, package: str) -> dict[str, _Remembering]:
    """Wrap the factories of a dataclass, and return them."""
    if is_library(str(kind.__module__), package) or not dataclasses.is_dataclass(kind):
        return {}
    return {
        field.name: wrapper
        for field in dataclasses.fields(kind)
        if field.default_factory not in (dataclasses.MISSING, *EMPTY_FACTORIES)
        and (wrapper := wrap_default_factory(kind, field.name, field.default_factory, _Remembering))
    }


@lru_cache(4_096)
def _model_factories(kind: Any) -> list[tuple[str, Factory]]:
    fields = kind.model_fields.items()
    return [(name, one.default_factory) for name, one in fields if one.default_factory is not None]


def may_have_generated_fields(value: Any, package: str) -> bool:
    """Return False if a generated field can only be a container, which the handler may fill."""
    kind: Any = type(value)
    is_model = isinstance(value, pydantic.BaseModel)
    names = dict(_model_factories(kind)) if is_model else _factories_of(kind, package)
    return not all(isinstance(getattr(value, name, None), list | dict | set) for name in names)


def generated_fields(value: Any, package: str) -> Sequence[tuple[str, Factory]]:
    """Return the name and the factory of each such field."""
    kind: Any = type(value)
    if isinstance(value, pydantic.BaseModel):
        unset = [one for one in _model_factories(kind) if one[0] not in value.model_fields_set]
        return unset and [one for one in unset if one[0] not in stored_fields(value)]
    if not (factories := _factories_of(kind, package)):
        return ()
    made = (pair for pair in factories.items() if pair[1].has_made(getattr(value, pair[0], None)))
    return [(name, one.factory) for name, one in made]
