"""Field access on the parameters of a workflow function: `ticket.customer`, `order["lines"]`.

A field is a placeholder like the parameter itself. Its name is checked against the annotation when
the workflow is defined, and its value is read from the JSON input when the workflow runs."""

from __future__ import annotations

import dataclasses
import typing
from collections.abc import Mapping
from types import NoneType, UnionType
from typing import Annotated, Any, NamedTuple

import pydantic
from pydantic.fields import FieldInfo

from coord.client.serializer.annotations import written_annotations
from coord.workflow.expressions import Input, Items, path_of
from coord.workflow.problems import DefinitionError, Problem, did_you_mean


class UnknownFieldError(DefinitionError, AttributeError):
    """A workflow names a field that the annotation does not have."""


class Member(NamedTuple):
    """A field of a type: its dotted path in the JSON of the type, and its annotation."""

    path: str
    annotation: Any


class TypedInput(Input):
    """A parameter of a workflow function, or a field of one. `shown` is the expression that the
    function has written for it."""

    def __init__(self, field: str, annotation: Any, shown: str) -> None:
        super().__init__(field)
        self._annotation, self._shown = annotation, shown
        if "." in shown:
            self.what = f"the input {shown!r}"

    def __getattribute__(self, name: str) -> Any:
        # A declared field takes precedence over the two public attributes of a placeholder.
        if name in {"field", "what"} and name in (members_of(self._annotation) or ()):
            return self[name]
        return super().__getattribute__(name)

    def __getattr__(self, name: str) -> TypedInput | Items:
        if name.startswith("_"):
            raise AttributeError(name)
        if name == "items" and members_of(self._annotation) == {}:  # such as a list
            return Items("", {"input": path_of(self)})
        return self[name]

    def __getitem__(self, name: str) -> TypedInput:
        if not isinstance(name, str) or _is_behaviour(self._annotation, name):
            self._no_value()
        member, above = member_of(self._annotation, name, self._shown), path_of(self)
        if member.annotation is bytes:
            text = f"{self._shown}.{name} is bytes inside JSON: pass all of {self._shown} instead"
            raise DefinitionError([Problem(text)])
        path = member.path if above == "*" else f"{above}.{member.path}"
        return TypedInput(path, member.annotation, f"{self._shown}.{name}")


def annotation_of(value: Input) -> Any:
    """Return the annotation of an input, or of its field; `Any` if it has none."""
    return vars(value).get("_annotation", Any)


def member_of(annotation: Any, name: str, shown: str) -> Member:
    """Return a field of a type. `shown` names the value in errors. Raises UnknownFieldError if the
    type has no such field."""
    members = members_of(annotation)
    if members is None:
        kinds = alternatives(annotation)
        values = typing.get_args(kinds[0])[1:] if len(kinds) == 1 else ()
        return Member(name, values[0] if values else Any)
    if name not in members:
        kind = " | ".join(getattr(one, "__name__", str(one)) for one in alternatives(annotation))
        text = f"{shown}.{name}: {kind} has no field {name!r}{did_you_mean(name, members)}"
        raise UnknownFieldError([Problem(text)])
    return members[name]


def members_of(annotation: Any) -> Mapping[str, Member] | None:
    """Return the fields of a type by their names; None if it can have any. A union has the fields
    of all its members."""
    found: dict[str, Member] = {}
    for kind in alternatives(annotation):
        members = _members_of_class(typing.get_origin(kind) or kind)
        if members is None:
            return None
        for name, member in members.items():
            differs = found.setdefault(name, member).annotation != member.annotation
            if differs:
                found[name] = Member(member.path, Any)
    return found


def alternatives(annotation: Any) -> list[Any]:
    """Return the types that a value can have, without None and without wrappers."""
    origin, arguments = typing.get_origin(annotation), typing.get_args(annotation)
    if origin is UnionType:
        return [kind for one in arguments if one is not NoneType for kind in alternatives(one)]
    if origin is Annotated:
        return alternatives(arguments[0])
    if isinstance(annotation, type) and issubclass(annotation, pydantic.RootModel):
        return alternatives(annotation.model_fields["root"].annotation)
    if isinstance(annotation, typing.NewType):
        return alternatives(annotation.__supertype__)
    is_alias = type(annotation).__name__ == "TypeAliasType"
    return alternatives(annotation.__value__) if is_alias else [annotation]


def _members_of_class(kind: Any) -> Mapping[str, Member] | None:
    if kind in (Any, object) or not isinstance(kind, type):
        return None
    if hasattr(kind, "__pydantic_fields__"):
        config = getattr(kind, "model_config", None) or getattr(kind, "__pydantic_config__", {})
        by_name = bool(config.get("populate_by_name") or config.get("validate_by_name"))
        return {
            name: Member(_json_path(name, field, by_name=by_name), field.annotation)
            for name, field in kind.__pydantic_fields__.items()
        }
    if dataclasses.is_dataclass(kind):
        hints = _hints(kind)
        return {one.name: Member(one.name, hints[one.name]) for one in dataclasses.fields(kind)}
    if hasattr(kind, "__required_keys__"):  # a TypedDict
        return {name: Member(name, hint) for name, hint in _hints(kind).items()}
    if issubclass(kind, tuple) and hasattr(kind, "_fields"):  # which is a list in JSON
        hints = _hints(kind)
        return {name: Member(str(at), hints.get(name, Any)) for at, name in enumerate(kind._fields)}
    return None if issubclass(kind, Mapping) else {}


def _hints(kind: type) -> Mapping[str, Any]:
    try:
        return typing.get_type_hints(kind)
    except NameError:  # a class that is local to a function: only the names are known
        names = [name for base in kind.__mro__ for name in written_annotations(base)]
        return dict.fromkeys(names, Any)


def _json_path(name: str, field: FieldInfo, *, by_name: bool) -> str:
    """Return where `ValueType.write` puts a field: in its usual place if the model reads it from
    there, and otherwise where the model expects it."""
    alias, usual = field.validation_alias or name, field.serialization_alias or name
    choices = alias.choices if isinstance(alias, pydantic.AliasChoices) else [alias]
    paths = [one if isinstance(one, str) else ".".join(map(str, one.path)) for one in choices]
    return usual if usual in paths or (by_name and usual == name) else paths[0]


def _is_behaviour(annotation: Any, name: str) -> bool:
    """Return whether a name is a method or a property of a type, which only a value can run."""
    members = members_of(annotation)
    if members is None or name in members:
        return False
    return any(hasattr(typing.get_origin(one) or one, name) for one in alternatives(annotation))
