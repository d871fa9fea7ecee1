"""Shapes: what an annotation says about each part of a value.

A shape compares what was sent with what would arrive, and can write a value in the form that its
reader expects. A value that is not of the annotated type (an int for a float, a dict for a model)
may be converted. A value of that type must arrive equal.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence, Set
from datetime import datetime
from enum import Enum
from itertools import chain, repeat, starmap
from typing import Any, Final, NamedTuple

import pydantic_core

from coord.client.serializer.plain import SECRETS, FieldError, is_record, plain_json, within

CHANGED: Final = (
    "would arrive changed: make its validators and serializers reverse each other, or give it a"
    " type that JSON can hold"
)
MISSING: Final = object()

Exact = Callable[[type], bool]
"""Asks that the parts without an annotation arrive equal too, and not merely in their JSON form,
and that unset fields stay unset. The function returns False for the classes whose fields may still
arrive in their JSON form."""


class Mode(NamedTuple):
    """How strictly two values are compared."""

    validated: bool = False  # inside a model instance, whose validators have already run
    converted: bool = False  # the reader's validators run for the first time, and may change it
    rewritten: bool = False  # the value was written before, which has exhausted its iterators
    exact: Exact | None = None


class Shape:
    """The shape of a value without parts, and the base of the others. `validate` is the strict
    validator of Python values. A shape is `plain` if equal values need no closer look."""

    def __init__(self, validate: Callable[[Any], Any], *, plain: bool = False) -> None:
        self._validate = validate
        self.plain = plain

    def holds(self, value: object) -> bool:
        """Return whether a value is of this type, without any conversion."""
        try:
            return type(self._validate(value)) is type(value)
        except Exception:  # a user's validator may raise anything
            return False

    def check(self, sent: Any, got: Any, mode: Mode) -> None:
        """Raise FieldError unless `got` is what a reader may receive for `sent`."""
        if self.plain and _equal(sent, got):
            return
        if isinstance(sent, Iterator):
            if mode.rewritten:
                raise FieldError("is an iterator, which can be read only once: pass a list")
        elif isinstance(sent, SECRETS):
            self._check_secret(sent, got, mode)
        else:
            self._check(sent, got, mode)

    def exact(self, value: Any) -> Any:
        """Return a value as data that the reader turns back into it."""
        return self._exact(value.get_secret_value() if isinstance(value, SECRETS) else value)

    def parts(self, value: Any) -> Iterable[tuple[object, Shape, Any]]:
        """Return the position, shape and value of each part of a value that was read."""
        return ()

    def _check_secret(self, sent: Any, got: Any, mode: Mode) -> None:
        if not isinstance(got, SECRETS):
            raise FieldError(
                f"is a {_name(sent)}, but is not annotated as one: fix the annotation, or pass"
                " get_secret_value()"
            )
        strict = mode._replace(converted=False)
        self._check(sent.get_secret_value(), got.get_secret_value(), strict)

    def _check(self, sent: Any, got: Any, mode: Mode) -> None:
        if isinstance(sent, float) and not math.isfinite(sent) and got is None:
            raise FieldError(CHANGED)
        if mode.converted or _equal(sent, got):
            return
        if type(sent) is type(got):
            if _is_comparable(sent):
                raise FieldError(CHANGED)
        elif got is None or self.holds(sent) or (type(sent), type(got)) == (int, float):
            raise FieldError(CHANGED)

    def _exact(self, value: Any) -> Any:
        plain_json(value)
        return value


class Anything(Shape):
    """The shape of a part without an annotation, which arrives in its JSON form."""

    def check(self, sent: Any, got: Any, mode: Mode) -> None:
        if (mode.converted and mode.exact is None) or _equal(sent, got):
            return
        if _has_iterator(sent):
            if (mode.rewritten or mode.exact is not None) and not mode.converted:
                raise FieldError("holds an iterator, which can be read only once: pass a list")
            return
        nan: Any = "null" if mode.validated else "constants"  # a model writes NaN as null
        try:
            form = pydantic_core.from_json(pydantic_core.to_json(sent, inf_nan_mode=nan))
        except ValueError:
            form = MISSING
        if not _equal(form, got):
            if not mode.converted:
                raise FieldError(CHANGED)
        elif mode.exact is not None and (changed := first_change(sent, got)):
            raise _unannotated(changed)

    def exact(self, value: Any) -> Any:
        return self._exact(value)


class Items(Shape):
    """A list, set or tuple. `first` are the shapes of fixed positions, and `rest` of all others."""

    def __init__(
        self, validate: Callable[[Any], Any], first: Sequence[Shape], rest: Shape | None
    ) -> None:
        plain = all(one.plain for one in first) and (rest is None or rest.plain)
        super().__init__(validate, plain=plain)
        self._first, self._rest = first, rest or ANYTHING

    def parts(self, value: Any) -> Iterable[tuple[object, Shape, Any]]:
        shapes = chain(self._first, repeat(self._rest))
        return zip(range(len(value)), shapes, value, strict=False) if _is_list(value) else ()

    def _check(self, sent: Any, got: Any, mode: Mode) -> None:
        if isinstance(got, Iterator):
            got = [*got]  # the reader validates a Generator lazily
        if not (_is_list(sent) and _is_list(got)):
            super()._check(sent, got, mode)
        elif isinstance(got, Set):
            self._check_set(sent, got, mode)
        elif len(sent) == len(got) or (len(sent) < len(got) == len(self._first)):
            for (index, shape, one), other in zip(self.parts(sent), got, strict=False):
                within(index, shape.check, one, other, mode)
        elif not mode.converted:
            raise FieldError(CHANGED)

    def _check_set(self, sent: Collection[Any], got: Set[Any], mode: Mode) -> None:
        """Compare each item with its equal. Items that were converted have none."""
        equals = {one: one for one in got}
        for one in sent:
            try:
                other = equals[one]
            except KeyError, TypeError:
                if not self._rest.holds(one) and not isinstance(one, SECRETS):
                    continue
                _check_any([(self._rest, other) for other in got], one, mode)
            else:
                self._rest.check(one, other, mode)

    def _exact(self, value: Any) -> Any:
        if not _is_list(value):
            return super()._exact(value)
        return [within(index, shape.exact, one) for index, shape, one in self.parts(value)]


class Entries(Shape):
    """A mapping whose keys have one shape, and whose values another."""

    def __init__(self, validate: Callable[[Any], Any], keys: Shape, values: Shape) -> None:
        super().__init__(validate, plain=keys.plain and values.plain)
        self._keys, self._values = keys, values

    def parts(self, value: Any) -> Iterable[tuple[object, Shape, Any]]:
        items = value.items() if isinstance(value, Mapping) else ()
        return [(key, self._values, one) for key, one in items]

    def _check(self, sent: Any, got: Any, mode: Mode) -> None:
        if not (isinstance(sent, Mapping) and isinstance(got, Mapping)):
            super()._check(sent, got, mode)
        elif len(sent) == len(got):
            # A validator may reorder the entries. Keys that were converted keep their positions.
            equals = {key: key for key in got}
            keys = [equals[key] for key in sent] if sent.keys() == got.keys() else got
            for (key, one), other in zip(sent.items(), keys, strict=True):
                if self._keys is not ANYTHING:
                    within(key, self._keys.check, key, other, mode)
                elif mode.exact is not None and type(other) is str and not isinstance(key, str):
                    raise _unannotated(f"key of type {type(key).__name__}")
                within(key, self._values.check, one, got[other], mode)
        elif not mode.converted:
            raise FieldError("would arrive with other keys: use keys that differ as JSON strings")

    def _exact(self, value: Any) -> Any:
        if not isinstance(value, Mapping):
            return super()._exact(value)
        return {key: within(key, self._values.exact, one) for key, one in value.items()}


class Wrapper(Shape):
    """A shape that defers to another. `inner` is set later for a recursive type. `converts`: a
    validator of the user may change the value."""

    def __init__(self, inner: Shape, *, converts: bool = False) -> None:
        super().__init__(_unchanged)
        self.inner, self._converts = inner, converts

    def holds(self, value: object) -> bool:
        return self.inner.holds(value)

    def check(self, sent: Any, got: Any, mode: Mode) -> None:
        if self._converts and not mode.validated:
            mode = mode._replace(converted=True)
        self.inner.check(sent, got, mode)

    def exact(self, value: Any) -> Any:
        return self.inner.exact(value)

    def parts(self, value: Any) -> Iterable[tuple[object, Shape, Any]]:
        return [(MISSING, self.inner, value)]


class View(Wrapper):
    """A class that is compared and written as the data that `view` returns for it."""

    def __init__(self, inner: Shape, view: Callable[[Any], Any]) -> None:
        super().__init__(inner)
        self._view = view

    def holds(self, value: object) -> bool:
        return self._view(value) is not value

    def check(self, sent: Any, got: Any, mode: Mode) -> None:
        self.inner.check(self._view(sent), self._view(got), mode)

    def exact(self, value: Any) -> Any:
        return self.inner.exact(self._view(value))

    def parts(self, value: Any) -> Iterable[tuple[object, Shape, Any]]:
        return super().parts(self._view(value))


class Nullable(Wrapper):
    """A shape that also allows None."""

    def __init__(self, inner: Shape) -> None:
        super().__init__(inner)
        self.plain = inner.plain

    def holds(self, value: object) -> bool:
        return value is None or self.inner.holds(value)

    def check(self, sent: Any, got: Any, mode: Mode) -> None:
        if sent is None and got is None:
            return
        if sent is None and not mode.converted:
            raise FieldError(CHANGED)
        self.inner.check(sent, got, mode)

    def exact(self, value: Any) -> Any:
        return None if value is None else self.inner.exact(value)


class Choice(Shape):
    """A union. A value of one of its members must arrive as a value of the same member."""

    def __init__(self, validate: Callable[[Any], Any], members: Sequence[Shape]) -> None:
        super().__init__(validate)
        self.members = members

    def check(self, sent: Any, got: Any, mode: Mode) -> None:
        if _is_same_json(sent, got):
            return  # trying each member is slow for the large unions of a provider's messages
        if isinstance(sent, Enum) != isinstance(got, Enum) and _equal(sent, got):
            return  # a StrEnum or an IntEnum is interchangeable with its value
        own = [one for one in self.members if one.holds(sent)]
        arrived = [one for one in own or self.members if one.holds(got)]
        if own and not arrived:
            raise FieldError(
                f"is a {_name(sent)}, but JSON cannot tell it from another member of its union, so"
                f" it would arrive as a different {_name(got)}: use one type, or models with a"
                ' field such as `kind: Literal["..."]`'
            )
        _check_any([(one, got) for one in arrived or self.members], sent, mode)

    def exact(self, value: Any) -> Any:
        own = [one for one in self.members if one.holds(value)]
        # Of a class and its base class, only the class itself knows all fields.
        own.sort(key=lambda one: not _describes(one, value))
        return own[0].exact(value) if own else ANYTHING.exact(value)

    def parts(self, value: Any) -> Iterable[tuple[object, Shape, Any]]:
        return [(MISSING, one, value) for one in self.members if one.holds(value)]


def first_change(value: Any, seen: Any) -> str | None:
    """Describe the first part of a value that differs in its JSON form, which is `seen`. A tuple
    may become a list."""
    if isinstance(value, list | tuple) and type(seen) is list and not hasattr(value, "_fields"):
        pairs = zip(value, seen, strict=False)
    elif isinstance(value, Mapping) and type(seen) is dict:
        if (key := next((one for one in value if one not in seen), seen)) is not seen:
            return f"key of type {type(key).__name__}"
        pairs = zip(value.values(), seen.values(), strict=False)
    else:
        return None if _equal(seen, value) else f"value of type {type(value).__name__}"
    return next(filter(None, starmap(first_change, pairs)), None)


def _unannotated(changed: str) -> FieldError:
    return FieldError(
        f"would arrive changed, because a {changed} has no annotation: name that type, as in"
        " `dict[int, Decimal]` or a model, or convert the value to plain JSON"
    )


def _describes(shape: Shape, value: object) -> bool:
    try:
        shape.check(value, value, Mode())
    except FieldError:
        return False
    return True


def _check_any(candidates: Iterable[tuple[Shape, Any]], sent: Any, mode: Mode) -> None:
    """Raise the first error unless one of the shapes accepts its value for `sent`."""
    first = None
    for shape, got in candidates:
        try:
            shape.check(sent, got, mode)
        except FieldError as error:
            first = first or error
        else:
            return
    raise first or FieldError(CHANGED)


def _equal(one: Any, other: Any) -> bool:
    if type(one) is datetime and type(other) is datetime:
        # `==` is always false between time zones during the hour that the clocks repeat.
        same_time = one.replace(tzinfo=None) == other.replace(tzinfo=None)
        if same_time and one.utcoffset() == other.utcoffset():
            return True
    try:
        return bool(one == other) or (type(one) is type(other) and one != one and other != other)  # noqa: PLR0124
    except Exception:  # arrays, for example
        return False


def _is_same_json(one: Any, other: Any) -> bool:
    if (kind := type(one)) is not type(other):
        return False
    if kind is dict:
        has_same_keys = one.keys() == other.keys() and {*map(type, chain(one, other))} <= {str}
        return has_same_keys and all(_is_same_json(one[key], other[key]) for key in one)
    if kind is list:
        return len(one) == len(other) and all(map(_is_same_json, one, other, strict=False))
    return kind in (str, int, float, bool, type(None)) and bool(one == other)


def _is_comparable(value: Any) -> bool:
    """Return whether `==` compares the contents of such values."""
    has_own = isinstance(value, Enum) or any(
        "__eq__" in vars(one) for one in type(value).__mro__[:-1]
    )
    try:
        return has_own and (value == value) is True  # noqa: PLR0124
    except Exception:
        return False


def _has_iterator(value: Any) -> bool:
    if isinstance(value, Mapping):
        return any(_has_iterator(one) for one in value.values())
    if is_record(value):
        return _has_iterator(getattr(value, "__dict__", ()))
    return isinstance(value, Iterator) or (_is_list(value) and any(map(_has_iterator, value)))


def _is_list(value: object) -> bool:
    return isinstance(value, Collection) and not isinstance(
        value, str | bytes | bytearray | Mapping
    )


def _name(value: object) -> str:
    return type(value).__name__


def _unchanged(value: Any) -> Any:
    return value


ANYTHING: Final = Anything(_unchanged, plain=True)
