"""Options for task functions: those in `coord.client.TaskOptions`, plus shorthands and options
derived from arguments. They are resolved at submission."""

from __future__ import annotations

import difflib
import functools
import math
import typing
from collections.abc import Mapping, Sequence
from dataclasses import KW_ONLY, asdict
from typing import Any, Final, TypeVar

import pydantic

from agentnode.base.durations import Duration, to_ms
from agentnode.errors import check_retry_ms
from agentnode.replay.calls.retry_policy import Retry as Retry  # noqa: PLC0414
from agentnode.sdk.keys import ArgumentKey, Key, checked_key, is_debounce_key, key_of, value_of
from coord.client import ConcurrencyStrategy, OnExhausted, Rate, TaskOptions, TaskSpec
from coord.client.durations import option_value
from coord.client.tasks.needs import strategy_of
from coord.common.records import dataclass
from coord.common.task_options.table import OPTIONS
from coord.workflow.expressions import Placeholder

_NOT_HERE: Final = {
    "payload": "the payload is built from the arguments",
    "payload_form": "it is derived from the signature",
    "durable_output": "it belongs to the handler: use @agent.task(durable_output=True)",
    "type": "a task's type is its name: use name=",
    "timeout": "use attempt_timeout_ms= or total_timeout_ms=",
    "timeout_ms": "use attempt_timeout_ms= or total_timeout_ms=",
    "retries": "use retry=Retry(max_attempts)",
}
HEDGE: Final = "hedge_after_ms"
_SAME_KEY: Final = (
    "the key of debounce= is also the concurrency key: give concurrency= the same key, or use"
    " limits= to restrict how many tasks run"
)
_NO_FIELDS: Final = frozenset({"rate", HEDGE})  # of `TaskSpec`
_KEYS: Final = frozenset({"concurrency_key", "fairness_key", "affinity_key"})
_FROM_DATA: Final = (ArgumentKey, Placeholder)
_KEY_OF: Final = {one.name: one.only_with for one in OPTIONS if one.only_with}

_T = TypeVar("_T")


@dataclass(frozen=True, slots=True)
class Concurrency:
    """A limit on how many tasks or workflows with the same key run concurrently. `strategy` decides
    what happens when that many are already unfinished. It is a `ConcurrencyStrategy` or its name;
    "ordered", for example, runs them in submission order. With a limit of one and no strategy, a
    task holds the key from its first start until it ends, also through waits and retries."""

    key: Key
    _: KW_ONLY
    limit: int = 1
    strategy: ConcurrencyStrategy | str | None = None

    def __post_init__(self) -> None:
        _check_limit(self.limit)
        strategy_of(self.strategy or 0)


@dataclass(frozen=True, slots=True)
class Debounce:
    """Turns a burst of submits with the same key into one run, which has the last arguments. It
    starts `quiet_ms` after the last submit, or `max_wait_ms` after the first. The key is also the
    task's concurrency key, and is ordered unless `concurrency=` says otherwise."""

    key: Key
    _: KW_ONLY
    quiet_ms: Duration
    max_wait_ms: Duration | None = None

    def __post_init__(self) -> None:
        for name, value in ("quiet_ms", self.quiet_ms), ("max_wait_ms", self.max_wait_ms):
            if value is not None and not check_retry_ms(name, to_ms(value)):
                raise ValueError(f"{name} must be at least 1 ms, not {value!r}")


class FunctionOptions(TaskOptions, total=False):
    """The keyword options of a task function."""

    queue: str
    retry: Retry
    concurrency: Concurrency | int  # a number limits all tasks of the function
    debounce: Debounce
    rate: Rate  # how fast tasks of the function may start
    fairness: Key
    affinity: Key
    hedge_after_ms: Duration  # when `ctx.call` and `ctx.start` launch a second copy; 0 means never


def resolved(options: FunctionOptions, task_name: str, arguments: Sequence[str]) -> dict[str, Any]:
    """Return the options by the fields of `TaskSpec`, and the `rate`. Keys that follow from the
    arguments are still to be found (`spec_of`). Raises TypeError for an option that does not exist,
    or that cannot have its value."""
    plain: dict[str, Any] = {**options}
    found: dict[str, Any] = {}
    if "retry" in plain:
        found |= asdict(_instance("retry", plain.pop("retry"), Retry))
        if "on_exhausted" in plain and found["on_exhausted"] is OnExhausted.DEAD:
            del found["on_exhausted"]
    if "concurrency" in plain:
        if isinstance(plain["concurrency"], int):  # it limits only how many handlers run
            plain.setdefault("concurrency_strategy", ConcurrencyStrategy.QUEUE)
        found |= _concurrency(plain.pop("concurrency"), task_name)
    if "debounce" in plain:
        found |= _debounce(_instance("debounce", plain.pop("debounce"), Debounce), found)
    for name in {"fairness", "affinity"} & plain.keys():
        found[f"{name}_key"] = _not_fixed(plain.pop(name))
    rate = {"rate": _instance("rate", plain.pop("rate"), Rate)} if "rate" in plain else {}
    hedge = {HEDGE: _hedge_ms(plain.pop(HEDGE))} if HEDGE in plain else {}
    if twice := plain.keys() & found.keys():
        raise TypeError(f"{min(twice)} is given twice")
    fields = {name: _checked(name, value, arguments) for name, value in {**found, **plain}.items()}
    return fields | rate | hedge


def spec_of(options: Mapping[str, Any], payload: bytes, arguments: Mapping[str, Any]) -> TaskSpec:
    """Return the task with these resolved options. Raises TypeError for a key that is none."""
    if options.get(HEDGE):
        raise TypeError(
            f"{HEDGE} needs a parent that starts the second copy: run the task with ctx.call or"
            f" ctx.start, or use options({HEDGE}=0)"
        )
    found: dict[str, Any] = {
        name: key_of(options[name], arguments, debounces=is_debounce_key(name, options))
        for name in _KEYS & options.keys()
    }
    if isinstance(options.get("delay_ms"), _FROM_DATA):
        found["delay_ms"] = checked_delay_ms(value_of(options["delay_ms"], arguments))
    if labels := options.get("labels"):
        values = {name: (one, key_of(one, arguments)) for name, one in labels.items()}
        found["labels"] = {name: text for name, (one, text) in values.items() if text or one == ""}
    found |= {name: 0 for name, key in _KEY_OF.items() if not found.get(key, "-")}
    if "rate" in options:
        found["limits"] = {**(options.get("limits") or {}), _rate_limit(options): 1}
    fields = {name: one for name, one in {**options, **found}.items() if name not in _NO_FIELDS}
    return TaskSpec(payload=payload, **fields)


def checked_delay_ms(value: Any) -> int:
    """Return an argument as a delay. Raises TypeError if it is not a duration."""
    delay_ms: object = 0 if value is None else to_ms(value)
    if isinstance(delay_ms, bool) or not isinstance(delay_ms, int | float) or delay_ms < 0:
        raise TypeError(
            f"delay_ms must be a non-negative timedelta or number of milliseconds, not {value!r}"
        )
    return math.ceil(delay_ms)


def keys_of_workflow(options: Mapping[str, Any], arguments: Sequence[str]) -> dict[str, Any]:
    """Return the options `concurrency` and `fairness` of a workflow by the fields of a file."""
    found = _concurrency(options["concurrency"], "all") if "concurrency" in options else {}
    if "fairness" in options:
        found["fairness_key"] = _not_fixed(options["fairness"])
    found = {name: _checked(name, one, arguments) for name, one in found.items()}
    strategy = found.get("concurrency_strategy")
    if strategy is not None:
        found["concurrency_strategy"] = ConcurrencyStrategy(strategy).name.lower()
    return found


def rates_of(options: Mapping[str, Any]) -> dict[str, Rate]:
    """Return the rate of a function by the name of its limit; nothing if it has none."""
    return {_rate_limit(options): options["rate"]} if "rate" in options else {}


def _rate_limit(options: Mapping[str, Any]) -> str:
    """Return the name of the limit that holds the rate of a function."""
    return f"{options['queue']}/{options['type']}"


def _concurrency(value: object, task_name: str) -> dict[str, Any]:
    if isinstance(value, int):
        _check_limit(value)
        return {"concurrency_key": task_name, "concurrency_limit": value}
    rule = _instance("concurrency", value, Concurrency)
    strategy = 0 if rule.strategy is None else rule.strategy or ConcurrencyStrategy.QUEUE
    return {
        "concurrency_key": _not_fixed(rule.key),
        "concurrency_limit": rule.limit,
        "concurrency_strategy": strategy_of(strategy),
    }


def _debounce(rule: Debounce, given: Mapping[str, Any]) -> dict[str, Any]:
    if given.get("concurrency_key", rule.key) != rule.key:
        raise TypeError(_SAME_KEY)
    return {
        "concurrency_key": _not_fixed(rule.key),
        "concurrency_limit": given.get("concurrency_limit", 1),
        "concurrency_strategy": given.get("concurrency_strategy", ConcurrencyStrategy.ORDERED),
        "debounce_ms": rule.quiet_ms,
        "debounce_max_wait_ms": rule.max_wait_ms or 0,
    }


def overridden(
    options: Mapping[str, Any], given: FunctionOptions, arguments: Sequence[str]
) -> dict[str, Any]:
    """Return resolved options with the changes of `TaskFunction.options`."""
    changes = resolved(given, options["type"], arguments)
    is_number = isinstance(given.get("concurrency"), int) and "concurrency_strategy" not in given
    if is_number and options.get("concurrency_strategy"):
        del changes["concurrency_strategy"]
    keeps_debounce = options.get("debounce_ms") and "debounce_ms" not in changes
    if (
        keeps_debounce
        and "concurrency" in given
        and changes["concurrency_key"] != options.get("concurrency_key")
    ):
        raise TypeError(_SAME_KEY)
    if changes.get("debounce_ms") == 0:
        changes["debounce_max_wait_ms"] = 0
    if "labels" in changes:
        changes["labels"] = {**(options.get("labels") or {}), **(changes["labels"] or {})}
    return {**options, **changes}


def _hedge_ms(value: Any) -> int:
    after_ms: object = to_ms(value)
    if not isinstance(after_ms, int) or isinstance(after_ms, bool) or after_ms < 0:
        raise TypeError(
            f"{HEDGE} must be a non-negative timedelta or whole number of milliseconds, not "
            f"{value!r}"
        )
    return after_ms


def _check_limit(limit: int) -> None:
    if limit == 0:
        raise ValueError("a concurrency of 0 would prevent any task from running")


def _instance(name: str, value: object, kind: type[_T]) -> _T:
    if not isinstance(value, kind):
        raise TypeError(f"{name} must be a {kind.__name__}, not {value!r}")
    return value


def _not_fixed(source: object) -> object:
    if isinstance(source, str):
        raise TypeError(
            f'{source!r} would give all tasks the same key: write key("{source}") to use an '
            "argument, or set the option concurrency_key, fairness_key or affinity_key"
        )
    return source


def _checked(name: str, value: object, arguments: Sequence[str]) -> object:
    if name in _KEYS and not isinstance(value, str):
        return checked_key(value, arguments)
    if name == "concurrency_strategy" and isinstance(value, str | ConcurrencyStrategy):
        return strategy_of(value)
    if name == "delay_ms" and isinstance(value, _FROM_DATA):
        return checked_key(value, arguments)
    if name == "labels" and isinstance(value, Mapping):
        computed = {label: one for label, one in value.items() if isinstance(one, _FROM_DATA)}
        if computed:
            _checked(name, {**value, **dict.fromkeys(computed, "")}, arguments)
            return {
                **value,
                **{label: checked_key(one, arguments) for label, one in computed.items()},
            }
    if name in _NOT_HERE:
        raise TypeError(f"unknown option {name!r}: {_NOT_HERE[name]}")
    adapter = _adapters().get(name)
    if adapter is None:
        near = difflib.get_close_matches(name, [*FunctionOptions.__annotations__], 1)
        hint = f"; did you mean {near[0]!r}?" if near else ""
        raise TypeError(f"unknown option {name!r}{hint}")
    try:
        return adapter.validate_python(option_value(name, value), strict=True)
    except pydantic.ValidationError as error:
        problem = error.errors(include_url=False)[0]["msg"]
        raise TypeError(f"{name}={value!r}: {problem}") from None


@functools.cache
def _adapters() -> Mapping[str, pydantic.TypeAdapter[Any]]:
    """The types of the fields of `TaskSpec`."""
    kinds = typing.get_type_hints(TaskSpec)
    return {name: pydantic.TypeAdapter(kind) for name, kind in kinds.items()}
