"""Keys derived from a task's arguments, for fairness and concurrency limits."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from typing import Any
from uuid import UUID

from coord.client.serializer.annotations import signature_of
from coord.common.records import dataclass
from coord.workflow.expressions import Placeholder


@dataclass(frozen=True, slots=True)
class ArgumentKey:
    """A key that is an argument, or a part of one."""

    path: str


# A function is called with the arguments whose names its parameters have.
Key = ArgumentKey | Callable[..., str | int | UUID | None]


def key(path: str) -> Any:
    """Derive a key from a task argument, as in `key("user")`, or from a field of one, as in
    `key("request.user_id")`. A value of None means no key. You can also use it for the value of a
    label or of `delay_ms`."""
    if not all(part.isidentifier() for part in path.split(".")):
        raise ValueError(
            'a key must name an argument or one of its fields, such as "request.user_id", not '
            f"{path!r}"
        )
    return ArgumentKey(path)


def checked_key(source: object, names: Sequence[str]) -> Key | Placeholder:
    """Return the key if it can be found in arguments of these names. Raises TypeError otherwise."""
    if isinstance(source, Placeholder):  # a value in the function of a workflow
        return source
    if isinstance(source, ArgumentKey):
        needed = [source.path.partition(".")[0]]
    elif callable(source):
        needed = list(signature_of(source).parameters)
    else:
        raise TypeError(f'a key must be key("argument") or a function, not {source!r}')
    for name in needed:
        if name not in names:
            known = ", ".join(names) or "none"
            if isinstance(source, ArgumentKey) and len(names) == 1:
                known += f'. For a field of it, write key("{names[0]}.{source.path}")'
            raise TypeError(f"{_shown(source)}: no argument is named {name!r}; available: {known}")
    return source


def key_of(source: Key | str, arguments: Mapping[str, Any], *, debounces: bool = False) -> str:
    """Return the key of a task with these arguments; "" means none. Raises TypeError for a value
    that is no key."""
    if isinstance(source, str):
        return source
    value = value_of(source, arguments)
    if value is None:
        return ""
    if isinstance(value, bool) or not isinstance(value, str | int | UUID):
        kind = type(value).__name__
        raise TypeError(f"{_shown(source)} is a {kind}, but a key must be a string or an integer")
    if debounces and value == "":
        raise TypeError(
            f"{_shown(source)} is an empty string, which cannot be a debounce key: pass a value, or"
            " None to run the task without debounce"
        )
    return str(value)


def is_debounce_key(option: str, options: Mapping[str, Any]) -> bool:
    """Return whether an option identifies the bursts of a task with these resolved options."""
    return option == "concurrency_key" and bool(options.get("debounce_ms"))


def value_of(source: Key, arguments: Mapping[str, Any]) -> Any:
    """Return what a key names in these arguments."""
    if isinstance(source, Placeholder):
        raise TypeError(f"{source.what} has a value only in a workflow: use .node() or .map()")
    if isinstance(source, ArgumentKey):
        return _part(source, arguments)
    return source(**{name: arguments[name] for name in signature_of(source).parameters})


def _part(source: ArgumentKey, arguments: Mapping[str, Any]) -> Any:
    name, *parts = source.path.split(".")
    value = arguments[name]
    for part in parts:
        try:
            value = value[part] if isinstance(value, Mapping) else getattr(value, part)
        except KeyError, AttributeError:
            kind = type(value).__name__
            raise TypeError(f"{_shown(source)}: a {kind} has no {part!r}") from None
    return value


def _shown(source: Key) -> str:
    return f'key("{source.path}")' if isinstance(source, ArgumentKey) else "the key function"
