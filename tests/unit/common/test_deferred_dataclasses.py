"""The classes of `coord.common.records` behave like the standard ones."""

from __future__ import annotations

import copy
import dataclasses
import inspect
import pickle
import pprint
import typing
from collections.abc import Hashable
from dataclasses import KW_ONLY, InitVar, field
from typing import ClassVar, Generic, TypeVar

import pydantic
import pytest

from coord.client import Rate
from coord.common import records


def declared(decorator):
    @decorator
    class Order:
        UNIT: ClassVar[str] = "kg"
        name: str
        parts: tuple[int, ...] = field(default_factory=tuple)
        secret: str = field(default="", repr=False, compare=False)
        version: int = field(default=3, init=False)
        _: KW_ONLY
        check: InitVar[bool] = True

        def __post_init__(self, check):
            if check and not self.name:
                raise ValueError("no name")

    return Order


def with_plain_fields(decorator):
    @decorator
    class Order(Generic[TypeVar("T")]):
        name: str
        parts: tuple[int, ...] = field(default_factory=tuple)
        secret: Hashable = field(default="", repr=False, compare=False)

        def __post_init__(self):
            if not self.name:
                raise ValueError("no name")

    return Order


def extended(kind):
    frozen = kind.__dataclass_params__.frozen
    return dataclasses.make_dataclass("Rush", [("fee", int, 1)], bases=(kind,), frozen=frozen)


USES = {
    "create": lambda kind: kind("a", (1,), "hidden"),
    "omit an argument": lambda kind: kind(),
    "post init": lambda kind: kind(""),
    "keyword only": lambda kind: kind("", check=False),
    "compare": lambda kind: (kind("a") == kind("a", secret="x"), kind("a") != kind("b")),
    "hash": lambda kind: hash(kind("a")),
    "hashable": lambda kind: issubclass(kind, Hashable),
    "assign": lambda kind: setattr(kind("a"), "name", "b"),
    "delete": lambda kind: delattr(kind("a"), "name"),
    "replace": lambda kind: dataclasses.replace(kind("a"), name="b"),
    "copy": lambda kind: copy.deepcopy(kind("a")),
    "pretty": lambda kind: pprint.pformat(kind("a"), width=10),
    "signature": lambda kind: (inspect.signature(kind), kind.__match_args__),
    "hints": lambda kind: typing.get_type_hints(kind.__init__),
    "document": lambda kind: (kind.__doc__, dir(kind), kind.__dataclass_params__),
    "extend": lambda kind: extended(kind)("a", fee=2),
    "inherit": lambda kind: type("Plain", (kind,), {})("a"),
    "validate": lambda kind: pydantic.TypeAdapter(kind).validate_python({"name": "a"}),
}


@pytest.mark.slow
@pytest.mark.parametrize("options", [{}, {"frozen": True}, {"eq": True, "order": True}], ids=str)
@pytest.mark.parametrize("use", USES)
@pytest.mark.parametrize("declare", [declared, with_plain_fields])
def test_the_first_use_matches_the_standard_class(declare, use, options):
    def outcome(module):
        kind = declare(module.dataclass(slots=True, **options))
        try:
            return repr(USES[use](kind))
        except (TypeError, ValueError, AttributeError) as error:
            return repr(error)

    assert outcome(records) == outcome(dataclasses)


def test_only_the_methods_in_use_are_generated():
    kind = declared(records.dataclass(slots=True))
    assert not inspect.isfunction(vars(kind)["__init__"])
    kind("a")
    assert inspect.isfunction(vars(kind)["__init__"])
    assert not inspect.isfunction(vars(kind)["__repr__"])


def test_a_class_keeps_its_own_methods():
    @records.dataclass(slots=True)
    class Token:
        text: str

        def __repr__(self):
            return "hidden"

    assert repr(Token("secret")) == "hidden"


def test_programs_can_pickle_frozen_values():
    assert pickle.loads(pickle.dumps(Rate(5, 1000))) == Rate(5, 1000)


TUPLE_USES = {
    "create": lambda kind: (kind(1), kind(end=3, start=2).length, kind(1) == (1, 9)),
    "omit an argument": lambda kind: kind(),
    "assign": lambda kind: setattr(kind(1), "start", 2),
    "add an attribute": lambda kind: setattr(kind(1), "other", 2),
    "make": lambda kind: kind._make([1, 2]).length,
    "make too long": lambda kind: kind._make([1, 2, 3]),
    "replace": lambda kind: kind(1)._replace(end=4).length,
    "as dict": lambda kind: kind(1)._asdict(),
    "copy": lambda kind: copy.deepcopy(kind(1)).length,
    "describe": lambda kind: (kind._fields, kind._field_defaults, kind.__match_args__),
    "hints": typing.get_type_hints,
    "inherit": lambda kind: (type("Wide", (kind,), {})(1), kind.__bases__),
}


@pytest.mark.parametrize("use", TUPLE_USES)
def test_the_first_use_matches_the_standard_named_tuple(use):
    def outcome(module):
        class Span(module.NamedTuple):
            start: int
            end: int = 9

            @property
            def length(self):
                return self.end - self.start

        try:
            return repr(TUPLE_USES[use](Span))
        except (TypeError, AttributeError) as error:
            return repr(error)

    assert outcome(records) == outcome(typing)


def test_a_default_cannot_slip_to_a_later_field():
    with pytest.raises(TypeError, match="must come last"):

        class Span(records.NamedTuple):
            start: int = 0
            end: int

    @records.dataclass(slots=True)
    class Range:
        start: int = 0
        end: int

    with pytest.raises(TypeError, match="must come last"):
        Range(1)
