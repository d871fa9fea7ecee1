"""A `dataclass` decorator that generates each method on its first use.

The standard one compiles up to six methods per class on every import. With hundreds of classes, of
which a process uses few, that is a quarter of its startup time. The SDK, the client and the node
use this one. Type checkers and the compiled core (setup.py) see the standard decorator."""

from __future__ import annotations

import copy
import dataclasses
from typing import TYPE_CHECKING, Any, Final

__all__ = ["dataclass"]


@dataclasses.dataclass(slots=True)
class _Mutable:
    """The attributes that all mutable data classes share."""


@dataclasses.dataclass(frozen=True, slots=True)
class _Frozen:
    """The attributes that all frozen data classes share."""


_GENERATED: Final = ("__init__", "__repr__", "__eq__", "__hash__")
_SHARED: Final = ("__dataclass_params__", "__getstate__", "__setstate__")
_REPLACED: Final = frozenset({*_GENERATED, *_SHARED, "__setattr__", "__delattr__"})


class _Deferred:
    """A class attribute that replaces itself with what the standard decorator generates."""

    def __init__(self, owner: Any, name: str) -> None:
        self._owner = owner
        self._name = name

    def __get__(self, instance: object, kind: type | None = None) -> Any:
        value = _generate(self._owner, self._name)
        setattr(self._owner, self._name, value)
        return value.__get__(instance, kind) if callable(value) else value


def _generate(owner: Any, name: str) -> Any:
    """Return an attribute of a standard data class with the same name and fields."""
    fields = owner.__dataclass_fields__
    body = {
        "__module__": owner.__module__,
        "__qualname__": owner.__qualname__,
        "__doc__": None if name == "__doc__" else "unused",
        "__annotations__": {one.name: one.type for one in fields.values()},
        **{one.name: copy.copy(one) for one in fields.values()},
    }
    if hasattr(owner, "__post_init__"):
        body["__post_init__"] = owner.__post_init__
    twin: type = dataclasses.dataclass(
        init=name in {"__init__", "__doc__"},
        repr=name == "__repr__",
        eq=name in {"__eq__", "__hash__"},
        frozen=owner.__dataclass_params__.frozen,
        slots=True,
    )(type(owner.__name__, (), body))
    return vars(twin)[name]


def _freeze(owner: Any) -> None:
    def assign(self: Any, name: str, value: object) -> None:
        if type(self) is owner or name in owner.__slots__:
            raise dataclasses.FrozenInstanceError(f"cannot assign to field {name!r}")
        super(owner, self).__setattr__(name, value)

    def delete(self: Any, name: str) -> None:
        if type(self) is owner or name in owner.__slots__:
            raise dataclasses.FrozenInstanceError(f"cannot delete field {name!r}")
        super(owner, self).__delattr__(name)

    owner.__setattr__, owner.__delattr__ = assign, delete


def _declare(cls: type, *, frozen: bool = False, **options: bool) -> Any:
    if options != {"slots": True} or cls.__bases__ != (object,) or _REPLACED & vars(cls).keys():
        return dataclasses.dataclass(frozen=frozen, **options)(cls)
    deferred = _GENERATED if cls.__doc__ else (*_GENERATED, "__doc__")
    cls.__doc__ = cls.__doc__ or "deferred"  # the default is the signature of `__init__`
    owner: Any = dataclasses.dataclass(init=False, repr=False, eq=False, slots=True)(cls)
    for name in deferred:
        setattr(owner, name, _Deferred(owner, name))
    for name, value in vars(_Frozen if frozen else _Mutable).items():
        if name in _SHARED:
            setattr(owner, name, value)
    if frozen:
        _freeze(owner)
    else:
        owner.__hash__ = None
    return owner


if TYPE_CHECKING:
    from dataclasses import dataclass
else:

    def dataclass(cls: type | None = None, /, **options: bool) -> Any:
        """Declare a data class. Its methods are deferred if it has slots, no base class and no
        other option than `frozen`."""
        return _declare(cls, **options) if cls else lambda one: _declare(one, **options)
