"""`coord.records.dataclass` is indistinguishable from the standard decorator."""

from __future__ import annotations

import copy
import dataclasses
import inspect
import pickle
import pprint
from collections.abc import Hashable
from dataclasses import KW_ONLY, InitVar, field
from typing import ClassVar

import pydantic
import pytest

from coord import records
from coord.client import Rate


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
    "document": lambda kind: (kind.__doc__, dir(kind), kind.__dataclass_params__),
    "extend": lambda kind: extended(kind)("a", fee=2),
    "inherit": lambda kind: type("Plain", (kind,), {})("a"),
    "validate": lambda kind: pydantic.TypeAdapter(kind).validate_python({"name": "a"}),
}


@pytest.mark.parametrize("options", [{}, {"frozen": True}, {"eq": True, "order": True}], ids=str)
@pytest.mark.parametrize("use", USES)
def test_the_first_use_matches_the_standard_class(use, options):
    def outcome(module):
        kind = declared(module.dataclass(slots=True, **options))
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
