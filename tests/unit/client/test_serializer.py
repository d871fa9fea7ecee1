"""An annotated value arrives equal, or its sender gets an error that names the field."""

from __future__ import annotations

import asyncio
import json
from collections import OrderedDict, defaultdict, deque
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field
from datetime import date, datetime
from pathlib import Path
from typing import Annotated, Any, Generic, Literal, NamedTuple, TypeVar
from uuid import uuid4
from zoneinfo import ZoneInfo

import pydantic
import pytest
from hypothesis import given, settings
from pydantic import (
    AfterValidator,
    Base64Bytes,
    BaseModel,
    BeforeValidator,
    ConfigDict,
    Field,
    Json,
    PlainSerializer,
    PrivateAttr,
    RootModel,
    SecretStr,
    computed_field,
    field_validator,
)
from pydantic_core import to_json
from typing_extensions import TypedDict

from agentnode import Results
from coord.client.serializer.typed import ValueType, write_by_class
from coord.client.tasks.emitted import encode
from coord.client.values import data_of
from tests.support.generated_values import CASES, Colour, same

T = TypeVar("T")


@dataclass
class Approve:
    order: int


@dataclass
class Reject:
    order: int


class Message(BaseModel):
    text: str


class ToolCall(Message):
    tool: str = "grep"


class Login(BaseModel):
    password: SecretStr


class Flags(BaseModel):
    dry_run: bool = Field(False, validation_alias="dryRun")


class Camel(BaseModel):
    dry_run: bool = Field(False, serialization_alias="dryRun")


class Cached(BaseModel):
    id: str = Field(default_factory=lambda: uuid4().hex)
    price: float = 0
    notes: dict[str, Any] = {}
    _cache: object = PrivateAttr(default_factory=object)


class Sloppy(BaseModel):
    name: str = None


class Area(BaseModel):
    model_config = ConfigDict(extra="forbid")
    side: int

    @computed_field
    @property
    def area(self) -> int:
        return self.side**2


class Doubling(BaseModel):
    count: int

    @field_validator("count")
    @classmethod
    def double(cls, count):
        return 2 * count


class Encoded(BaseModel):
    data: Base64Bytes
    parsed: Json[list[int]]


class Score(BaseModel):
    score: float | None


class Tree(BaseModel):
    login: Login | None = None
    children: list[Tree] = []


class Box(BaseModel, Generic[T]):
    item: T


class Cat(BaseModel):
    kind: Literal["cat"] = "cat"


class Dog(BaseModel):
    kind: Literal["dog"] = "dog"


@dataclass
class Loose:
    price: float
    tags: list[str]
    message: Message


@dataclass
class Stamped:
    id: str = field(init=False, default_factory=lambda: uuid4().hex)


class Summary(TypedDict):
    title: str


class Point(NamedTuple):
    x: int
    y: int = 0


Hex = Annotated[int, BeforeValidator(lambda text: int(str(text), 16)), PlainSerializer(hex)]
Pet = Annotated[Cat | Dog, Field(discriminator="kind")]
LOGIN = Login(password="open sesame")
DAY = date(2030, 1, 2)
REPEATED_HOUR = datetime(2030, 10, 27, 2, 30, tzinfo=ZoneInfo("Europe/Berlin"))


@pytest.mark.slow
@settings(max_examples=100)
@given(CASES)
def test_generated_values(case):
    kind, value = case
    value_type = ValueType(kind.annotation)
    try:
        released = to_json(value)
        worked = same(value_type.read(released), value) and b"Infinity" not in released
    except ValueError:
        worked = False
    try:
        data = value_type.write(value)
    except ValueError:
        assert kind.lossy
        assert not worked
    else:
        assert same(value_type.read(data), value)
        assert not worked or data == released


@pytest.mark.parametrize(
    ("annotation", "value"),
    [
        (Login, LOGIN),
        (Flags, Flags(dryRun=True)),
        (Camel, Camel(dry_run=True)),
        (Sloppy, Sloppy()),
        (Area, Area(side=2)),
        (Encoded, Encoded(data=b"/w==", parsed="[1]")),
        (Hex, 16),
        (Tree, Tree(children=[Tree(login=LOGIN)])),
        (Box[SecretStr], Box[SecretStr](item="a")),
        (RootModel[list[Login]], RootModel[list[Login]]([LOGIN])),
        (Sequence[Login], [LOGIN]),
        (deque[Login], deque([LOGIN])),
        (set[SecretStr], {SecretStr("a")}),
        (list[Pet], [Dog(), Cat()]),
        (list[Message | ToolCall], [ToolCall(text="a"), Message(text="b")]),
        (pydantic.Secret[date], pydantic.Secret[date](DAY)),
    ],
)
def test_values_that_arrive_equal(annotation, value):
    kind = ValueType(annotation)
    assert same(kind.read(kind.write(value)), value)


@pytest.mark.parametrize(
    ("annotation", "value"),
    [
        (float, 1),
        (float | str, 1),
        (list[int], (1, 2)),
        (set[int], [1, 1]),
        (set[date], ["2030-01-02"]),
        (Point, (1,)),
        (str, Path("a")),
        (str, Colour.RED),
        (Colour | str, Colour.RED),
        (date, "2030-01-02"),
        (datetime, REPEATED_HOUR),
        (SecretStr, "a"),
        (Message, {"text": "a", "unknown": 1}),
        (Message | None, {"text": "a"}),
        (Cat | Dog, {"kind": "dog"}),
        (Cached, {"price": 1}),
        (Cached, Cached(notes={"at": DAY, "pair": (1, 2), "gap": float("nan")})),
        (Doubling, {"count": 1}),
        (Loose, Loose(1, ("a",), {"text": "a"})),
        (Box[int], Box(item=1)),
        (dict, {1: DAY, "login": LOGIN}),
        (dict[str, Any], Message(text="a")),
        (dict[str, int], OrderedDict(a=1)),
        (dict[str, int] | str, defaultdict(int, a=1)),
        (Annotated[str, AfterValidator(str.strip)], " a"),
        (Annotated[list[int], AfterValidator(sorted)], [2, 1]),
        (Iterable[int], [1]),
        (Any, LOGIN),
    ],
)
def test_ordinary_conversions_keep_their_bytes(annotation, value):
    assert ValueType(annotation).write(value) == to_json(value)


@pytest.mark.parametrize(
    ("annotation", "value", "error"),
    [
        (Approve | Reject, Reject(7), "the value is a Reject.*Approve.*Literal"),
        (Approve, Reject(7), "is a Reject, but would arrive as a Approve"),
        (list[Message], [ToolCall(text="a")], r"field '\[0\]' is a ToolCall.*name ToolCall"),
        (dict[str, str | date], {"due": DAY}, "field 'due' is a date"),
        (Doubling, Doubling(count=1), "field 'count' would arrive changed"),
        (Stamped, Stamped(), "field 'id' is not sent"),
        (Summary, {"title": "a", "body": "b"}, "field 'body' would be dropped"),
        (Score, Score(score=float("nan")), "field 'score' has no JSON form.*use None"),
        (dict, {"a": [float("nan")]}, r"field 'a\[0\]' has no JSON form"),
        (Message, {"text": SecretStr("a")}, "field 'text' is a SecretStr.*get_secret_value"),
        (float, 2**53 + 1, "would arrive changed"),
        (dict[Any, int], {1: 1, "1": 2}, "would arrive with other keys"),
        (Message, {}, r'Field required at \["text"\]: fix the value'),
    ],
)
def test_values_that_are_refused(annotation, value, error):
    with pytest.raises(ValueError, match=error):
        ValueType(annotation).write(value)


def test_a_dict_for_a_model_may_use_field_names_and_secrets():
    for annotation, value, expected in [
        (Flags, {"dry_run": True}, Flags(dryRun=True)),
        (Login, {"password": LOGIN.password}, LOGIN),
    ]:
        kind = ValueType(annotation)
        assert kind.read(kind.write(value)) == expected


@pytest.mark.parametrize("given", [list, Results])
def test_results_of_a_map_given_by_hand(given):
    kind = ValueType(Results[Login])
    results = kind.read(kind.write(given([LOGIN, None])))
    assert (asyncio.run(results.all(skip_failed=True)), results.total) == ([LOGIN], 2)


def test_results_of_a_type_that_builds_its_own_schema():
    kind = ValueType(Results[SecretStr])
    (secret,) = kind.read(kind.write([SecretStr("sesame")]))
    assert secret.get_secret_value() == "sesame"


def test_other_readers_still_find_the_serialization_alias():
    assert json.loads(ValueType(Camel).write(Camel(dry_run=True)))["dryRun"] is True


def test_an_iterator_is_never_sent_empty():
    kind = ValueType(list[Login])
    assert kind.read(kind.write(iter([LOGIN]))) == [LOGIN]
    assert ValueType(dict[str, list[int]]).write({"a": iter([1])}) == b'{"a":[1]}'
    with pytest.raises(ValueError, match="field 'a' is an iterator"):
        ValueType(dict[str, list[int]]).write({"a": iter(["wrong"])})


def test_a_circular_value_is_refused():
    tree = Tree()
    tree.children.append(tree)
    for write in (ValueType(Tree).write, ValueType(Any).write, write_by_class):
        with pytest.raises(ValueError, match=r"[cC]ircular"):
            write(tree)


def test_the_order_of_a_union_is_not_lost_in_the_cache():
    assert ValueType(Approve | Reject).read(b'{"order": 7}') == Approve(7)
    assert ValueType(Reject | Approve).read(b'{"order": 7}') == Reject(7)


def test_a_receiver_does_not_guess():
    with pytest.raises(ValueError, match=r"field '\[0\]' could be a Approve or a Reject"):
        ValueType(list[Approve | Reject | None]).receive(data_of([Reject(7)]))
    with pytest.raises(ValueError, match="field 'password' is a masked secret"):
        ValueType(Login).receive(to_json(LOGIN))
    for value in (Message(text="a"), ToolCall(text="a"), Dog(), LOGIN):
        kind = ValueType(Message | ToolCall | Cat | Dog | Login)
        assert same(kind.receive(data_of(value)), value)


def test_plain_signals_and_output_keep_their_bytes():
    value = {"a": [1, "ü"]}
    assert data_of(value) == encode(value).data == json.dumps(value).encode()


def test_output_masks_secrets():
    assert json.loads(encode([LOGIN, Approve(7)]).data) == [{"password": "*" * 10}, {"order": 7}]
