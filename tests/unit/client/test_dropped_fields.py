"""Which fields of stored data a type would drop."""

import dataclasses
import json
from datetime import date
from typing import Annotated, Any, Literal, TypedDict

import pydantic
import pytest
from pydantic import (
    AliasChoices,
    AliasPath,
    BaseModel,
    BeforeValidator,
    ConfigDict,
    Field,
    RootModel,
    computed_field,
    model_serializer,
    model_validator,
)

from coord.client.serializer.dropping import dropped_fields, renamed_fields
from coord.client.serializer.typed import ValueType


class Model(BaseModel):
    n: int = 0


@dataclasses.dataclass(slots=True)
class Data:
    n: int = 0


@pydantic.dataclasses.dataclass
class Checked:
    n: int = 0


class Typed(TypedDict, total=False):
    n: int


class Open(Model):
    model_config = ConfigDict(extra="allow")


class Custom(Model):
    def __init__(self, **data):
        super().__init__(**data)


class Tree(Model):
    parts: list[Tree] = []


class Binary(Model):
    data: bytes = b""
    day: date | None = None


class Computed(Model):
    @computed_field
    @property
    def twice(self) -> int:
        return 2 * self.n


class Versioned(Model):
    @model_serializer(mode="wrap")
    def with_version(self, usual):
        return {**usual(self), "version": 2}


class Aliased(BaseModel):
    n: int = Field(0, validation_alias=AliasChoices("n", "old", AliasPath("box", "n")))


class Moving(Model):
    @model_validator(mode="before")
    @classmethod
    def migrate(cls, data):
        return {"n": data.pop("old"), **data} if "old" in data else data


class Copying(Model):
    part: Model | None = None

    @model_validator(mode="wrap")
    @classmethod
    def migrate(cls, data, handler, info):
        data = dict(data)
        data["n"] = data.get("old", data.get("n", 0))
        return handler(data)


class Cat(Model):
    kind: Literal["cat"]
    lives: int


class Dog(Model):
    kind: Literal["dog"] = "dog"


Pet = Annotated[Cat | Dog, Field(discriminator="kind")]
Converted = Annotated[Model, BeforeValidator(lambda data: {"n": data["old"]})]
OLD = {"n": 1, "old": 2}
CAT = {"kind": "cat", "lives": 9}


@pytest.mark.parametrize(
    ("kind", "data", "expected"),
    [
        *[(one, OLD, ["old"]) for one in (Model, Data, Checked, Typed, Custom, Model | None)],
        *[(one, OLD, []) for one in (Open, dict, dict[str, int], Any)],
        (Model, {}, []),
        (list[Data], [{"n": 1}, OLD], ["old"]),
        (dict[str, tuple[int, Typed]], {"a": [1, OLD]}, ["old"]),
        (RootModel[list[Model]], [OLD], ["old"]),
        (Tree, {"parts": [{"parts": [{"b": 1, "a": None}]}]}, ["a", "b"]),
        (Binary, {"data": {"$base64": "/w=="}, "day": "2026-01-02", "old": 1}, ["old"]),
        (list[Computed], [{"n": 1, "twice": 2}], []),
        (Computed, {**OLD, "twice": 2}, ["old"]),
        (Versioned, {"n": 1, "version": 1}, []),
        (Aliased, {"old": 0}, []),
        (Aliased, {"box": {"n": 1}}, []),
        (Aliased, {"old": 1, "older": 1}, ["older"]),
        *[(one, {"old": 0}, []) for one in (Moving, Copying, Converted)],
        *[(one, {"old": 1, "other": 1}, ["other"]) for one in (Moving, Copying)],
        (Copying, {"old": 1, "part": {"old": 2}}, ["old"]),
        *[(one, CAT, []) for one in (Pet, Cat | Dog, Dog | Cat | str)],
        *[(one, {**CAT, "old": 1}, ["old"]) for one in (Pet, Cat | Dog, Dog | Cat | str)],
        (Cat | Dog, {"kind": "dog", "lives": 1}, ["lives"]),
    ],
)
@pytest.mark.parametrize("strict", [True, False])
def test_dropped_fields(kind, data, expected, strict):
    assert dropped_fields(ValueType(kind, strict=strict), json.dumps(data).encode()) == expected


@pytest.mark.parametrize(
    ("kind", "data", "expected"),
    [
        *[(one, {"old": 2}, ["old"]) for one in (Model, Data, Checked, Custom, Model | None)],
        *[(one, OLD, []) for one in (Model, Data, Checked, Custom, Typed)],
        *[(one, {"old": 2}, []) for one in (Aliased, Moving, Open)],
        (Model, {}, []),
        (dict[str, list[Data]], {"a": [{"old": 2}]}, ["old"]),
        (Tree, {"parts": [{**OLD, "parts": []}]}, []),
        (Tree, {**OLD, "parts": [{"older": 1, "parts": []}]}, ["older"]),
        *[(one, {**CAT, "old": 1}, ["old"]) for one in (Pet, Cat | Dog)],
        *[(one, {**CAT, **OLD}, []) for one in (Pet, Cat | Dog)],
    ],
)
def test_renamed_fields(kind, data, expected):
    assert renamed_fields(ValueType(kind, strict=False), json.dumps(data).encode()) == expected


def test_a_replacement_that_has_the_field_loses_nothing():
    assert dropped_fields(ValueType(Model), b'{"old":1,"older":1}', b'{"old":2}') == ["older"]


def test_the_check_leaves_the_type_unchanged():
    kind = ValueType(Custom)
    assert dropped_fields(kind, b'{"old":1}') == ["old"]
    assert kind.read(b'{"old":1}') == Custom(old=1) == Custom()
