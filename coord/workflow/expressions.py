"""Placeholders for values that exist only when a workflow runs.

    pages.after(plan, other.failed)
    publish.when((plan.facts["pages"] >= 10) & ok.approved)

Using a placeholder as an ordinary value raises PlaceholderError.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any, Final, NoReturn

_OPERATORS: Final = (
    "add radd sub rsub mul rmul truediv rtruediv floordiv mod rmod pow neg abs round int float"
    " index len contains getitem call await aiter format str bytes eq ne lt le gt ge"
)


class PlaceholderError(TypeError):
    """A placeholder was used as a value, but its value is not known until the workflow runs."""


class Placeholder:
    """A reference to a value that is not known yet. `what` describes it in error messages."""

    what = "this"

    def _no_value(self, *_: object, **__: object) -> NoReturn:
        raise PlaceholderError(
            f"{self.what} has no value here: this code runs once, before the workflow starts, and "
            "only describes it. Pass it to a task to use its value"
        )

    def __bool__(self) -> bool:
        raise PlaceholderError(
            f"{self.what} has no value here, so `if`, `and`, `or` and `not` cannot test it: write "
            "node.when(...) with &, | and ~"
        )

    def __iter__(self) -> Iterator[Any]:
        raise PlaceholderError(
            f"the length of {self.what} is not known yet: write task.map(node.items) to process "
            "each item of a result"
        )

    __hash__ = object.__hash__


for _name in _OPERATORS.split():
    setattr(Placeholder, f"__{_name}__", Placeholder._no_value)


class Condition(Placeholder):
    """A condition on facts. `data` is its workflow-file form."""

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
            raise TypeError(
                f"a condition can only be combined with another condition, not with {other!r}"
            )
        parts = [*self.data.get(kind, [self.data]), *other.data.get(kind, [other.data])]
        return Condition({kind: parts})


class Fact(Condition):
    """A fact that a node will commit. Compare it with a value, or use a boolean fact directly as a
    condition."""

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
        """A condition that is true if the node committed this fact."""
        return self._compared("present", True)

    def _compared(self, sign: str, value: object) -> Condition:
        if isinstance(value, Placeholder):
            raise PlaceholderError(
                f"{self.what} can be compared with a string, a number, true or false, but not "
                f"with {value.what}: compare them in a task that commits the outcome as a fact"
            )
        return Condition({"fact": self.data["fact"], sign: value})


class Facts(Placeholder):
    """A node's facts, by name."""

    def __init__(self, node: str) -> None:
        self._node = node
        self.what = f"the list of facts of {node!r}"

    def __getitem__(self, name: str) -> Fact:
        return Fact(self._node, name)


class Edge(Placeholder):
    """An outcome of a node that other nodes can depend on."""

    def __init__(self, node: str, on: str) -> None:
        self.node, self.on = node, on
        self.what = f"the end of {node!r}"


class Items(Placeholder):
    """The list that a map iterates over, by default the items that a node commits or returns.
    `over` is its workflow-file form. `node` is empty if the list does not come from a node."""

    def __init__(self, node: str, over: Mapping[str, Any] | None = None) -> None:
        self.node = node
        self.over: str | Mapping[str, Any] = over or node
        self.what = f"the list of items of {node!r}" if node else "the list of items"

    def flatten(self) -> Items:
        """Concatenate the items of all tasks in a map. Each task contributes the items that it
        commits, or else the list that it returns."""
        if not isinstance(self.over, str):
            raise TypeError("only the items of a map can be flattened: write node.items.flatten()")
        return Items(self.node, {"flatten": self.node})


class Item(Placeholder):
    """The current item of a map task, or a dotted path within it. In a compensation, it is the
    result being undone. It can be used as a key, label or delay."""

    what = "the item"

    def __init__(self, path: str = "", of: Items | None = None) -> None:
        self.path = path
        self.of = of  # its list, if the map has several; None: the first


class Field(Placeholder):
    """A field of a node's result."""

    def __init__(self, node: str, name: str) -> None:
        self.node, self.name = node, name
        self.what = f"the field {name!r} of the result of {node!r}"

    @property
    def items(self) -> Items:
        """The elements of the list in this field, for `map`."""
        return Items(self.node, {"node": self.node, "field": self.name})


class Input(Placeholder):
    """The workflow's input, or a field of it. Use a dotted path for a nested field."""

    def __init__(self, field: str = "*") -> None:
        self.field = field
        self.what = "the input of the workflow" if field == "*" else f"the input {field!r}"


def path_of(value: Input) -> str:
    """Return the dotted path of an input; "*" for all of it. Prefer this to `value.field`, which a
    typed input resolves to the user's own field of that name."""
    path: str = vars(value)["field"]
    return path
