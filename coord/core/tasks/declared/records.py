"""Declared task types, and the catalogs in which workers declare them. See task_type.proto."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import field, fields
from typing import Any, Final

from coord.common.records import NamedTuple, dataclass
from coord.core.base.sizes import ITEM_BYTES
from coord.core.base.table import GivenRow, Row
from coord.core.scheduling.mentions import Mention
from coord.core.scheduling.needs import decode_needs, encode_needs
from coord.core.tasks.spec import TaskSpec

_MENTION_BYTES: Final = 400
NO_OPTIONS: Final = TaskSpec("", b"")
UNDECLARABLE: Final = ("queue", "type", "payload", "payload_form", "idempotency_key")
_NOT_SCALARS: Final = (*UNDECLARABLE, "labels", "needs")
_SCALARS: Final[tuple[str, ...]] = tuple(
    [one.name for one in fields(TaskSpec) if one.name not in _NOT_SCALARS]
)

CatalogKey = tuple[str, str, str]
"""A namespace, a queue and a fingerprint, followed by "/" and the code if that is known, and by a
digest of what that code declares besides its types."""


class Parameter(NamedTuple):
    name: str
    required: bool = False
    keyword_only: bool = False
    list_depth: int = 0


class ArgumentStep(NamedTuple):
    names: tuple[str, ...]
    fallback: str | None = None


class ArgumentOption(NamedTuple):
    option: str
    path: tuple[ArgumentStep, ...]
    is_uuid: bool = False
    spellings: tuple[tuple[str, str], ...] = ()
    debounces: bool = False  # it is a debounce key, which may be null but not empty

    @property
    def dotted(self) -> str:
        """The path, for error messages."""
        return ".".join([step.names[0] for step in self.path])


class Binding(NamedTuple):
    """Everything that determines which options a payload yields."""

    parameters: tuple[Parameter, ...] = ()
    options: tuple[ArgumentOption, ...] = ()


class PayloadReading(NamedTuple):
    """What the leader has read from the payload at `position`, with the binding of this digest."""

    position: int
    binding: int
    values: dict[str, str]


class TaskType(NamedTuple):
    name: str
    options: TaskSpec
    binding: Binding = Binding()
    aliases: tuple[str, ...] = ()
    rate_limit: str = ""
    description: str = ""
    payload_schema: str = ""
    result_schema: str = ""
    unlisted: bool = False
    definition: str = ""  # from TYPE_HANDLERS_LEVEL on
    source: str = ""  # from CACHE_SCOPES_LEVEL on
    computed: tuple[str, ...] = ()  # from COMPUTED_OPTIONS_LEVEL on

    @property
    def has_options(self) -> bool:
        """Whether it changes a task at all."""
        is_keyed = self.binding.options or self.computed
        return bool(is_keyed or self.rate_limit) or self.options != NO_OPTIONS

    @property
    def limits(self) -> list[str]:
        """The names of the limits that its tasks use."""
        demands = self.options.needs and self.options.needs.demands
        names = [name for name, _ in demands.limits] if demands else []
        return [*names, self.rate_limit] if self.rate_limit else names


@dataclass(slots=True)
class Catalog:
    """The types of one build of an application in one queue. All its workers share the record.
    `revision` and `seen_ms` change when a worker declares it, and when the last one leaves."""

    key: CatalogKey
    version: str
    types: tuple[TaskType, ...]
    revision: int = 0
    seen_ms: int = 0
    application: str = ""
    schedules: frozenset[str] = frozenset()
    limits: tuple[Mention, ...] = ()
    # ---- derived
    workers: int = 0
    size: int = 0
    by_name: dict[str, TaskType] = field(default_factory=dict)  # including aliases

    @property
    def mentions(self) -> list[Mention]:
        """What its code declares besides the types."""
        return [*[(name, ()) for name in sorted(self.schedules)], *self.limits]


def scalars_of(spec: TaskSpec) -> list[tuple[str, Any]]:
    """Return the options that are set, except for labels and needs."""
    return [(name, value) for name in _SCALARS if (value := getattr(spec, name))]


def size_of_types(types: tuple[TaskType, ...]) -> int:
    """Return the approximate bytes that types take in memory."""
    return sum([_size(_type_row(one)) for one in types])


def size_of_code(application: str, mentions: Iterable[Mention]) -> int:
    """Return the approximate bytes of the rest of a catalog, including its `Mentions`."""
    return len(application) + sum([_MENTION_BYTES + _size(one) for one in mentions])


def _size(value: Any) -> int:
    if isinstance(value, tuple):
        return ITEM_BYTES + sum([_size(one) for one in value])
    return ITEM_BYTES + len(value.encode()) if isinstance(value, str) else 0


def encode_catalog(key: CatalogKey, one: Catalog) -> Row:
    row = (*key, one.version, tuple(map(_type_row, one.types)), one.revision, one.seen_ms)
    code = (one.application, tuple(sorted(one.schedules)), one.limits)
    return (*row, *code) if any(code) else row


def decode_catalog(row: GivenRow) -> tuple[CatalogKey, Catalog]:
    key = (row[0], row[1], row[2])
    one = Catalog(key, row[3], tuple(map(_type_in, row[4])), row[5], row[6])
    if len(row) > 7:
        one.application, one.schedules, one.limits = row[7], frozenset(row[8]), _tuples(row[9])
    return key, one


def _type_row(one: TaskType) -> Row:
    spec = one.options
    needs = None if spec.needs is None else encode_needs(spec.needs)
    options = _tuples((scalars_of(spec), sorted(spec.labels.items()), needs))
    row = (one.name, options, _tuples(one.binding), *one[3:])
    unset = 0 if one.computed else 1 if one.source else 2 if one.definition else 3
    return row[: len(row) - unset]


def _type_in(row: GivenRow) -> TaskType:
    name, (scalars, labels, needs), binding, *rest = _tuples(row)
    spec = TaskSpec("", b"", **dict(scalars))
    spec.labels, spec.needs = dict(labels), needs and decode_needs(needs)
    return TaskType(name, spec, binding_in(binding), *rest)


def binding_in(row: GivenRow) -> Binding:
    """Return a binding that was converted to plain tuples or lists."""
    parameters, rows = _tuples(row)
    options = [
        ArgumentOption(option, tuple([ArgumentStep(*step) for step in path]), *rest)
        for option, path, *rest in rows
    ]
    return Binding(tuple([Parameter(*one) for one in parameters]), tuple(options))


def _tuples(value: Any) -> Any:
    return tuple([_tuples(one) for one in value]) if isinstance(value, list | tuple) else value
