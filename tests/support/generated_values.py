"""Generated annotations with values, and a comparison that does not use the serializer."""

from __future__ import annotations

import dataclasses
import enum
from datetime import UTC, date, datetime, timedelta
from decimal import Decimal
from pathlib import Path
from typing import Annotated, Any, NamedTuple, TypedDict
from uuid import UUID

import pydantic
from hypothesis import strategies as st
from pydantic import AliasChoices, AliasPath, BaseModel, Field, SecretStr
from pydantic.alias_generators import to_camel


class Colour(enum.StrEnum):
    RED = "red"


class Kind(NamedTuple):
    """An annotation and its values. Those of a `lossy` kind may be refused."""

    annotation: Any
    values: st.SearchStrategy
    lossy: bool = False


_TEXTS = st.sampled_from(["", "red", "2030-01-02", "7", "NaN", 'ü\n"', "a/b"])
_KEYS = [
    Kind(str, _TEXTS),
    Kind(int, st.integers()),
    Kind(date, st.dates()),
    Kind(UUID, st.uuids()),
    Kind(Colour, st.just(Colour.RED)),
]
_LEAVES = [
    *_KEYS,
    Kind(bool, st.booleans()),
    Kind(float, st.floats(allow_nan=False, allow_infinity=False)),
    Kind(float, st.sampled_from([float("inf"), float("nan")]), lossy=True),
    Kind(datetime, st.datetimes(timezones=st.sampled_from([None, UTC]))),
    Kind(timedelta, st.timedeltas(timedelta(days=-9), timedelta(days=999))),
    Kind(Decimal, st.decimals(-99, 99, places=3)),
    Kind(Path, _TEXTS.map(Path)),
    Kind(str | date, _TEXTS | st.dates(), lossy=True),
]
_FIELDS = [
    lambda name: Field(),
    lambda name: Field(alias=f"{name}A"),
    lambda name: Field(validation_alias=f"{name}V"),
    lambda name: Field(serialization_alias=f"{name}S"),
    lambda name: Field(validation_alias=AliasChoices(AliasPath(f"{name}P", 1, "x"), "other")),
    lambda name: Field(exclude=True),
]
_CONFIGS = [{}, {"alias_generator": to_camel}, {"extra": "forbid"}, {"populate_by_name": True}]


@st.composite
def _records(draw, inner):
    parts = dict(
        zip(["dry_run", "order"], draw(st.lists(inner, min_size=1, max_size=2)), strict=False)
    )
    lossy = any(one.lossy for one in parts.values())
    values = st.fixed_dictionaries({name: one.values for name, one in parts.items()})
    plain = {name: one.annotation for name, one in parts.items()}
    marked = {
        name: Annotated[one, draw(st.sampled_from(_FIELDS))(name)] for name, one in plain.items()
    }
    style = draw(st.sampled_from(["model", "model", "dataclass", "dict", "tuple"]))
    if style == "model":
        fields = {name: (one, ...) for name, one in marked.items()}
        config = draw(st.sampled_from(_CONFIGS))
        cls = pydantic.create_model("Model", __config__=config, **fields)
        made = values.map(lambda given: _model(cls, given))
    else:
        cls = {
            "dataclass": lambda: dataclasses.make_dataclass("Data", [*marked.items()]),
            "dict": lambda: TypedDict("Typed", plain),
            "tuple": lambda: NamedTuple("Named", [*plain.items()]),
        }[style]()
        made = values.map(lambda given: cls(**given))
    if style in {"model", "dataclass"} and draw(st.sampled_from([False, False, True])):
        sub = type("Sub", (cls,), {})
        build = (
            (lambda given: _model(sub, given)) if style == "model" else lambda given: sub(**given)
        )
        # Alone, the base class drops the subclass. In a union, both have the same JSON.
        return Kind(draw(st.sampled_from([cls, cls | sub])), values.map(build), lossy=True)
    return Kind(cls, made, lossy)


def _model(cls, given):
    model = cls.model_construct()
    vars(model).update(given)
    return model


def _containers(inner):
    def few(one):
        return st.lists(one.values, max_size=2)

    return st.one_of(
        _records(inner),
        _records(inner),
        inner.map(lambda one: Kind(list[one.annotation], few(one), one.lossy)),
        inner.map(lambda one: Kind(tuple[one.annotation, ...], few(one).map(tuple), one.lossy)),
        inner.map(lambda one: Kind(one.annotation | None, one.values | st.none(), one.lossy)),
        st.sampled_from(_KEYS).map(lambda one: Kind(set[one.annotation], few(one).map(set))),
        st.builds(
            lambda key, one: Kind(
                dict[key.annotation, one.annotation],
                st.dictionaries(key.values, one.values, max_size=2),
                one.lossy,
            ),
            st.sampled_from(_KEYS),
            inner,
        ),
        st.builds(
            lambda a, b: Kind(a.annotation | b.annotation, a.values | b.values, lossy=True),
            inner,
            inner,
        ),
    )


_SECRETS = st.just(Kind(SecretStr, _TEXTS.map(SecretStr)))
_KINDS = st.recursive(st.sampled_from(_LEAVES) | _SECRETS, _containers, max_leaves=5)
CASES = _KINDS.flatmap(lambda kind: st.tuples(st.just(kind), kind.values))
"""A kind and one of its values."""


def same(one, other):
    """Return whether two values are equal and have the same types throughout."""
    if type(one) is not type(other):
        return {type(one), type(other)} == {Colour, str} and one == other
    if isinstance(one, BaseModel) or dataclasses.is_dataclass(one):
        return same(vars(one), vars(other))
    if isinstance(one, dict):
        return same(set(one), set(other)) and all(same(one[key], other[key]) for key in one)
    if isinstance(one, set):
        return len(one) == len(other) and all(any(same(a, b) for b in other) for a in one)
    if isinstance(one, list | tuple):
        return len(one) == len(other) and all(map(same, one, other, strict=False))
    return one == other
