"""Giving a task that is submitted by name the declared options that it does not set."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import fields, replace
from operator import attrgetter
from typing import Any, Final

from coord.common.pointers import is_pointer
from coord.common.records import NamedTuple
from coord.core.base.access import Thing, Verb
from coord.core.base.bounds import invalid, validate_name
from coord.core.base.context import Context
from coord.core.base.digests import digest_of
from coord.core.base.json_values import MAX_DEPTH, MISSING, milliseconds_of, parse_cost_us
from coord.core.base.names import Name
from coord.core.base.refusal import Rejected, denied
from coord.core.base.replies import OUTDATED
from coord.core.base.values import Value
from coord.core.scheduling.needs import Demands, Needs, check_needs, with_demands
from coord.core.scheduling.versions import version_in
from coord.core.tasks.computed import CONCURRENCY, DELAY, LABEL, with_values
from coord.core.tasks.declared.arguments import parse_payload, read_payload
from coord.core.tasks.declared.records import (
    UNDECLARABLE,
    ArgumentOption,
    PayloadReading,
    TaskType,
    scalars_of,
)
from coord.core.tasks.lifecycle.gangs import validate_gang
from coord.core.tasks.sparing import is_spared
from coord.core.tasks.spec import TaskSpec
from coord.core.tasks.tables import TaskTables

_MERGE_US: Final = 80
_OPTION_US: Final = 10
_READING_US: Final = 30
_options_of: Final = attrgetter(
    *[one.name for one in fields(TaskSpec) if one.name not in UNDECLARABLE]
)


class _Template(NamedTuple):
    """A task with its `given` options and the fixed declared ones. The `open` ones remain."""

    given: Any
    spec: TaskSpec
    open: list[ArgumentOption]


def with_declared(
    ctx: Context,
    tables: TaskTables,
    specs: list[TaskSpec],
    run: str,
    submitter: str,
    readings: Sequence[PayloadReading],
    is_gang: bool,
    parent: int,
) -> list[TaskSpec] | Rejected:
    """Return the tasks of one submit with their declared options. `run` and `submitter` are
    versions, as for `pinned_needs`, and `parent` is a serial or 0. A repeated idempotency key
    creates no task, so it is not refused for what was declared since."""
    read = {(one.position, one.binding): one.values for one in readings}
    found, version, has_repeats = list(specs), "", False
    keys: set[tuple[str, str]] = set()
    turns: dict[Name, int] = {}
    templates: dict[tuple[str, str, str], _Template] = {}
    for position, spec in enumerate(specs):
        name = ctx.name(spec.queue)
        if key := spec.idempotency_key:
            queue = tables.queues.get(name)
            if (spec.queue, key) in keys or (queue is not None and key in queue.known_keys):
                has_repeats = True
                continue
            keys.add((spec.queue, key))
        if not (is_gang and position):
            version = expected_version(tables, name, spec, run, turns) or submitter
        declared = None if spec.payload_form else tables.declared.find(name, spec.type, version)
        if declared is None:
            continue
        # The tasks of a batch mostly differ only in their payloads.
        template = templates.get((spec.queue, spec.type, version))
        if template is None or template.given != _options_of(spec):
            template = templates[spec.queue, spec.type, version] = _template(
                tables, name, spec, declared
            )
            if refused := _check_needs(template.spec) or _check_rights(ctx, template.spec):
                return refused
            if option := missing_option(ctx, tables, declared, spec, parent):
                return _not_computable(declared, option)
        texts = _values(declared, spec, position, read) if template.open else {}
        own = texts if isinstance(texts, Rejected) else _filled(template, declared, texts)
        if isinstance(own, Rejected):
            return own
        own.payload, own.idempotency_key = spec.payload, key
        if is_gang:
            own.cache_ms = 0  # its tasks start together
        found[position] = own
    # A gang with known keys is a repeat, or is refused as partly known.
    if is_gang and not has_repeats and (refused := validate_gang(found)):
        return invalid("gang", f"with the options declared for its type, {refused.message}")
    return found


def expected_version(
    tables: TaskTables, queue: Name, spec: TaskSpec, run: str, turns: dict[Name, int]
) -> str:
    """Predict the choice of `pinned_needs`, without changing the state."""
    versions = tables.scheduling.versions
    if own := version_in(spec.needs):
        return own
    if run and versions.handles(run, queue, spec.type):
        return run
    return versions.predict_route(queue, spec.type, turns)


def open_options(declared: TaskType, spec: TaskSpec) -> list[ArgumentOption]:
    """Return the options that come from arguments, except those that the task sets itself."""
    return [one for one in declared.binding.options if not _is_set(spec, one.option)]


def missing_option(
    ctx: Context, tables: TaskTables, declared: TaskType, spec: TaskSpec, run: int
) -> str:
    """Return an option that only code can compute and that the task does not set, or "". `run` is
    the serial of the task, its parent or its workflow, or 0."""
    for option in declared.computed:
        if not _is_set(spec, option) and not (run and is_spared(ctx, tables, run)):
            return option
    return ""


def _not_computable(declared: TaskType, option: str) -> Rejected:
    return invalid(
        option,
        f"task type {declared.name!a} computes {option} with a function, property or validator, "
        "which the cluster cannot run: set that option in the request, submit through the task "
        'function, or declare it as key("argument") of a plain field',
    )


def _is_set(spec: TaskSpec, option: str) -> bool:
    if option.startswith(LABEL):
        return option.removeprefix(LABEL) in spec.labels
    return bool(spec.delay_ms if option == DELAY else _text_of(spec, option))


def _values(
    declared: TaskType,
    spec: TaskSpec,
    position: int,
    read: Mapping[tuple[int, int], dict[str, str]],
) -> dict[str, str] | Rejected:
    found = read.get((position, digest_of(declared.binding))) if read else None
    if found is not None:
        return found
    if isinstance(spec.payload, bytes) and not is_pointer(spec.payload):
        parsed = parse_payload(spec.payload)
        if parsed is MISSING:
            why = f"is not valid JSON with at most {MAX_DEPTH} levels of nesting"
            return invalid(
                "payload",
                f"task type {declared.name!a} takes options from its payload, which {why}",
            )
        return read_payload(declared.binding, parsed)
    return OUTDATED


def merged(
    tables: TaskTables, queue: Name, spec: TaskSpec, declared: TaskType, texts: Mapping[str, str]
) -> TaskSpec | Rejected:
    """Return a copy of a task with its declared options. `texts` were read from its arguments."""
    template = _template(tables, queue, spec, declared)
    return _check_needs(template.spec) or _filled(template, declared, texts)


def _template(tables: TaskTables, queue: Name, spec: TaskSpec, declared: TaskType) -> _Template:
    base, rate = declared.options, declared.rate_limit
    rates = {rate: 1} if (queue[0], rate) in tables.scheduling.limits else {}
    needs = _merged_needs(spec.needs or Needs(), base.needs or Needs(), rates)
    unset = {name: value for name, value in scalars_of(base) if not getattr(spec, name)}
    fixed = replace(spec, needs=needs, labels={**base.labels, **spec.labels}, **unset)
    return _Template(_options_of(spec), fixed, open_options(declared, spec))


def _filled(
    template: _Template, declared: TaskType, texts: Mapping[str, str]
) -> TaskSpec | Rejected:
    values: dict[str, Any] = {}
    for one in template.open:
        text = texts.get(one.option)
        if text is None or validate_name("key", text, empty_allowed=True):
            return _unusable(declared, one)
        values[one.option] = (milliseconds_of(text) or 0) if one.option == DELAY else text
    return with_values(template.spec, values)


def _check_needs(spec: TaskSpec) -> Rejected | None:
    return None if spec.needs is None else check_needs(spec.needs)


def _merged_needs(own: Needs, base: Needs, rates: dict[str, int]) -> Needs | None:
    asked, declared = own.demands or Demands(), base.demands or Demands()
    labels = {term.label for term in asked.terms}
    demands = asked._replace(
        terms=(*[term for term in declared.terms if term.label not in labels], *asked.terms),
        resources=tuple(sorted(dict(declared.resources + asked.resources).items())),
        limits=tuple(sorted((rates | dict(declared.limits + asked.limits)).items())),
    )
    pairs: list[Any] = [mine or theirs for mine, theirs in zip(own, base, strict=True)]
    # The flag is part of the strategy, so a task that has its own key has decided it too.
    exclusive = (own if own.concurrency_limit else base).exclusive
    return with_demands(Needs(*pairs)._replace(exclusive=exclusive), demands)


def _check_rights(ctx: Context, spec: TaskSpec) -> Rejected | None:
    caller, demands = ctx.caller, spec.needs and spec.needs.demands
    if caller is not None and demands:
        for name, _ in demands.limits:
            if not caller.may(Verb.USE, Thing.LIMIT, ctx.name(name)):
                return denied(caller.user, Verb.USE, Thing.LIMIT, ctx.namespace)
    return None


def _unusable(declared: TaskType, one: ArgumentOption) -> Rejected:
    path = one.dotted
    kind = "a duration" if one.option == DELAY else "an integer or a short, printable string"
    if one.debounces:
        kind = "a debounce key (an integer, null, or a short, printable string that is not empty)"
    form = "that argument alone" if len(declared.binding.parameters) == 1 else "an object"
    return invalid(
        "payload",
        f"task type {declared.name!a} takes {one.option} from its argument {path!a}, which is "
        f"missing or is not {kind}: correct the payload (JSON, {form}), or set the option",
    )


def with_keys_of(
    tables: TaskTables, namespace: str, spec: TaskSpec, earlier: Value | None
) -> TaskSpec:
    """Return a fork with the declared keys and labels of its new payload. A value stays if the
    `earlier` payload shows that it was set explicitly."""
    declared = tables.declared.find((namespace, spec.queue), spec.type, version_in(spec.needs))
    if declared is None or not declared.binding.options:
        return spec
    old, new = [
        read_payload(declared.binding, parse_payload(one)) if isinstance(one, bytes) else {}
        for one in (earlier, spec.payload)
    ]
    values = {
        option: text
        for option, text in new.items()
        if option != DELAY and old.get(option) in (None, _text_of(spec, option))
    }
    needs, rules = spec.needs or Needs(), declared.options.needs or Needs()
    if CONCURRENCY in values and not needs.concurrency_key:
        limit, strategy = rules.concurrency_limit, rules.concurrency_strategy
        needs = needs._replace(concurrency_limit=limit, concurrency_strategy=strategy)
        needs = needs._replace(exclusive=rules.exclusive)
    labels = {name: text for name, text in spec.labels.items() if LABEL + name not in values}
    return with_values(replace(spec, needs=needs, labels=labels), values)


def _text_of(spec: TaskSpec, option: str) -> str:
    if option.startswith(LABEL):
        return spec.labels.get(option.removeprefix(LABEL), "")
    return "" if spec.needs is None else getattr(spec.needs, option)


def declared_limits(tables: TaskTables, namespace: str, spec: TaskSpec) -> list[str]:
    """Return the limits that any version's declaration would add to a task."""
    if spec.payload_form:
        return []
    found = tables.declared.candidates((namespace, spec.queue), spec.type)
    return [name for one in found for name in one.limits]


def declared_cost(
    tables: TaskTables, namespace: str, specs: list[TaskSpec], readings: Sequence[PayloadReading]
) -> int:
    """Return the microseconds that declared options add to a submit, in the costliest version."""
    total, read = len(readings) * _READING_US, {one.position for one in readings}
    costs: dict[tuple[str, str], tuple[int, bool]] = {}
    for position, spec in enumerate(specs):
        if spec.payload_form:
            continue
        if (spec.queue, spec.type) not in costs:
            found = tables.declared.candidates((namespace, spec.queue), spec.type)
            keyed = [one for one in found if one.binding.options]
            costs[spec.queue, spec.type] = max(map(_merge_cost, found), default=0), bool(keyed)
        each, parses = costs[spec.queue, spec.type]
        total += each
        if parses and position not in read and isinstance(spec.payload, bytes):
            total += parse_cost_us(spec.payload)
    return total


def _merge_cost(one: TaskType) -> int:
    options = len(one.binding.options) + len(one.options.labels) + len(one.limits)
    return _MERGE_US + options * _OPTION_US if one.has_options else 0
