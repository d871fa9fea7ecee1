"""The translation of `key("order.account")` into a path that the cluster can follow in JSON."""

from __future__ import annotations

import dataclasses
import typing
from collections.abc import Iterable, Mapping, Sequence
from enum import Enum
from inspect import Parameter
from typing import Any, Final
from uuid import UUID

import pydantic
from pydantic.fields import FieldInfo

from agentnode.sdk.fields import UnknownFieldError, alternatives, member_of
from agentnode.sdk.keys import ArgumentKey, Key, key_of, value_of
from agentnode.sdk.options import checked_delay_ms
from agentnode.sdk.signature import TaskSignature
from coord.pb import task_type_pb2 as pb

_MAX_DEPTH: Final = 8  # a type alias can be recursive
_CONVERSIONS: Final = ("to_lower", "to_upper", "strip_whitespace")
_VALIDATORS: Final = (
    pydantic.AfterValidator,
    pydantic.BeforeValidator,
    pydantic.PlainValidator,
    pydantic.WrapValidator,
)


class KeyPath:
    """The `message` for one option. `is_validated` means that the function may see another value
    than the JSON has. Raises TypeError if only Python code can compute the option."""

    def __init__(
        self, signature: TaskSignature, option: str, source: Key, *, debounces: bool = False
    ) -> None:
        if not isinstance(source, ArgumentKey):
            raise TypeError('the cluster cannot call a function: use key("argument")')
        self.message = pb.ArgumentOption(option=option)
        self.is_validated = False
        self._debounces = debounces
        steps = source.path.split(".")
        default = signature.parameters[signature.names.index(steps[0])].default
        annotation = signature.annotation(steps[0])
        self._add(steps[:1], _defaults(default), steps)
        for at in range(1, len(steps)):
            annotation = self._add_field(annotation, steps[at:])
        self.is_validated |= _converts(getattr(annotation, "__metadata__", ()))
        kinds = alternatives(annotation)
        self.message.is_uuid = UUID in kinds and str not in kinds
        for kind in kinds:
            is_enum = isinstance(kind, type) and issubclass(kind, Enum)
            for member in kind if is_enum else typing.get_args(kind):
                if isinstance(member, Enum) and str(member) != str(member.value):
                    self.message.spellings[str(member.value)] = str(member)

    def _add_field(self, annotation: Any, steps: Sequence[str]) -> Any:
        """Add the first of the remaining steps, and return its annotation."""
        name = steps[0]
        try:
            member = member_of(annotation, name, "")
        except UnknownFieldError:
            raise TypeError(
                f"{name!r} is not in the payload: use a field, not a property"
            ) from None
        if "." in member.path:
            raise TypeError(f"{name!r} has a nested alias: use a plain one")
        names, defaults = list[str](), list[Any]()
        for kind in alternatives(annotation):
            if field := getattr(kind, "__pydantic_fields__", {}).get(name):
                names += self._names_in_model(kind, name, field)
            elif field := getattr(kind, "__dataclass_fields__", {}).get(name):
                if not field.init:
                    raise TypeError(f"{name!r} is computed by its class: use another field")
            else:
                field = getattr(kind, "_field_defaults", {}).get(name, Parameter.empty)
                names += [name] if hasattr(kind, "_fields") else []
            defaults += _defaults(field)
        self._add([*names, member.path], defaults, steps)
        return member.annotation

    def _names_in_model(self, kind: Any, name: str, field: FieldInfo) -> list[str]:
        config = getattr(kind, "model_config", None) or getattr(kind, "__pydantic_config__", {})
        validators = kind.__pydantic_decorators__.field_validators.values()
        self.is_validated |= (
            _converts(field.metadata)
            or any(config.get(f"str_{one}") for one in _CONVERSIONS)
            or any({name, "*"} & set(one.info.fields) for one in validators)
        )
        alias = field.validation_alias or name
        choices = alias.choices if isinstance(alias, pydantic.AliasChoices) else [alias]
        names = [one for one in choices if isinstance(one, str)]
        by_name = config.get("populate_by_name") or config.get("validate_by_name")
        return [*names, name] if by_name else names

    def _add(self, names: Sequence[str], defaults: Sequence[Any], steps: Sequence[str]) -> None:
        step = self.message.path.add(names=list(dict.fromkeys(names)))
        rest = ArgumentKey(".".join(steps))
        try:
            texts = {self._text(rest, {steps[0]: one}) for one in defaults}
        except TypeError:  # the SDK rejects a task with this default too
            return
        if texts:  # a default that differs each time, such as a new UUID, groups no tasks
            step.fallback = texts.pop() if len(texts) == 1 else ""

    def _text(self, source: ArgumentKey, arguments: Mapping[str, Any]) -> str:
        if self.message.option == "delay_ms":
            return str(checked_delay_ms(value_of(source, arguments)))
        return key_of(source, arguments, debounces=self._debounces)


def _defaults(field: Any) -> list[Any]:
    """Return samples of the default of a field or parameter; none if it is required."""
    if not isinstance(field, FieldInfo | dataclasses.Field):
        return [] if field is Parameter.empty else [field]
    factory: Any = field.default_factory
    if callable(factory):
        try:
            return [factory(), factory()]
        except Exception:  # it needs the other fields, or the context of a request
            return []
    if isinstance(field, FieldInfo):
        return [] if field.is_required() else [field.default]
    return [] if field.default is dataclasses.MISSING else [field.default]


def _converts(metadata: Iterable[Any]) -> bool:
    return any(
        isinstance(one, _VALIDATORS) or any(getattr(one, name, None) for name in _CONVERSIONS)
        for one in metadata
    )


def list_depth(annotation: Any) -> int:
    """Return how many levels of JSON lists every value of a type has."""
    for depth in range(_MAX_DEPTH):
        kinds = alternatives(annotation)
        kind = typing.get_origin(kinds[0]) or kinds[0]
        is_list = isinstance(kind, type) and issubclass(kind, Sequence | set | frozenset)
        if len(kinds) > 1 or not is_list or issubclass(kind, str | bytes):
            return depth
        annotation = next(iter(typing.get_args(kinds[0])), Any)
    return _MAX_DEPTH
