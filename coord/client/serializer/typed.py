"""Annotated values: they arrive equal, or the sender gets an error that names the field.

A value is written in its usual JSON form and read back. Only if that would change it is it written
in another form: one with the aliases that the reader expects, with secrets and with excluded
fields, or the one that the serializers in its annotation produce. The last resort is a *marked*
form, which pydantic alone cannot read: see `binary` and `responses`.
"""

from __future__ import annotations

import functools
import hashlib
import json
from collections import Counter
from collections.abc import Iterator, Mapping
from contextlib import suppress
from functools import cached_property
from typing import Any, Final

import pydantic
import pydantic_core

from coord.client.serializer.binary import BASE64, bytes_form
from coord.client.serializer.doubts import doubt
from coord.client.serializer.generated import Generated, generating
from coord.client.serializer.plain import (
    SECRETS,
    FieldError,
    drop_unset,
    has_secret,
    is_record,
    is_response_class,
    parts_of,
    plain_json,
    to_json,
    within,
)
from coord.client.serializer.readers import (
    BRANCHES,
    Adapt,
    build_reader,
    has_factory,
    has_marked_form,
    nodes_of,
    with_lists,
)
from coord.client.serializer.records import Record, origin
from coord.client.serializer.responses import CLASS, named_form
from coord.client.serializer.schemas import RECORDS, Shapes
from coord.client.serializer.shapes import ANYTHING, MISSING, Choice, Exact, Mode, Shape, Wrapper
from coord.client.serializer.unset import restore_unset, with_unset
from coord.common.json_hints import has_unset

UNUSABLE: Final = (NameError, TypeError, pydantic.errors.PydanticUserError)
"""What an annotation raises that cannot be resolved, or that pydantic does not support."""

_SCALARS: Final = frozenset({str, int, bool, float, type(None)})
_MASK: Final = "**********"
_MASK_JSON: Final = json.dumps(_MASK).encode()
_BASE64_JSON: Final = json.dumps(BASE64).encode()
_CLASS_JSON: Final = json.dumps(CLASS).encode()
_FIRST: Final = Mode()
_AGAIN: Final = Mode(rewritten=True)


class ValidationError(ValueError):
    """Data that does not match an annotation."""


class _Compiled:
    """What is derived from an annotation once."""

    def __init__(self, annotation: Any) -> None:
        self.adapter, self._annotation = pydantic.TypeAdapter(annotation), annotation
        self._readers: dict[tuple[bool, bool, Adapt | None], pydantic_core.SchemaValidator] = {}

    @cached_property
    def shape(self) -> Shape:
        return Shapes(self._schema).root

    @cached_property
    def marked_shape(self) -> Shape:
        return Shapes(self._schema, _data_by_class).root

    @cached_property
    def has_marked_forms(self) -> bool:
        return any(map(has_marked_form, nodes_of(self._schema)))

    @cached_property
    def has_factories(self) -> bool:
        return any(map(has_factory, nodes_of(self._schema)))

    @cached_property
    def may_be_unset(self) -> bool:
        return {"model", "default"} <= {one.get("type") for one in nodes_of(self._schema)}

    @cached_property
    def has_records(self) -> bool:
        return any(one.get("type") in RECORDS for one in nodes_of(self._schema))

    @cached_property
    def fingerprint(self) -> str:
        parts = [
            (one.get("type"), one.get("name"), getattr(one.get("cls"), "__name__", ""), names)
            for one in nodes_of(self._declared)
            for names in [[*one["fields"]] if isinstance(one.get("fields"), dict) else []]
        ]
        return hashlib.sha256(repr(parts).encode()).hexdigest()[:16]

    def is_marked(self, data: bytes) -> bool:
        return (_BASE64_JSON in data or _CLASS_JSON in data) and self.has_marked_forms

    def reader(
        self, *, marked: bool, generated: bool, adapt: Adapt | None = None
    ) -> pydantic_core.SchemaValidator:
        if (key := (marked, generated, adapt)) not in self._readers:
            lax = functools.partial(ValueType, strict=False)
            built = build_reader(self._schema, lax, marked=marked, generated=generated, adapt=adapt)
            self._readers[key] = built
        return self._readers[key]

    @cached_property
    def has_iterables(self) -> bool:
        return self._schema is not self._declared

    @cached_property
    def _schema(self) -> Any:
        return with_lists(self._declared, self._annotation)

    @cached_property
    def _declared(self) -> Any:
        return dict(self.adapter.core_schema)  # with `defer_build`, it is a lazy mapping


@functools.lru_cache(1_024)
def _cached(annotation: Any, _spelling: str) -> _Compiled:
    return _Compiled(annotation)


class ValueType:
    """The type of a value, given by its annotation. If that is a function, `read` calls it with the
    arguments that the data holds. A type that is not `strict` also converts as pydantic does by
    default, for example "3" to 3."""

    def __init__(self, annotation: Any, *, strict: bool = True) -> None:
        self.annotation = annotation
        self._strict = strict or None

    @property
    def is_raw(self) -> bool:
        """True for bytes, which are not JSON."""
        return self.annotation is bytes

    @property
    def has_factories(self) -> bool:
        """True if reading may generate a default."""
        return not self.is_raw and self._compiled.has_factories

    @property
    def has_records(self) -> bool:
        """True if the annotation has a model, a dataclass or a typed dict."""
        return not self.is_raw and self._compiled.has_records

    @property
    def fingerprint(self) -> str:
        """A digest of the annotation's types, classes and fields."""
        return self._compiled.fingerprint

    def check(self) -> None:
        """Raise one of `UNUSABLE` if the annotation cannot be used."""
        _ = self.is_raw or self._compiled

    def write(self, value: object, *, complete: bool = False, exact: Exact | None = None) -> bytes:
        """Return the data that `read` turns into this value. Raises a ValueError or TypeError that
        names the field and the remedy if there is none.

        `complete` adds the defaults that the reader would generate, as when a dict stands for a
        model, so that every read gives the same value."""
        if not self.is_raw:
            data = self.write_json(value, exact=exact)
            may_lack = complete and type(value) not in _SCALARS and self._compiled.has_factories
            return self._completed(data, exact) if may_lack else data
        if not isinstance(value, bytes):
            raise TypeError(f"bytes are expected, not {type(value).__name__}")
        return memoryview(value).tobytes()  # of a subclass, too, only the bytes

    def write_json(self, value: object, *, exact: Exact | None = None) -> bytes:
        """Do the same as `write`, but write bytes as JSON too."""
        data = self._json_of(value, exact)
        if type(value) in _SCALARS:
            return data
        if _MASK_JSON in data and has_secret(value):
            _warn_of_mask(type(value).__name__)
        return with_unset(value, data) if exact and self._compiled.may_be_unset else data

    def without_unset(self, value: object, data: bytes) -> bytes:
        """Return what `write` has returned, in a form that leaves the unset fields of response
        models unset. Their clients would otherwise send those fields back to the API as null."""
        shorter = self._without_nulls(value, data)
        return with_unset(value, shorter) if shorter is not data and has_unset(data) else shorter

    def _without_nulls(self, value: object, data: bytes) -> bytes:
        if b":null" in data and (self._compiled.has_marked_forms or self._compiled.has_iterables):
            with suppress(ValueError, TypeError):  # the value would not arrive equal
                shorter = _without_unset(value, data)
                return data if shorter == data else self._verified(value, shorter, _AGAIN)
            if self._compiled.has_marked_forms:  # a union may take the response for a typed dict
                with suppress(ValueError, TypeError):
                    marked = self._exact(value, self._compiled.marked_shape, _AGAIN)
                    return self._completed(marked, None) if self.has_factories else marked
        return data

    def _json_of(self, value: object, exact: Exact | None) -> bytes:
        annotation = self.annotation
        if type(value) in _SCALARS and (annotation is Any or type(value) is annotation):
            return plain_json(value)
        if isinstance(value, Iterator):
            value = [*value]
        first = _FIRST if exact is None else Mode(exact=exact)
        if annotation is Any:
            data = plain_json(value)
            if exact is not None:
                ANYTHING.check(value, json.loads(data), first)
            return data
        if self._compiled.has_iterables:
            with suppress(RecursionError):  # which is reported below
                _fill_iterables(value)
        try:
            return self._verified(value, to_json(value), first)
        except ValueError, TypeError:
            again = first._replace(rewritten=True)
        try:
            return self._rewritten(value, again)
        except ValueError, TypeError:
            if not self._compiled.has_marked_forms:
                raise
        return self._exact(value, self._compiled.marked_shape, again)

    def _completed(self, data: bytes, exact: Exact | None) -> bytes:
        token = generating.set(generated := Generated({}))
        try:
            value = self.read_json(data)
        finally:
            generating.reset(token)
        if generated.has_new:
            with suppress(ValueError, TypeError):  # its validators may change it a second time
                return self.write_json(value, exact=exact)
        return data

    def read(self, data: bytes) -> Any:
        """Return the value. Raises a ValueError that says where the data does not match.

        No data stands for JSON null."""
        return data if self.is_raw else self.read_json(data)

    def receive(self, data: bytes) -> Any:
        """Do the same as `read` for data whose sender did not know this annotation. Raises a
        ValueError instead of guessing between the classes of a union or accepting a masked
        secret."""
        value = self.read(data)
        if not (self.is_raw or self._compiled.shape.plain):
            _refuse_guesses(self._compiled.shape, value)
        return value

    def _rewritten(self, value: object, mode: Mode) -> bytes:
        compiled = self._compiled
        try:
            return self._exact(value, compiled.shape, mode)
        except ValueError, TypeError:
            with suppress(ValueError, TypeError):
                data = compiled.adapter.dump_json(
                    value, by_alias=True, round_trip=True, warnings=False
                )
                return self._verified(value, to_json(pydantic_core.from_json(data)), mode)
            if compiled.has_iterables:  # a response in place of a provider's message type
                with suppress(ValueError, TypeError):
                    return self._verified(value, _without_unset(value, to_json(value)), mode)
            raise

    def _exact(self, value: object, shape: Shape, mode: Mode) -> bytes:
        try:
            data = plain_json(shape.exact(value))
            shape.check(value, self.read_json(data), mode)
        except RecursionError:
            raise FieldError("is circular or nested too deeply: flatten it") from None
        except ValidationError as error:
            raise ValidationError(f"{error}: fix the value or its annotation") from None
        return data

    def _verified(self, value: object, data: bytes, mode: Mode) -> bytes:
        self._compiled.shape.check(value, self.read_json(data), mode)
        return data

    def read_json(self, data: bytes) -> Any:
        """Do the same as `read`, but read bytes as JSON too."""
        compiled = self._compiled
        marked = compiled.is_marked(data)
        generated = compiled.has_factories and generating.get() is not None
        reader: Any = compiled.adapter
        if marked or generated or compiled.has_iterables:
            reader = compiled.reader(marked=marked, generated=generated)
        try:
            value = reader.validate_json(data or b"null", strict=self._strict)
        except pydantic.ValidationError as error:
            raise ValidationError(_main_problem(error)) from None
        if compiled.may_be_unset:
            restore_unset(value, data)
        return value

    def read_with(self, data: bytes, adapt: Adapt) -> Any:
        """Read JSON with an adapted copy of the schema. Raises pydantic's own error."""
        compiled = self._compiled
        reader = compiled.reader(marked=compiled.is_marked(data), generated=False, adapt=adapt)
        return reader.validate_json(data, strict=self._strict)

    @cached_property
    def _compiled(self) -> _Compiled:
        annotation = self.annotation
        try:
            hash(annotation)
        except TypeError:
            return _Compiled(annotation)
        # `A | B` equals `B | A`, but the order of the members matters to the reader.
        return _cached(annotation, "" if isinstance(annotation, type) else repr(annotation))


def _without_unset(value: object, data: bytes) -> bytes:
    plain = pydantic_core.from_json(data)
    if type(value) is type(plain) and value == plain:
        return data  # plain data holds no response, and needs no search
    drop_unset(value, plain)
    return to_json(plain)


def _fill_iterables(value: Any) -> None:
    """Replace with lists the iterators that a model's own validation has made of its `Iterable`
    fields. Writing them would empty them, even while pydantic tries the members of a union."""
    holder: Any = getattr(value, "__dict__", value) if is_record(value) else value
    for key, one in parts_of(holder):
        is_pydantics = isinstance(holder, dict) and type(one).__module__.startswith("pydantic")
        if is_lazy := is_pydantics and isinstance(one, Iterator):
            holder[key] = [*holder[key]]
        _fill_iterables(holder[key] if is_lazy else one)


def _warn_of_mask(kind: str) -> None:
    doubt(
        f"a secret in a value of type {kind} has no annotation, so it arrives as {_MASK}: annotate"
        " the parameter, result or field with the secret's type"
    )


def write_by_class(value: object) -> bytes:
    """Return JSON for a value whose annotation only the receiver knows, such as a signal. Models,
    dataclasses and secrets in it are written as if they were annotated with their own classes."""
    try:
        return plain_json(_by_class(value))
    except RecursionError:
        raise FieldError("is circular or nested too deeply: flatten it") from None


def _by_class(value: Any) -> Any:
    if type(value) in _SCALARS:
        return value
    if isinstance(value, SECRETS):
        return _by_class(value.get_secret_value())
    if is_record(value):
        try:
            return pydantic_core.from_json(ValueType(type(value)).write(value))
        except (*UNUSABLE, ValidationError):
            return value  # a receiver that annotates it gets this error; others read plain JSON
    if isinstance(value, Mapping):
        return {key: within(key, _by_class, one) for key, one in value.items()}
    if isinstance(value, list | tuple | set | frozenset):
        return [within(index, _by_class, one) for index, one in enumerate(value)]
    return value


def _data_by_class(value: object) -> Any:
    return pydantic_core.from_json(write_by_class(value))


def write_unchecked(value: object) -> bytes:
    """Return JSON with all that a value holds, for an annotation that is not known yet. Raises
    FieldError if a part has no JSON form."""
    try:
        return plain_json(_unchecked(value))
    except RecursionError:
        raise FieldError("is circular or nested too deeply: flatten it") from None


def _unchecked(value: Any) -> Any:
    if isinstance(value, Iterator):
        raise FieldError("is an iterator, which can be read only once: pass a list")
    if isinstance(value, SECRETS):
        return _unchecked(value.get_secret_value())
    if isinstance(value, bytes | bytearray):
        return bytes_form(value)
    if is_response_class(type(value)):
        return named_form(value, _unchecked)
    if is_record(value):
        with suppress(*UNUSABLE, ValueError):
            return pydantic_core.from_json(ValueType(type(value)).write(value))
        value = value.root if isinstance(value, pydantic.RootModel) else dict(parts_of(value))
    if isinstance(value, Mapping):
        return {key: within(key, _unchecked, one) for key, one in value.items()}
    if isinstance(value, list | tuple | set | frozenset):
        return [within(index, _unchecked, one) for index, one in enumerate(value)]
    return value


def _refuse_guesses(shape: Shape, value: Any) -> None:
    if isinstance(value, SECRETS) and value.get_secret_value() in (_MASK, _MASK.encode()):
        raise FieldError("is a masked secret: annotate it in the function that returns it")
    if isinstance(shape, Choice) and is_record(value):
        for member in shape.members:
            _refuse_twin(member, value)
    for step, inner, part in shape.parts(value):
        if inner.plain and not isinstance(part, SECRETS):
            continue
        if step is MISSING:
            _refuse_guesses(inner, part)
        else:
            within(step, _refuse_guesses, inner, part)


def _refuse_twin(member: Shape, value: object) -> None:
    """Raise FieldError if an instance of another class has the same JSON as this value."""
    while isinstance(member, Wrapper):
        member = member.inner
    if not isinstance(member, Record) or member.cls in (dict, origin(type(value))):
        return
    try:
        data, other = write_by_class(value), ValueType(member.cls)
        is_twin = json.loads(other.write(other.read(data))) == json.loads(data)
    except (*UNUSABLE, ValueError):
        return
    if is_twin:
        raise FieldError(
            f"could be a {type(value).__name__} or a {member.cls.__name__}, which have the same"
            ' JSON: give each a field such as `kind: Literal["..."]`'
        )


def _main_problem(error: pydantic.ValidationError) -> str:
    """Describe the deepest problem. Each member of a union reports its own, and the intended one
    gets furthest into the data. An object whose `Literal` field differs counts as a dead end."""
    problems = error.errors(include_url=False, include_input=False)
    literals = [one["loc"] for one in problems if one["type"] == "literal_error"]
    tags = {at for at in literals if at and not str(at[-1]).startswith("literal[")}
    dead_ends, rejections = {at[:-1] for at in tags}, Counter(at[-1] for at in tags)

    def rank(problem: pydantic_core.ErrorDetails) -> tuple[int, float]:
        at = problem["loc"]
        depth = next((size for size in range(len(at)) if at[:size] in dead_ends), len(at))
        return depth, 1 / rejections[at[-1]] if at in tags else 0  # most members reject the tag

    problem = max(problems, key=rank)
    path = [part for part in map(str, problem["loc"]) if not (part in BRANCHES or "union[" in part)]
    where = json.dumps(path) if path else ""
    return f"{problem['msg']}{' at ' + where if where else ''}"
