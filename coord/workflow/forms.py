"""The fields of definitions as people write them, in files and as options of the builder."""

from __future__ import annotations

import re
from collections.abc import Callable, Sized
from typing import TYPE_CHECKING, Annotated, Any, Final, Literal, TypeVar

from pydantic import AfterValidator, BaseModel, BeforeValidator, ConfigDict, create_model
from pydantic_core import PydanticCustomError

from coord.common.durations import to_ms
from coord.common.task_options.option import Option
from coord.common.task_options.table import OPTIONS
from coord.workflow.problems import shown
from coord.workflow.requirements import requirement_of

MAX_NAME_BYTES: Final = 256
MAX_DURATION_MS: Final = 366 * 86_400_000
MAX_NODES: Final = 1_000
MAX_ITEMS: Final = 10_000  # of one map
MAX_DEPTH: Final = 8  # of workflows in workflows
DEFAULT_MAX_TASKS: Final = 10_000
DEFAULT_MAX_REPEATS: Final = 3
DEFAULT_WINDOW: Final = 100
MAX_ARGUMENTS: Final = 64  # of one node
MAX_REQUIRED_VALUES: Final = 64  # of one requirement
MAX_TEXT_BYTES: Final = 16_384
_DIGEST: Final = re.compile("[0-9a-f]{64}")
_MAX_COUNT: Final = 1_000_000_000
_MAX_AMOUNT: Final = (1 << 53) - 1


_C = TypeVar("_C", bound=Sized)


def wrong(message: str) -> PydanticCustomError:
    """Return the error that pydantic reports with this message."""
    return PydanticCustomError("told", "{message}", {"message": message})


def name_mistake(value: str, what: str = "this") -> str:
    """Return why a node would refuse this name, or an empty text."""
    try:
        size = len(value.encode())
    except UnicodeEncodeError:
        return f"{shown(value)} is not valid Unicode: retype its characters"
    if size > MAX_NAME_BYTES:
        return f"{what} has {size} bytes; at most {MAX_NAME_BYTES} are allowed: shorten it"
    if any(ord(one) < 0x20 or ord(one) == 0x7F for one in value):
        return f"{shown(value)} has control characters: remove them"
    return ""


def _text(value: str) -> str:
    if mistake := name_mistake(value):
        raise wrong(mistake)
    return value


def _name(value: str) -> str:
    if not value:
        raise wrong("a name cannot be empty: provide one, or omit the field")
    return _text(value)


def _within(low: int, high: int, also: str = "") -> Callable[[int], int]:
    def check(value: int) -> int:
        if not low <= value <= high and not (also and value == 0):
            raise wrong(f"{value} is out of range: use {also}{low} to {high}")
        return value

    return check


def _condition(text: str) -> str:
    try:
        found = requirement_of(text)
    except ValueError as error:
        raise wrong(str(error)) from None
    _name(found.label)
    for value in _at_most(MAX_REQUIRED_VALUES)(found.values):
        _text(value)
    return text


def _listed(value: Any) -> Any:
    return [value] if isinstance(value, str) else value


def _edge(value: Any) -> Any:
    if not isinstance(value, str | dict):
        raise wrong(f"after must contain node names, not {shown(value)}")
    return {"node": value} if isinstance(value, str) else value


def _join(value: Any) -> Any:
    """Return so many edges of `after` as must hold; 0 means all."""
    if value in ("all", "any"):
        return 0 if value == "all" else 1
    if isinstance(value, bool) or not isinstance(value, int) or not 1 <= value <= MAX_NODES:
        raise wrong(f"join must be all, any or a positive integer, not {shown(value)}")
    return value


def _item(value: Any) -> int:
    """Return the index of the list whose item is meant."""
    if value is True:
        return 0
    if type(value) is not int or not 0 <= value < MAX_NODES:
        raise wrong(f"item must be true or the index of one of the map's lists, not {shown(value)}")
    return value


def _at_most(most: int) -> Callable[[_C], _C]:
    def check(values: _C) -> _C:
        if len(values) > most:
            raise wrong(f"this has {len(values)} entries; at most {most} are allowed")
        return values

    return check


def _once(values: list[str]) -> list[str]:
    if twice := [one for number, one in enumerate(values) if one in values[:number]]:
        raise wrong(f"{twice[0]!r} is listed twice: remove one")
    return values


def _short(value: str) -> str:
    if len(value.encode()) > MAX_TEXT_BYTES:
        raise wrong(f"this has more than {MAX_TEXT_BYTES} bytes: shorten it")
    return value


def _item_path(value: Any) -> Any:
    if value is not True and not isinstance(value, str):
        raise wrong(f"item must be true or a field name, not {shown(value)}")
    return value is True or _name(value)


def _key(value: Any) -> Any:
    return _text(value) if isinstance(value, str) else value


def _digest(value: str) -> str:
    if not _DIGEST.fullmatch(value):
        raise wrong(f"a digest must be 64 hexadecimal digits, not {shown(value)}")
    return value


Text = Annotated[str, AfterValidator(_text)]
Name = Annotated[str, AfterValidator(_name)]
Milliseconds = Annotated[int, BeforeValidator(to_ms)]
Duration = Annotated[Milliseconds, AfterValidator(_within(0, MAX_DURATION_MS))]
Wait = Annotated[Milliseconds, AfterValidator(_within(1, MAX_DURATION_MS))]
Permille = Annotated[int, AfterValidator(_within(0, 1_000))]
Hint = Annotated[int, AfterValidator(_within(0, _MAX_COUNT))]
Amount = Annotated[int, AfterValidator(_within(1, _MAX_AMOUNT))]
Items = Annotated[int, AfterValidator(_within(1, MAX_ITEMS))]


Roles = Annotated[
    list[Name], AfterValidator(_at_most(32)), AfterValidator(_once), BeforeValidator(_listed)
]
Signals = Annotated[
    list[Name], AfterValidator(_at_most(16)), AfterValidator(_once), BeforeValidator(_listed)
]
Limits = Annotated[dict[Name, Amount], AfterValidator(_at_most(8))]
Strategy = Literal[
    "queue", "cancel_newest", "cancel_oldest", "replace", "ordered", "ordered_blocking"
]


class Form(BaseModel):
    """Fields of a mapping. There are no others, and none is converted from another type."""

    model_config = ConfigDict(extra="forbid", strict=True, frozen=True)


def _task_field(option: Option) -> tuple[Any, Any]:
    """Return the type and the default of a task option."""
    if option.type == "text":
        return Text, ""
    if option.type == "choice":
        return Literal[option.words], option.words[0]
    at_most = AfterValidator(_at_most(option.max))
    if option.type == "conditions":
        return Annotated[list[Annotated[str, AfterValidator(_condition)]], at_most], []
    if option.type == "labels":
        return Annotated[dict[Name, Text], at_most], {}
    if option.type == "amounts":
        return Annotated[dict[Name, Amount], at_most], {}
    also = "0 (the default) or " if option.min > 0 else ""
    number = Milliseconds if option.type == "duration" else int
    checked: Any = Annotated[number, AfterValidator(_within(option.min, option.max, also))]
    if option.zero_is_set:
        return Annotated[checked, AfterValidator(lambda value: value or 1)], 0
    return checked, 0


_TASK_FIELDS: Final[dict[str, Any]] = {
    "queue": (Name, ...),
    **{one.name: _task_field(one) for one in OPTIONS if one.in_workflows},
}
if TYPE_CHECKING:  # type checkers cannot use a class that is created at run time
    TaskForm = Form
else:
    TaskForm = create_model("TaskForm", __base__=Form, **_TASK_FIELDS)


class ApproveForm(Form):
    """A question to people."""

    roles: Roles = []
    quorum: Annotated[int, AfterValidator(_within(1, 100))] = 1
    timeout_ms: Wait | None = None
    on_timeout: Literal["fail", "approve", "reject"] = "fail"
    answer_schema: Any = None
    starter_may_decide: bool = False
    question: Annotated[str, AfterValidator(_short)] = ""


class WaitForm(Form):
    """Signals that a workflow waits for."""

    signals: Signals
    all: bool = False
    timeout_ms: Wait | None = None
    on_timeout: Literal["fail", "go_on"] = "fail"


class WorkflowForm(Form):
    """Another workflow, by the digest of its definition. All tasks in it take the limits, too."""

    digest: Annotated[str, AfterValidator(_digest)]
    abandon: bool = False
    limits: Limits = {}


class EdgeForm(Form):
    """A node that comes before another one."""

    node: str
    on: Literal["success", "failure", "done", "skipped"] = "success"


class ListForm(Form):
    """A list that a map works on, other than the items of a node: see `coord.workflow.lists`."""

    node: Name | None = None
    field: Name | None = None
    input: Name | None = None
    value: list[Any] | None = None
    flatten: Name | None = None


class MapForm(Form):
    """Work that is done for each item of some lists. `coord.workflow.lists` reads them."""

    over: Any
    window: Items = DEFAULT_WINDOW
    tolerate_permille: Permille = 0
    batch: Annotated[int, AfterValidator(_within(1, 1_000))] = 1
    finish_all: bool = False


class LoopForm(Form):
    """Work that is repeated. `coord.workflow.conditions` reads the condition."""

    until: Any
    max_iterations: Annotated[int, AfterValidator(_within(1, MAX_ITEMS))]


class ArgumentForm(Form):
    """A part of the input of a node: one of these. `node` can have a `field`, if only that of its
    result is meant. `fact` is a fact, as plan.url. `input` is a field of the workflow's input, or
    "*" for all of it."""

    node: Name | None = None
    field: Name | None = None
    fact: Name | None = None
    input: Name | None = None
    value: Any = None
    item: Annotated[int, BeforeValidator(_item)] | None = None


class SourceForm(Form):
    """Where the value of a computed option comes from: one of these. `input`, `item` and `field`
    are dotted paths."""

    node: Name | None = None
    field: Name | None = None
    fact: Name | None = None
    input: Name | None = None
    item: Annotated[Any, AfterValidator(_item_path)] = None
    list: Annotated[int, AfterValidator(_within(0, MAX_NODES))] = 0  # with `item`: its index


class SleepForm(Form):
    """A time that a workflow waits."""

    sleep_ms: Wait


class GuardsForm(Form):
    """Bounds of all that a workflow does."""

    max_tasks: Annotated[int, AfterValidator(_within(1, 1_000_000))] = DEFAULT_MAX_TASKS
    max_depth: Annotated[int, AfterValidator(_within(1, MAX_DEPTH))] = MAX_DEPTH
    max_repeats: Annotated[int, AfterValidator(_within(1, 1_000))] = DEFAULT_MAX_REPEATS


class GraphForm(Form):
    """The fields of a node that say where it stands."""

    after: Annotated[
        list[Annotated[EdgeForm, BeforeValidator(_edge)]], BeforeValidator(_listed)
    ] = []
    join: Annotated[int, BeforeValidator(_join)] = 0
    when: Any = None
    args: Any = None
    args_base64: str | None = None
    input: Any = None
    map: MapForm | None = None
    loop: LoopForm | None = None
    compensate: TaskForm | None = None


class DefinitionForm(Form):
    """The fields of a definition. Its nodes are read one by one."""

    name: Name
    deadline_ms: Duration = 0
    guards: GuardsForm | None = None
    output: str = ""
    input_schema: Any = None
    on_failure: TaskForm | None = None
    on_exit: TaskForm | None = None
    compensate_children: bool = True
    concurrency_key: Annotated[Any, AfterValidator(_key)] = ""
    concurrency_limit: Hint = 0
    concurrency_strategy: Strategy = "queue"
    fairness_key: Annotated[Any, AfterValidator(_key)] = ""
    nodes: dict[str, Any]
