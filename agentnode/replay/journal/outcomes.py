"""The stored form of the values that durable calls return.

A value that does not match its annotation may have been paid for, so it is recorded too:

    {"$mismatch": [PROBLEM, FINGERPRINT], "value": VALUE}

Reading that is an error until the annotation is corrected. If validation would accept the value but
change it, FINGERPRINT identifies the annotation that must not read it."""

from __future__ import annotations

import functools
import json
import operator
import re
from collections.abc import AsyncIterable, Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from types import FunctionType, UnionType
from typing import Annotated, Any, Final, Protocol, get_args, get_origin

from pydantic import PydanticSchemaGenerationError

from agentnode.base.outcome import text_of
from agentnode.base.ports import JournalEntry
from agentnode.base.task_warnings import warn_once_per_process
from agentnode.base.values import UNUSABLE, ValueType, annotated, encode
from agentnode.errors import PermanentError
from agentnode.interpreter.functions import captured_names, code_object, mocked
from agentnode.replay.journal.generics import GenericReturn, generic_return
from coord.client.serializer.annotations import annotation_of, written_annotations
from coord.client.serializer.doubts import doubt
from coord.client.serializer.dropping import dropped_fields, renamed_fields, without_dropped
from coord.client.serializer.plain import to_json
from coord.client.serializer.shapes import Exact, first_change
from coord.client.serializer.typed import ValidationError, write_unchecked

MISMATCH: Final = object()
"""Stands for a value that does not match its annotation. Record the outcome, and then decode it to
raise the error."""

_NO_SCHEMA: Final[Any] = Annotated[Any, "plain JSON"]  # replaces an annotation that has no schema
_BYTES: Final = b"\0"  # precedes an outcome that is not JSON
_MISMATCH_START: Final = b'{"$mismatch":['
_MISMATCH_BYTES: Final = len(_MISMATCH_START)
_MAX_CACHED: Final = 1_024
_STREAM: Final = (
    "{!r} returns a stream, which cannot be recorded. Write a function that opens the stream,"
    " passes each piece of text to ctx.emit, and returns the whole text. Make that function the"
    " step, as in ctx.step(ask, messages): see docs/guides/costs.md"
)

# Both are keyed by the identity of objects that their values keep alive.
_value_types: dict[int, ValueType] = {}
_return_types: dict[tuple[int, int], tuple[Any, object]] = {}


class _Call(Protocol):
    @property
    def identity(self) -> str: ...

    @property
    def span_name(self) -> str: ...

    @property
    def returns(self) -> Any: ...


def round_trip(call: _Call, value: object, exact: Exact | None = None) -> tuple[bytes, Any]:
    """Return an outcome as it is stored, and as every run will see it, which may be `MISMATCH`.
    Raises PermanentError if it cannot be stored."""
    if call.returns is _NO_SCHEMA:
        return exact_round_trip(call, value)
    _refuse_stream(call, value)
    returns, name = call.returns, call.identity
    if isinstance(value, bytes):
        data = encode_outcome(value, returns, name)
    else:
        data = encode(value, repr(name), functools.partial(_write_or_keep, returns, exact))
    try:
        seen = decode_outcome(data, returns, name)
    except PermanentError:
        return data, MISMATCH
    if returns is not Any:
        # A dict in place of a model may have extra keys, which would later pass for lost fields.
        is_exact = isinstance(value, bytes) or _is_equal(seen, value)
        return data if is_exact else without_dropped(_value_type(returns), data, exact), seen
    if seen != value and (change := next(_changes(value, seen), "")):
        warn_once_per_process(
            f"{call.span_name!r} has no return annotation, so {change}. Annotate its return type to"
            " get the value unchanged; for a lambda or a built-in, write a function"
        )
    return data, seen


def exact_round_trip(call: _Call, value: Any) -> tuple[bytes, Any]:
    """Do the same for a function without a usable annotation. Its value is a `MISMATCH` unless it
    comes back equal, except that a tuple becomes a list."""
    _refuse_stream(call, value)
    value = [*value] if hasattr(value, "__next__") else value
    data = encode_outcome(value, Any, call.identity)
    seen = stored(data)
    if _is_equal(seen, value) or (changed := first_change(value, seen)) is None:
        return data, seen
    problem = (
        f"it has none, so a {changed} in it would not come back equal. Annotate the return type;"
        " for a lambda or a built-in, write a function"
        if call.returns is Any
        else f"pydantic has no schema for it, so the outcome must be plain JSON, which a {changed}"
        " is not. Return plain data, or annotate a model or dataclass"
    )
    about = to_json([problem, _value_type(Any).fingerprint])
    return b'{"$mismatch":%b,"value":%b}' % (about, data), MISMATCH


def _is_equal(one: object, other: object) -> bool:
    try:
        return bool(one == other)
    except TypeError, ValueError:  # as for arrays
        return False


def _changes(value: object, seen: object) -> Iterator[str]:
    """Describe the parts of a value that have become strings, which is easy to overlook."""
    if type(seen) is str and not isinstance(value, str):
        yield f"a value of type {type(value).__name__} in its outcome becomes a string"
    elif isinstance(value, Mapping) and type(seen) is dict:
        for key in value:
            if not isinstance(key, str):
                yield f"keys of type {type(key).__name__} in its outcome become strings"
        for one, other in zip(value.values(), seen.values(), strict=False):
            yield from _changes(one, other)
    elif isinstance(value, list | tuple | set | frozenset) and type(seen) is list:
        for one, other in zip(value, seen, strict=False):
            yield from _changes(one, other)


def _write_or_keep(returns: Any, exact: Exact | None, value: Any) -> bytes:
    kind = _value_type(returns)
    if hasattr(value, "__next__"):
        value = [*value]  # an iterator may have to be written twice
    try:
        if returns is Any:
            return kind.write_json(value)
        return kind.without_unset(value, kind.write(value, complete=True, exact=exact))
    except Exception as error:  # a user's validator or serializer may raise anything
        fingerprint = "" if isinstance(error, ValidationError) else kind.fingerprint
        about = to_json([text_of(error), fingerprint])
    return b'{"$mismatch":%b,"value":%b}' % (about, write_unchecked(value))


def encode_outcome(value: object, returns: Any, name: str) -> bytes:
    """Return an outcome as it is stored. Raises PermanentError if it cannot be stored, or if it
    would not be read back equal."""
    if isinstance(value, bytes):
        return _BYTES + encode(value, repr(name))
    if returns is Any:
        return encode(value, repr(name), _value_type(Any).write_json)
    return encode(value, repr(name), functools.partial(_write, returns))


def _value_type(returns: Any) -> ValueType:
    found = _value_types.get(id(returns))
    if found is None:
        if len(_value_types) >= _MAX_CACHED:
            _value_types.clear()
        found = _value_types[id(returns)] = ValueType(returns, strict=False)
    return found


def _write(returns: Any, value: object) -> bytes:
    try:
        return _value_type(returns).write(value, complete=True)
    except ValueError as error:
        raise ValueError(f"it does not match its return annotation: {error}") from None


def is_mismatch(data: bytes) -> bool:
    """Return whether an outcome did not match its annotation when it was recorded."""
    return data[:_MISMATCH_BYTES] == _MISMATCH_START


def decode_outcome(data: bytes, returns: Any, name: str) -> Any:
    """Return a stored outcome as the declared type. Raises PermanentError if it does not fit."""
    if data[:_MISMATCH_BYTES] == _MISMATCH_START:
        return _read_mismatch(data, returns, name)
    if returns is Any or data[:1] == _BYTES:
        return stored(data)
    try:
        return _value_type(returns).read(data)
    except ValueError as error:
        raise PermanentError(
            f"the outcome of {name!r} does not match its return annotation: {text_of(error)}"
        ) from None


def lost_fields(data: bytes, returns: Any, *, only_renamed: bool = False) -> list[str]:
    """Return the sorted names of the fields of a stored outcome that `decode_outcome` would ignore.
    `only_renamed` leaves out a field unless another one of its object would get a default.

    Call this only for an outcome that can be decoded."""
    if returns is Any or data[:1] == _BYTES or is_mismatch(data):
        return []
    return (renamed_fields if only_renamed else dropped_fields)(_value_type(returns), data)


def _read_mismatch(data: bytes, returns: Any, name: str) -> Any:
    kind, found = _value_type(returns), json.loads(data)
    problem, fingerprint = found["$mismatch"]
    if fingerprint != kind.fingerprint:
        try:
            return kind.receive(to_json(found["value"]))
        except ValueError as error:
            problem = text_of(error)
    raise PermanentError(
        f"the outcome of {name!r} does not match its return annotation: {problem}. The value is"
        " recorded, so a retry with a corrected annotation uses it. If the function is a"
        " library's, call it from a step of your own that returns what you need"
    )


def stored(data: bytes) -> Any:
    """Return a stored outcome as bytes or plain JSON."""
    return data[1:] if data[:1] == _BYTES else json.loads(data or b"null")


def signal_value(entry: JournalEntry, returns: Any) -> Any:
    """Return the value of a signal as the requested type. Raises PermanentError if it does not
    fit."""
    try:
        return ValueType(returns, strict=False).receive(entry.outcome)
    except ValueError as error:
        raise PermanentError(
            f"the value of signal {entry.signal!r} does not match the type that the handler "
            f"expects: {text_of(error)}"
        ) from None


def return_type(
    function: Callable[..., Any],
    name: str,
    args: Sequence[Any],
    kwargs: Mapping[str, Any],
    is_spared: bool,
) -> Any:
    """Return the annotation by which the outcome of a call is read: Any if that is plain JSON."""
    is_plain = type(function) is FunctionType and not function.__dict__
    mock = None if is_plain else mocked(function)
    one = function if is_plain else mock or annotated(function)
    written = written_annotations(one).get("return", Any)
    if written is Any:
        return Any
    if mock is not None:
        found = _declared_by_mock(mock, name)
    elif (known := _return_types.get((id(code_object(one) or one), id(written)))) is not None:
        found = known[0]
    else:
        found = _declared(one, name)
        # Each run of an enclosing function has its own classes.
        if not set(re.findall(r"\w+", str(written))).intersection(captured_names(one)):
            if len(_return_types) >= _MAX_CACHED:
                _return_types.clear()
            source = code_object(one) or one
            _return_types[id(source), id(written)] = found, (source, written)
    if type(found) is GenericReturn:
        return _resolved(functools.partial(found.of_call, function, args, kwargs, is_spared), name)
    return found


def require_schema(returns: Any, name: str) -> Any:
    """Return the `return_type` of a call that cannot be repeated if its outcome is unusable."""
    if returns is _NO_SCHEMA:
        raise refusal(
            f"the return annotation of {name!r} cannot be used: pydantic has no schema for it, so"
            " the outcome might not be recorded. Return and annotate plain data, a model or a"
            " dataclass"
        )
    return returns


def refusal(text: str) -> PermanentError:
    """Stop the run even if it catches the error, as an agent loop does for its tools."""
    doubt(text)
    return PermanentError(text)


def _declared(one: Any, name: str) -> Any:
    """Return a function's return type, or a `GenericReturn` if that depends on the arguments."""
    with suppress(*UNUSABLE):  # which `_resolved` reports
        if generic := generic_return(one, annotation_of(one, "return")):
            return generic
    return _resolved(lambda: annotation_of(one, "return"), name)


def _declared_by_mock(one: Any, name: str) -> Any:
    """A mock has no closure or type parameters in which to look up the names of an annotation."""
    try:
        annotation_of(one, "return", search=False)
    except UNUSABLE:
        return Any
    return _declared(one, name)


def _resolved(annotation: Callable[[], Any], name: str) -> Any:
    try:
        found = annotation()
        if found in (bytes, type(None)):
            return Any
        return _storable(found, name)
    except PydanticSchemaGenerationError:
        return _NO_SCHEMA
    except UNUSABLE as error:
        raise refusal(
            f"the return annotation of {name!r} cannot be used: {text_of(error)}"
        ) from None


def _storable(annotation: Any, name: str) -> Any:
    """Remove the streams from an annotation. A model client's method declares that it returns a
    response or a stream, and its arguments decide which."""
    try:
        ValueType(annotation).check()
    except UNUSABLE:
        is_union = get_origin(annotation) is UnionType
        members = get_args(annotation) if is_union else [annotation]
        if not (others := [one for one in members if not _is_stream(get_origin(one) or one)]):
            raise refusal(_STREAM.format(name)) from None
        annotation = functools.reduce(operator.or_, others)
    _ = ValueType(annotation).fingerprint  # this also resolves the names in its classes
    return annotation


def _is_stream(kind: Any) -> bool:
    is_manager = getattr(kind, "__name__", "").endswith("StreamManager")
    is_iterator = hasattr(kind, "__anext__") or hasattr(kind, "__next__")
    return is_manager or is_iterator or kind is AsyncIterable


def _refuse_stream(call: _Call, value: object) -> None:
    """An ordinary iterator is stored as a list, unless the call declares a single response."""
    is_iterator = hasattr(value, "__next__")
    if _is_response(call.returns) if is_iterator else hasattr(value, "__anext__"):
        raise PermanentError(_STREAM.format(call.span_name))


def _is_response(returns: Any) -> bool:
    fields = getattr(returns, "model_fields", ["root"])  # a RootModel may be a list
    return returns is _NO_SCHEMA or "root" not in fields
