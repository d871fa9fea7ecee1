"""Types and values that versions of Python represent differently, for `in_flight_values.py`.

The recorded journals need everything here to stay as it is. Annotations are evaluated on purpose,
and the old spellings of types are the point."""

# ruff: noqa: UP006, UP007, UP035, UP042, UP045
import argparse
import array
import collections
import collections.abc
import enum
import functools
import hashlib
import http
import io
import ipaddress
import json
import logging
import operator
import random
import re
import string
import subprocess
import typing
import urllib.parse
from dataclasses import dataclass, field
from datetime import UTC, date, datetime, time, timedelta
from decimal import Decimal
from email.message import EmailMessage
from fractions import Fraction
from pathlib import Path, PurePosixPath, PureWindowsPath
from types import MappingProxyType, SimpleNamespace
from typing import (
    Annotated,
    Any,
    Dict,
    Generic,
    List,
    Literal,
    NamedTuple,
    NewType,
    NotRequired,
    Optional,
    Protocol,
    Tuple,
    Type,
    TypedDict,
    TypeVar,
    Union,
)
from uuid import UUID
from xml.etree.ElementTree import Element
from zoneinfo import ZoneInfo

import pydantic

T = TypeVar("T")
UserId = NewType("UserId", int)


class Color(enum.Enum):
    RED = "red"


class Size(enum.IntEnum):
    LARGE = 3


class Tone(enum.StrEnum):
    WARM = "warm"


class Mixed(str, enum.Enum):
    ONE = "one"


class Access(enum.Flag):
    READ = 1
    WRITE = 2


class Address(TypedDict):
    city: str
    floor: NotRequired[Optional[int]]


class Point(NamedTuple):
    x: int
    y: Optional[int] = None


class Readable(Protocol):
    def read(self) -> str: ...


@dataclass
class Order:
    item: str
    folder: Path = Path("orders")
    color: Color = Color.RED
    note: Optional[str] = None
    lines: List[int] = field(default_factory=list)


@dataclass(frozen=True)
class Box(Generic[T]):
    content: T


class Invoice(pydantic.BaseModel):
    total: Union[int, Decimal]
    file: Path | None = None
    lines: Optional[List[int]] = None


class Page(pydantic.BaseModel, Generic[T]):
    items: list[T]


class Parser:
    def __init__(self, schema: Any) -> None:
        self.schema = schema

    def parse(self) -> str:
        return "parsed"


class RefusedError(Exception):
    pass


def _mail() -> EmailMessage:
    mail = EmailMessage()
    mail["To"] = "ada@example.org"
    mail.set_content("Hello")
    return mail


def _with_local_annotation() -> Any:
    kind, limit = Decimal, 3

    def clip() -> int:
        found: kind = limit
        return found

    return clip


def _with_inner_annotation() -> Any:
    kind, limit = Decimal, 3

    def clip() -> Any:
        def inner(value: kind) -> int:
            return limit

        return inner

    return clip


def _with_comprehension() -> Any:
    factor, offset = 2, 1
    return lambda: [one * factor + offset for one in range(3)]


def _of_local_class() -> Any:
    rate = 2

    class Local:
        size: int = 1

        def scaled(self) -> int:
            return super().__sizeof__() * rate

    return Local().scaled


TYPES: dict[str, Any] = {
    "Optional[int]": Optional[int],
    "Optional[Invoice]": Optional[Invoice],
    "Union[int, str]": Union[int, str],
    "Union[int, str, None]": Union[int, str, None],
    "Union[None, bytes]": Union[None, bytes],
    "int | None": int | None,
    "int | str": int | str,
    "Invoice | None": Invoice | None,
    "List[int] | None": List[int] | None,
    "Literal | None": Literal["a"] | None,
    "both spellings": [Optional[int], int | None, Union[int, str], int | str],
    "many optionals": {f"field{one}": Optional[int] for one in range(20)},
    "Optional": Optional,
    "Union": Union,
    "List": List,
    "List[int]": List[int],
    "List[Optional[int]]": List[Optional[int]],
    "list[int]": list[int],
    "list[int | None]": list[int | None],
    "Dict[str, int]": Dict[str, int],
    "Tuple[int, ...]": Tuple[int, ...],
    "Type[Order]": Type[Order],
    "type[Order]": type[Order],
    "Literal": Literal["a", 1],
    "Annotated[int]": Annotated[int, pydantic.Field(gt=0)],
    "Annotated[Optional]": Annotated[Optional[int], "note"],
    "Annotated[int | None]": Annotated[int | None, "note"],
    "Annotated[list]": Annotated[list[int], "note"],
    "Annotated[Order]": Annotated[Order, "note"],
    "typing.Callable": typing.Callable[[int], str],
    "abc.Callable": collections.abc.Callable[[int], str],
    "abc.Sequence": collections.abc.Sequence[int],
    "Any": Any,
    "NoneType": type(None),
    "TypeVar": T,
    "NewType": UserId,
    "ForwardRef": typing.ForwardRef("Order"),
    "TypedDict": Address,
    "NamedTuple": Point,
    "Protocol": Readable,
    "dataclass": Order,
    "Box[int]": Box[int],
    "model": Invoice,
    "Page[int]": Page[int],
    "Page[Optional[int]]": Page[Optional[int]],
    "Page[str | None]": Page[str | None],
    "Page[Union[int, str]]": Page[Union[int, str]],
    "Page[List[int]]": Page[List[int]],
    "enum": Color,
    "Path": Path,
    "re.error": re.error,
    "TypeAdapter": pydantic.TypeAdapter(Optional[int]),
}

VALUES: dict[str, Any] = {
    "members": [Color.RED, Size.LARGE, Tone.WARM, Mixed.ONE, Access.READ | Access.WRITE],
    "library members": [http.HTTPStatus.NOT_FOUND, http.HTTPMethod.GET, re.IGNORECASE | re.DOTALL],
    "paths": [Path("a/../b.txt"), Path("/"), PurePosixPath("//a/./b/"), PureWindowsPath("C:/a/b")],
    "times": [date(2026, 1, 2), time(3, 4), datetime(2026, 1, 2, tzinfo=UTC), timedelta(-1, 5)],
    "zones": [UTC, ZoneInfo("Europe/Berlin")],
    "numbers": [Decimal("19.90"), 2**70, 0.1, 1e22, -0.0, UUID(int=7)],
    "other numbers": [Fraction(1, 3), 1 + 2j, range(3), slice(1, None)],
    "addresses": [ipaddress.ip_address(one) for one in ("192.0.2.1", "2001:db8::1")],
    "networks": [ipaddress.ip_network(one) for one in ("192.0.2.0/24", "2001:db8::/32")],
    "mapped address": ipaddress.ip_address("::ffff:192.0.2.1"),
    "mapped network": ipaddress.ip_network("::ffff:192.0.2.0/120"),
    "sets": [{"b", "a"}, frozenset({Color.RED, 1}), b"\xff", bytearray(b"a")],
    "collections": [
        collections.OrderedDict(b=1, a=2),
        collections.Counter("aab"),
        collections.defaultdict(list, a=[1]),
        collections.deque([1], 3),
    ],
    "wrappers": [collections.ChainMap({"a": 1}), MappingProxyType({"a": 1}), {"a": 1}.keys()],
    "namespaces": [SimpleNamespace(a=1), argparse.Namespace(a=1)],
    "typed dict": Address(city="Oslo"),
    "named tuples": [Point(1), urllib.parse.urlsplit("https://example.org/a?b")],
    "data class": Order("tea", Path("/srv/orders"), lines=[1]),
    "generic data class": Box[int](1),
    "type in a data class": Box(Optional[int]),
    "type in an object": Parser(Union[int, str]),
    "type in a bound object": Parser(Optional[int]).parse,
    "type in a partial": functools.partial(isinstance, 1, Optional[int]),
    "type as a key": {Optional[int]: "number", str: "text"},
    "types in a long list": [Box(Optional[int]) for _ in range(70)],
    "model instance": Invoice(total=3, file=Path("a.pdf"), lines=[1]),
    "generic model": Page[int](items=[1]),
    "generic model of a union": Page[Optional[int]](items=[None]),
    "pattern": re.compile("a+", re.IGNORECASE),
    "getters": [operator.itemgetter(1), operator.attrgetter("a"), operator.methodcaller("b", 1)],
    "functions": [len, str.upper, json.dumps, Path.read_text, Path("a").exists, "a".upper],
    "buffers": [io.StringIO("a"), io.BytesIO(b"a"), array.array("i", [1])],
    "hashes": [hashlib.sha256(b"a"), hashlib.blake2b(b"a")],
    "documents": [string.Template("$a"), Element("a", b="c"), _mail()],
    "generator": random.Random(1),
    "logger": logging.getLogger("samples"),
    "exceptions": [RefusedError("no"), KeyError("a"), OSError(2, "missing")],
    "renamed exception": re.error("bad"),
    "local annotation": _with_local_annotation(),
    "inner annotation": _with_inner_annotation(),
    "comprehension": _with_comprehension(),
    "local class": _of_local_class(),
}

# The annotation of a result, and a value of that type.
RESULTS: dict[str, tuple[Any, Any]] = {
    "Optional[Order]": (Optional[Order], Order("tea", note="hot")),
    "Union[Order, Invoice]": (Union[Order, Invoice], Invoice(total=Decimal("2.50"))),
    "Invoice | None": (Invoice | None, Invoice(total=1, file=Path("a.pdf"))),
    "List[Path]": (List[Path], [Path("a/b")]),
    "Dict[Color, Size]": (Dict[Color, Size], {Color.RED: Size.LARGE}),
    "Literal": (Literal["a", 1], 1),
    "Annotated": (Annotated[Optional[datetime], "note"], datetime(2026, 1, 2, tzinfo=UTC)),
    "TypedDict": (Address, {"city": "Oslo", "floor": None}),
    "NamedTuple": (Point, Point(1)),
    "Box[UUID]": (Box[UUID], Box(UUID(int=7))),
    "Page[Optional[int]]": (Page[Optional[int]], Page[Optional[int]](items=[1, None])),
    "Flag": (Access, Access.READ | Access.WRITE),
}

# What a step does to fail. Later versions have renamed these classes or reworded their messages.
FAILURES: dict[str, tuple[type[Exception], Any]] = {
    "re.error": (re.error, functools.partial(re.compile, "(")),
    "JSONDecodeError": (json.JSONDecodeError, functools.partial(json.loads, "[1,]")),
    "ZeroDivisionError": (ZeroDivisionError, functools.partial(operator.mod, 1, 0)),
    "FileNotFoundError": (FileNotFoundError, Path("/missing/file").read_text),
    "UnicodeDecodeError": (UnicodeDecodeError, b"\xff".decode),
    "ValidationError": (pydantic.ValidationError, functools.partial(Invoice, total=None)),
    "CalledProcessError": (
        subprocess.CalledProcessError,
        subprocess.CompletedProcess(["make"], 2).check_returncode,
    ),
}
