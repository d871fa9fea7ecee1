"""What a builder hands out before there is a workflow: names of things to come.

    pages.after(plan, other.failed)
    publish.when((plan.facts["pages"] >= 10) & ok.approved)

None of them has a value, and whoever uses one as if it had is told so.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any, Final, NoReturn

_OPERATORS: Final = (
    "add radd sub rsub mul rmul truediv rtruediv floordiv mod rmod pow neg abs round int float"
    " index len contains getitem call await aiter format str bytes eq ne lt le gt ge"
)


class PlaceholderError(TypeError):
    """Something that is only known when the workflow runs was used as a value."""


class Placeholder:
    """A thing without a value. `what` describes it in messages."""

    what = "this"

    def _no_value(self, *_: object, **__: object) -> NoReturn:
        raise PlaceholderError(
            f"{self.what} has no value here: this code runs once, before the workflow does, and"
            " only says what is to happen. Pass it to a task that works with it"
        )

    def __bool__(self) -> bool:
        raise PlaceholderError(
            f"{self.what} has no value here, so `if`, `and`, `or` and `not` cannot ask for it:"
            " write node.when(...) with &, | and ~"
        )

    def __iter__(self) -> Iterator[Any]:
        raise PlaceholderError(
            f"nobody knows yet how much is in {self.what}: write task.map(node.items) to do"
            " something for each item of a result"
        )

    __hash__ = object.__hash__


for _name in _OPERATORS.split():
    setattr(Placeholder, f"__{_name}__", Placeholder._no_value)


class Condition(Placeholder):
    """A condition on facts. `data` is its form in files."""

    what = "a condition"

    def __init__(self, data: dict[str, Any]) -> None:
        self.data = data

    def __and__(self, other: Condition) -> Condition:
        return self._with("all", other)

    def __or__(self, other: Condition) -> Condition:
        return self._with("any", other)

    def __invert__(self) -> Condition:
        return Condition({"not": self.data})

    def _with(self, kind: str, other: object) -> Condition:
        if not isinstance(other, Condition):
            raise TypeError(f"a condition goes with another one, not with {other!r}")
        parts = [*self.data.get(kind, [self.data]), *other.data.get(kind, [other.data])]
        return Condition({kind: parts})


class Fact(Condition):
    """A fact that a node will commit. Compare it, or use it as a condition if it is true or
    false."""

    def __init__(self, node: str, name: str) -> None:
        super().__init__({"fact": f"{node}.{name}", "equals": True})
        self.node = node
        self.what = f"the fact {node}.{name}"

    def __eq__(self, other: object) -> Condition:  # type: ignore[override]
        return self._compared("equals", other)

    def __ne__(self, other: object) -> Condition:  # type: ignore[override]
        return self._compared("not_equals", other)

    def __lt__(self, other: str | float) -> Condition:
        return self._compared("less_than", other)

    def __le__(self, other: str | float) -> Condition:
        return self._compared("at_most", other)

    def __gt__(self, other: str | float) -> Condition:
        return self._compared("greater_than", other)

    def __ge__(self, other: str | float) -> Condition:
        return self._compared("at_least", other)

    __hash__ = None  # type: ignore[assignment]

    @property
    def present(self) -> Condition:
        """Whether the node has committed the fact at all."""
        return self._compared("present", True)

    def _compared(self, sign: str, value: object) -> Condition:
        if isinstance(value, Placeholder):
            raise PlaceholderError(
                f"{self.what} can be compared with a text, a number, true or false, but not with"
                f" {value.what}: let a task compare them, and commit a fact of its own"
            )
        return Condition({"fact": self.data["fact"], sign: value})


class Facts(Placeholder):
    """The facts of a node, by their names."""

    def __init__(self, node: str) -> None:
        self._node = node
        self.what = f"the list of facts of {node!r}"

    def __getitem__(self, name: str) -> Fact:
        return Fact(self._node, name)


class Edge(Placeholder):
    """An end of a node, after which others can come."""

    def __init__(self, node: str, on: str) -> None:
        self.node, self.on = node, on
        self.what = f"the end of {node!r}"


class Items(Placeholder):
    """A list that a map works on: by default the items that a node commits or returns. `over` is
    its form in files. `node` is empty if the list comes from no node."""

    def __init__(self, node: str, over: Mapping[str, Any] | None = None) -> None:
        self.node = node
        self.over: str | Mapping[str, Any] = over or node
        self.what = f"the list of items of {node!r}" if node else "the list of items"

    def flatten(self) -> Items:
        """Return the items of all tasks of a map as one list: those that each task commits, or else
        the list that it returns."""
        if not isinstance(self.over, str):
            raise TypeError("only the items of a map can be flattened: write node.items.flatten()")
        return Items(self.node, {"flatten": self.node})


class Item(Placeholder):
    """The item that a task of a map works on, or a dotted path within it. For a compensation, it is
    the result that is undone. It can be a key, a label or a delay."""

    what = "the item"

    def __init__(self, path: str = "", of: Items | None = None) -> None:
        self.path = path
        self.of = of  # its list, if the map has several; None: the first


class Field(Placeholder):
    """A field of the result of a node."""

    def __init__(self, node: str, name: str) -> None:
        self.node, self.name = node, name
        self.what = f"the field {name!r} of the result of {node!r}"

    @property
    def items(self) -> Items:
        """The elements of the list in this field, for `map`."""
        return Items(self.node, {"node": self.node, "field": self.name})


class Input(Placeholder):
    """The input of the workflow, or a field of it. A nested field has a dotted path."""

    def __init__(self, field: str = "*") -> None:
        self.field = field
        self.what = "the input of the workflow" if field == "*" else f"the input {field!r}"


def path_of(value: Input) -> str:
    """Return the dotted path of an input; "*" for all of it. Prefer this to `value.field`, which a
    typed input resolves to the user's own field of that name."""
    path: str = vars(value)["field"]
    return path
