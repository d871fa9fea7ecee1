"""Rebuilding exceptions from an exported file, which anyone may have written.

The file chooses among the loaded classes, so that the handler's `except` clauses match. It must not
get their code to run. An inert exception therefore has only built-in special methods, and its
attributes are stored without calling a setter."""

from __future__ import annotations

import abc
from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from enum import Enum, Flag
from types import FunctionType, GetSetDescriptorType, MemberDescriptorType
from typing import Any, Final, NoReturn

is_inert: ContextVar[bool] = ContextVar("inert", default=False)

_NEVER_CALLED: Final = ("__init__", "__new__", "__post_init__", "__reduce__", "__annotate_func__")


@contextmanager
def rebuilding(*, inert: bool) -> Iterator[None]:
    """Choose how exceptions are rebuilt during the block."""
    token = is_inert.set(inert)
    try:
        yield
    finally:
        is_inert.reset(token)


class _Inert(BaseException):
    """As the first base, it hides the methods that Python, tracebacks and logs call implicitly."""

    __getattribute__ = BaseException.__getattribute__
    __setattr__ = BaseException.__setattr__
    __repr__ = BaseException.__repr__
    __eq__, __ne__, __hash__ = object.__eq__, object.__ne__, object.__hash__
    __format__, __dir__ = object.__format__, object.__dir__

    def __init_subclass__(cls) -> None:
        """Skip the hooks of the other bases."""

    def __del__(self) -> None:
        """Skip the finalizers of the other bases."""

    def __bool__(self) -> bool:
        return True

    def __getattr__(self, name: str) -> NoReturn:
        raise AttributeError(name)


def has_hooks(kind: type) -> bool:
    """Return whether a class has special methods in Python that an instance might trigger."""
    return any(
        name.startswith("__") and name not in _NEVER_CALLED and type(member) is FunctionType
        for base in kind.__mro__
        for name, member in vars(base).items()
    )


def subclass(name: str, bases: tuple[type, ...], members: dict[str, Any]) -> Any:
    """Return an inert subclass. Raises TypeError if that would run a metaclass."""
    if any(type(one) not in (type, abc.ABCMeta) for one in bases):
        raise TypeError(name)
    return type(name, (_Inert, *bases), members)


def store(target: object, name: str, value: object) -> None:
    """Set an attribute, bypassing properties."""
    slot = next((vars(one)[name] for one in type(target).__mro__ if name in vars(one)), None)
    if isinstance(slot, GetSetDescriptorType | MemberDescriptorType):
        slot.__set__(target, value)
    else:
        vars(target)[name] = value


def member(kind: type[Enum], value: Any) -> Enum:
    """Return the member with a value, without the enum's own `_missing_`. Raises ValueError."""
    for one in kind.__members__.values():
        if one._value_ == value:
            return one
    if issubclass(kind, Flag) and kind._missing_.__module__ == type(kind).__module__ == "enum":
        return kind(value)
    raise ValueError(value)
