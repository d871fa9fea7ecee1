"""Reading keys, labels and delays from the arguments of a task.

The rules mirror those by which a worker binds a payload (`agentnode.sdk.payloads`) and the SDK
derives a key (`agentnode.sdk.keys`). Both must give the same text, or tasks from the two sources
would not exclude each other."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any, Final

from coord.core.base.bounds import validate_name
from coord.core.base.json_values import MISSING, milliseconds_of, parse_json, value_below
from coord.core.tasks.computed import DELAY
from coord.core.tasks.declared.records import ArgumentOption, Binding, Parameter, binding_in

_UUID_DIGITS: Final = 32
_ABSENT: Final = object()  # unlike MISSING, which here marks a value that cannot be read


def parse_payload(payload: bytes) -> Any:
    """Return a payload in the form that `arguments_in` takes."""
    return parse_json(payload) if payload else _ABSENT


def arguments_in(parameters: tuple[Parameter, ...], value: Any) -> Mapping[str, Any]:
    """Return the arguments in a parsed payload, by name."""
    names = [one.name for one in parameters]
    required = [one for one in parameters if one.required]
    if value is _ABSENT:
        return {names[0]: None} if len(names) == len(required) == 1 else {}
    if len(names) == 1:
        return {names[0]: value}
    first, has_several = (required or list(parameters))[0], len(required) > 1
    if isinstance(value, dict):
        fits = value.keys() <= set(names) and (first.name in value or not required)
        return value if has_several or fits else {first.name: value}
    if isinstance(value, list):
        positional = [one.name for one in parameters if not one.keyword_only]
        bound = dict(zip(positional, value, strict=False))
        fits = len(value) <= len(positional) and (first.name in bound or not required)
        fits = fits and _nests(bound.get(first.name), first.list_depth)
        return bound if has_several or fits else {first.name: value}
    return {first.name: value} if value is not MISSING else dict.fromkeys(names, MISSING)


def _nests(value: Any, depth: int) -> bool:
    """Return whether a value can have a type that nests lists so deeply."""
    while depth and isinstance(value, list) and value:
        value, depth = value[0], depth - 1
    return not depth or value is None or value == []


def read_options(binding: Binding, arguments: Mapping[str, Any]) -> dict[str, str]:
    """Return the text of each option, omitting those whose arguments are missing or unusable."""
    found = [(one.option, _read(one, arguments)) for one in binding.options]
    return {option: text for option, text in found if text is not None}


def read_payload(binding: Binding, parsed: Any) -> dict[str, str]:
    """Do the same for a parsed payload."""
    return read_options(binding, arguments_in(binding.parameters, parsed))


def read_all(bindings: Sequence[Any], payload: bytes) -> list[dict[str, str]]:
    """Read a payload with several bindings, which may have travelled as JSON."""
    parsed = parse_payload(payload)
    return [read_payload(binding_in(one), parsed) for one in bindings]


def read_each(parts: Sequence[Any], payloads: bytes) -> list[list[dict[str, str]]]:
    """Do the same for concatenated payloads. `parts` has the bindings and the size of each."""
    found, start = [], 0
    for bindings, size in parts:
        found.append(read_all(bindings, payloads[start : start + size]))
        start += size
    return found


def _read(option: ArgumentOption, value: Any) -> str | None:
    for step in option.path:
        if isinstance(value, dict):
            found = [value[name] for name in step.names if name in value]
        elif isinstance(value, list):
            found = [one for name in step.names if (one := value_below(value, name)) is not MISSING]
        else:
            return None
        if not found:
            return step.fallback
        value = found[0]
    if option.option == DELAY:
        delay_ms = milliseconds_of(value)
        return None if delay_ms is None else str(delay_ms)
    if value is None:
        return ""
    # Integers were parsed as text.
    if not isinstance(value, str):
        return None
    if validate_name("key", value, empty_allowed=not option.debounces):
        return None
    return _canonical_uuid(value) if option.is_uuid else dict(option.spellings).get(value, value)


def _canonical_uuid(text: str) -> str:
    digits = text.removeprefix("urn:uuid:").strip("{}").replace("-", "")
    if len(digits) != _UUID_DIGITS or not digits.isascii():
        return text
    return f"{digits[:8]}-{digits[8:12]}-{digits[12:16]}-{digits[16:20]}-{digits[20:]}".lower()
