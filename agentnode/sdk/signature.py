"""The signature of a task function, and the payloads that carry its arguments.

    async def read(ctx: Context, url: str) -> Page      "https://example.org"
    def write(topic: str, *, words: int = 100) -> str   {"topic": "raft", "words": 100}

The context is the first parameter, or there is none. A single argument is the payload itself.
Several are an object with their names; a list in their order is read too. See
`agentnode.sdk.payloads` for payloads that were written before the signature changed.
"""

from __future__ import annotations

import contextlib
import json
import typing
from collections.abc import Callable, Mapping, Sequence
from functools import cached_property, partial
from inspect import Parameter
from typing import Any, Final

from agentnode.base.outcome import text_of
from agentnode.base.values import UNUSABLE, ValueType
from agentnode.handler.context import AsyncTaskContext, BaseContext, TaskContext
from agentnode.handler.parenthood import is_caller_spared
from agentnode.handler.registry import Arguments, is_async
from agentnode.handler.results import Results, value_type
from agentnode.handler.workflow_input import (
    Blobs,
    Given,
    Input,
    Listed,
    Part,
    Payload,
    Picked,
    as_blobs,
    composed,
    fetched,
)
from agentnode.replay.strict.application import Application, exact_in
from agentnode.sdk.payloads import PayloadReader
from coord.client import PayloadForm
from coord.client.serializer.annotations import annotation_of, signature_of
from coord.client.serializer.shapes import Exact
from coord.common.json_hints import as_declared, without_hints
from coord.workflow.arguments import joined

_CONTEXTS: Final = ("Context", TaskContext.__name__, AsyncTaskContext.__name__)


class TaskSignature:
    """The signature of one task function. Raises TypeError for a function that cannot be a task."""

    def __init__(self, function: Callable[..., Any]) -> None:
        self._function = function
        signature = signature_of(function)
        parameters = list(signature.parameters.values())
        self._takes_context = _takes_context(function, parameters)
        self._parameters = parameters[self._takes_context :]
        self._signature = signature.replace(parameters=self._parameters)
        _check_kinds(self._parameters)
        self._positional = [one.name for one in self._parameters if one.kind != one.KEYWORD_ONLY]
        self.omitted_if_none: tuple[str, ...] = ()  # arguments that a payload leaves out if None

    @property
    def names(self) -> list[str]:
        """The names of the arguments, without the context."""
        return [parameter.name for parameter in self._parameters]

    @property
    def parameters(self) -> Sequence[Parameter]:
        """The parameters, without the context."""
        return self._parameters

    def annotation(self, name: str) -> Any:
        """Return the annotation of an argument; `Any` if it has none, or if it cannot be
        resolved."""
        try:
            return self._hints.get(name, Any)
        except NameError:  # reported when the argument is first sent
            return Any

    def given(self, args: Sequence[object], kwargs: Mapping[str, object]) -> Mapping[str, Any]:
        """Return the arguments of a call by their names, with defaults. Raises TypeError if the
        function does not take them."""
        if not kwargs and len(args) == len(self._positional) == len(self._parameters):
            return dict(zip(self._positional, args, strict=True))
        bound = self._signature.bind(*args, **kwargs)
        bound.apply_defaults()
        return bound.arguments

    def given_in(self, payload: bytes, form: PayloadForm) -> Mapping[str, Any]:
        """Do the same for a payload. Raises ValueError or TypeError if it does not fit."""
        return self.given(*self._reader.read(payload, form))

    def names_of(self, args: Sequence[object], kwargs: Mapping[str, object]) -> Mapping[str, Any]:
        """Return the arguments of a call by their names, without defaults."""
        return self._signature.bind(*args, **kwargs).arguments

    def as_json(self, name: str, value: object) -> Any:
        """Return an argument as plain data. Raises TypeError for one that is not JSON."""
        kind = self._types[name]
        if kind.is_raw or isinstance(value, bytes):
            raise TypeError(
                "bytes must be the only argument: send a string, or a reference to the bytes"
            )
        exact = None if is_caller_spared() else self._exact
        data = self._written(name, partial(kind.write, exact=exact), value)
        self._written(name, kind.receive, data)
        return json.loads(data)

    def payload(self, given: Mapping[str, Any]) -> bytes:
        """Return the payload with these arguments. Raises TypeError for values that are not JSON,
        that the function would refuse, or that would not arrive equal."""
        return self._payload(given, None if is_caller_spared() else self._exact)

    def task_payload(self, given: Mapping[str, Any]) -> bytes:
        """Do the same for a task, whose worker must not drop a field of these arguments."""
        if is_caller_spared():
            return self._payload(given, None)
        payload = self._payload(given, self._exact)
        # A dict in place of a model may have keys that even this signature ignores.
        if self._has_records and not self._reader.dropped(payload, self.payload_form):
            return as_declared(payload)
        return payload

    def without_hints(self, payload: bytes) -> bytes:
        """Return a payload in the form in which it is compared with an earlier one."""
        return payload if self.takes_bytes else without_hints(payload)

    def _payload(self, given: Mapping[str, Any], exact: Exact | None) -> bytes:
        if not self._parameters:
            return b""
        try:
            self._reader.check()
        except UNUSABLE as error:
            raise TypeError(f"the arguments cannot be sent: {text_of(error)}") from None
        if self._single is not None:
            name = self._single.name
            return self._written(name, partial(self._types[name].write, exact=exact), given[name])
        payload = joined(
            [
                (name, self._written(name, partial(self._types[name].write_json, exact=exact), one))
                for name, one in given.items()
                if one is not None or name not in self.omitted_if_none
            ]
        )
        try:
            self._reader.read(payload, PayloadForm.NAMED)
        except ValueError as error:
            raise TypeError(str(error)) from None
        return payload

    def has_same_arguments(self, earlier: bytes, payload: bytes) -> bool:
        """Return whether a payload that an earlier signature wrote means what `payload` does now.
        It may lack parameters and fields that have a default."""
        bare = self.without_hints
        for form in (PayloadForm.NAMED, PayloadForm.SINGLE):
            with contextlib.suppress(ValueError, TypeError):
                if bare(self.rewritten(earlier, form)) == bare(payload):
                    return True
        return False

    def rewritten(self, payload: bytes, form: PayloadForm) -> bytes:
        """Return a payload as this signature writes it, with its defaults. Raises ValueError or
        TypeError if it does not fit."""
        return self.payload(self.given_in(payload, form))

    def _written(self, name: str, write: Callable[[Any], bytes], value: object) -> bytes:
        try:
            return write(value)
        except Exception as error:
            is_bytes = isinstance(value, bytes) and self._single is None
            hint = "; bytes must be the only argument" if is_bytes else ""
            raise TypeError(
                f"the argument {name!r} cannot be sent: {text_of(error)}{hint}"
            ) from None

    @property
    def payload_form(self) -> PayloadForm:
        """How `payload` holds the arguments."""
        if not self._parameters:
            return PayloadForm.NONE
        return PayloadForm.NAMED if self._single is None else PayloadForm.SINGLE

    @property
    def takes_bytes(self) -> bool:
        """True if the payload is bytes, and not JSON."""
        return self._single is not None and self._types[self._single.name].is_raw

    @cached_property
    def has_factories(self) -> bool:
        """True if reading the arguments may generate a default."""
        return self._reader.has_factories

    def check(self) -> None:
        self._reader.check()
        self.result_type.check()

    async def gathered(self, parts: Sequence[Part]) -> Input:
        """Fetch what came without its value, except for `Results`, which the function reads."""
        if self._single is not None and len(parts) > 1 and not any(part.name for part in parts):
            nodes = [part.value for part in parts if isinstance(part.value, Given)]
            if len(nodes) < len(parts) or not _is_list_of_bytes(self._hints.get(self._single.name)):
                return await composed(parts)
            parts = [Part("", Listed([*nodes]))]
        return [await self._fetched(number, part) for number, part in enumerate(parts)]

    async def _fetched(self, position: int, part: Part) -> Part:
        if self._reads(position, part):
            return part
        names = [part.name] if part.name else self.names[position : position + 1]
        takes_blobs = any(_is_list_of_bytes(self._hints.get(one)) for one in names)
        return await (as_blobs(part) if takes_blobs else fetched(part))

    def arguments(self, given: Input, context: object) -> Arguments:
        if isinstance(given, Payload):
            by_position, by_name = self._reader.read(given.data, given.form)
        elif isinstance(given, bytes):
            by_position, by_name = self._reader.read(given, PayloadForm.UNSPECIFIED)
        else:
            by_position, by_name = self._arguments_in(given)
        return self.with_context(context, by_position), by_name

    def _arguments_in(self, parts: Sequence[Part]) -> Arguments:
        """Return the arguments that come in parts."""
        if not self._parameters:
            return (), {}
        bound = self._signature.bind_partial()
        names = iter(self.names)
        for part in parts:
            name = part.name or next(names, "")
            if name not in self.names:
                raise ValueError(f"it takes {len(self.names)} arguments, not {len(parts)}")
            assert not isinstance(part.value, Listed | Picked)  # `gathered` has put it together
            value = self._value(name, part.value)
            if value is not Parameter.empty:
                bound.arguments[name] = value
        for one in self._parameters:
            if one.default is Parameter.empty and one.name not in bound.arguments:
                raise ValueError(f"the argument {one.name!r} is missing")
        return bound.args, bound.kwargs

    def _reads(self, position: int, part: Part) -> bool:
        """Return whether an argument is for `Results`, which the function reads itself."""
        names = [part.name] if part.name else self.names[position : position + 1]
        is_list = isinstance(part.value, Given) and part.value.is_list
        return is_list and any(_is_results(self._hints.get(one)) for one in names)

    def _value(self, name: str, value: bytes | Given | Blobs | None) -> Any:
        """Return an argument as the annotation says; none if there is a default for no value."""
        if isinstance(value, Blobs):
            if _is_results(self._hints[name]):
                return Results(value.values)
            if None in value.values and typing.get_args(self._hints[name]) == (bytes,):
                raise ValueError(f"a result for {name!r} is missing: annotate it as Results[bytes]")
            return value.values
        if isinstance(value, Given):
            (kind,) = typing.get_args(self._hints[name]) or (Any,)
            return Results.given(value, ValueType(kind))
        if value is None and self._signature.parameters[name].default is not Parameter.empty:
            return Parameter.empty
        return self._types[name].receive(value or b"")

    def result(self, value: object, is_spared: bool) -> bytes:
        if isinstance(value, bytes) and not self.result_type.is_raw:
            raise TypeError("a function that returns bytes must be annotated with `-> bytes`")
        return self.result_type.write(
            value, complete=True, exact=None if is_spared else self._exact
        )

    def restarted(
        self, args: Sequence[object], kwargs: Mapping[str, object], is_spared: bool
    ) -> Payload:
        exact, form = None if is_spared else self._exact, self.payload_form
        state = Payload(self._payload(self.given(args, kwargs), exact), form)
        if self.dropped(state):  # a dict in place of a model has keys that the model ignores
            return Payload(self._payload(self.given_in(state.data, form), exact), form)
        return state

    def dropped(self, state: Payload) -> list[str]:
        return self._reader.dropped(state.data, state.form)

    def with_context(self, context: object, args: Sequence[object]) -> Sequence[object]:
        """Return the arguments by position, with the context if the function takes it."""
        return (context, *args) if self._takes_context else args

    @property
    def _single(self) -> Parameter | None:
        return self._parameters[0] if len(self._parameters) == 1 else None

    @cached_property
    def result_type(self) -> ValueType:
        """The type of what the function returns, or of the value in the `Result` that it
        returns."""
        return value_type(self._hints.get("return", Any))

    @cached_property
    def type_of_results(self) -> ValueType:
        """The type of what the function returns for all items of a map."""
        kind: Any = Results
        return ValueType(kind[self.result_type.annotation])

    @cached_property
    def _has_records(self) -> bool:
        return any(kind.has_records for kind in self._types.values())

    @cached_property
    def _exact(self) -> Exact:
        return exact_in(Application(self._function).package)

    @cached_property
    def _types(self) -> Mapping[str, ValueType]:
        return {name: ValueType(self._hints.get(name, Any)) for name in self.names}

    @cached_property
    def _reader(self) -> PayloadReader:
        return PayloadReader(self._signature, self._types)

    @cached_property
    def _hints(self) -> Mapping[str, Any]:
        # This is done late, because an annotation may name something that the module defines
        # further down.
        names = *self.names, "return"
        return {name: annotation_of(self._function, name, extras=True) for name in names}


def _is_results(annotation: object) -> bool:
    return annotation is Results or typing.get_origin(annotation) is Results


def _is_list_of_bytes(annotation: object) -> bool:
    is_list = typing.get_origin(annotation) in (list, Sequence, Results)
    return is_list and typing.get_args(annotation) in ((bytes,), (bytes | None,))


def _takes_context(function: Callable[..., Any], parameters: Sequence[Parameter]) -> bool:
    first, *others = [_is_context(function, one) for one in parameters] or [False]
    if any(others):
        raise TypeError("the context must be the first parameter: def task(ctx: Context, ...)")
    return first


def _is_context(function: Callable[..., Any], parameter: Parameter) -> bool:
    """Return whether the parameter is annotated with a context, or is called `ctx` and has no
    annotation. Raises TypeError for a context that a coroutine could not use."""
    kind = parameter.annotation
    if kind is Parameter.empty:
        return parameter.name == "ctx"
    if isinstance(kind, typing.ForwardRef):
        kind = kind.__forward_arg__
    if isinstance(kind, str):
        try:
            kind = annotation_of(function, parameter.name, search=False)
        except Exception:  # what it names may come later; a context is imported
            return kind.rpartition(".")[2] in _CONTEXTS
    if not (isinstance(kind, type) and issubclass(kind, BaseContext)):
        return False
    if kind is TaskContext and is_async(function):
        raise TypeError("an async task takes a Context, not a TaskContext")
    return True


def _check_kinds(parameters: Sequence[Parameter]) -> None:
    if parameters and parameters[0].name == "self":
        raise TypeError("a task must be a plain function, not a method")
    for one in parameters:
        if one.kind in {Parameter.VAR_POSITIONAL, Parameter.VAR_KEYWORD}:
            shown = one.replace(annotation=Parameter.empty)
            raise TypeError(
                f"a task's parameters must be named: take a list or a dict instead of {shown}"
            )
