"""Generate docs/reference/configuration.md from the fields of `ServerConfig`."""

from __future__ import annotations

from typing import Any

from coord.node.config import ServerConfig

INTRODUCTION = """\
# Node settings

Every setting of `coord serve`. [Running a cluster](../operations/cluster.md#configure-a-node)
explains how to set them with flags, environment variables or a TOML file.
"""
UNITS = {"_ms": "milliseconds", "_bytes": "bytes"}


def page() -> str:
    rows = [_row(name, field) for name, field in ServerConfig.model_fields.items()]
    head = ["| Setting | Default | Allowed values | Description |", "| --- | --- | --- | --- |"]
    return "\n".join([INTRODUCTION, *head, *rows]) + "\n"


def meaning_of(field: Any) -> str:
    """Return what a setting is for. It is empty if the declaration does not say."""
    extra = field.json_schema_extra
    return str(extra.get("meaning", "")) if isinstance(extra, dict) else ""


def _row(name: str, field: Any) -> str:
    cells = [f"`{name}`", _default(name, field.default), _allowed(name, field), meaning_of(field)]
    return f"| {' | '.join(' '.join(cell.split()).replace('|', chr(92) + '|') for cell in cells)} |"


def _default(name: str, value: Any) -> str:
    if value in {None, ""} or value == ():
        return "none"
    if isinstance(value, tuple):
        return f"`{','.join(value)}`"
    if isinstance(value, bool):
        return f"`{str(value).lower()}`"
    if isinstance(value, int):
        return f"{value:,}{_in_words(name, value)}"
    return f"`{value}`"


def _in_words(name: str, value: int) -> str:
    if not name.endswith("_bytes"):
        return ""
    for unit, size in (("MiB", 1 << 20), ("KiB", 1 << 10)):
        if value >= size and value % size == 0:
            return f" ({value // size} {unit})"
    return ""


def _allowed(name: str, field: Any) -> str:
    bounds = {type(one).__name__: one for one in field.metadata}
    if "Ge" not in bounds or "Le" not in bounds:
        return str(field.description or "")
    unit = next((unit for end, unit in UNITS.items() if name.endswith(end)), "")
    return f"{bounds['Ge'].ge:,} to {bounds['Le'].le:,} {unit}".strip()
