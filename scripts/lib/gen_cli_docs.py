"""Generate docs/reference/cli.md from the commands and their help texts."""

from __future__ import annotations

import inspect
from collections.abc import Callable, Iterator
from typing import Annotated, Any, get_args, get_origin

import typer
from typer.models import ArgumentInfo, OptionInfo

from coord.cli.app import whole_app
from coord.cli.common import (
    CredentialsOption,
    EndpointsOption,
    NamespaceOption,
    OutputOption,
    TimeoutOption,
    TokenOption,
)

INTRODUCTION = """\
# Command reference

Every `coord` command and its options. Start with the [command line guide](../guides/cli.md).
Global options, output formats and exit codes are in
[Command line conventions](cli-conventions.md).
For the options of a [worker](../guides/workers.md), run `agentnode run --help`.
"""
# The global options, which cli-conventions.md describes once.
COMMON = (
    EndpointsOption,
    OutputOption,
    TimeoutOption,
    TokenOption,
    CredentialsOption,
    NamespaceOption,
)


def page() -> str:
    sections = [text for _, text in sorted(_sections(whole_app(), "coord"))]
    return "\n".join([INTRODUCTION, *sections])


def _sections(group: typer.Typer, name: str) -> Iterator[tuple[str, str]]:
    """Return (path, text) of every command in the group and in the groups below it."""
    for command in group.registered_commands:
        path = f"{name} {command.name}"
        yield path, _section(command.callback, path)
    for below in group.registered_groups:
        child = below.typer_instance
        if child is not None:
            yield from _sections(child, f"{name} {child.info.name}")


def _section(callback: Callable[..., Any] | None, path: str) -> str:
    assert callback is not None
    found = inspect.signature(callback, eval_str=True).parameters.values()
    own = [p for p in found if p.annotation not in COMMON and get_origin(p.annotation) is Annotated]
    arguments = [p for p in own if isinstance(_info(p), ArgumentInfo)]
    options = [p for p in own if isinstance(_info(p), OptionInfo)]
    usage = " ".join(
        [
            path,
            *(["[OPTIONS]"] if options else []),
            *(str(_info(p).metavar or p.name.upper()) for p in arguments),
        ]
    )
    lines = [f"## `{path}`", "", *([f"`{usage}`", ""] if arguments else [])]
    lines += [_paragraphs(inspect.getdoc(callback) or ""), ""]
    if options:
        lines += ["| Option | Description |", "| --- | --- |"]
        lines += [
            f"| `{_option(p)}` | {_cell(_info(p).help or '')}{_default(p)} |" for p in options
        ]
        lines.append("")
    return "\n".join(lines)


def _info(parameter: inspect.Parameter) -> Any:
    """Return what the annotation says about an option or argument."""
    return get_args(parameter.annotation)[1]


def _option(parameter: inspect.Parameter) -> str:
    info = _info(parameter)
    declared = [info.default, *(info.param_decls or ())]
    names = [name for name in declared if isinstance(name, str)]
    shown = ", ".join(sorted(names, key=len)) or f"--{parameter.name.replace('_', '-')}"
    kind = get_args(parameter.annotation)[0]
    if kind is bool:
        return shown
    return f"{shown} {_cell(info.metavar or ('N' if kind is int else 'TEXT'))}"


def _default(parameter: inspect.Parameter) -> str:
    default, shown = parameter.default, _info(parameter).show_default
    if default is inspect.Parameter.empty:
        return " Required."
    if isinstance(shown, str):
        return f" Default: {shown}."
    if isinstance(default, bool) or not isinstance(default, int) or shown is False:
        return ""
    return f" Default: {default}."


def _paragraphs(text: str) -> str:
    """Return a docstring with one line for each paragraph."""
    return "\n\n".join(" ".join(part.split()) for part in text.split("\n\n"))


def _cell(text: str) -> str:
    return " ".join(text.split()).replace("|", "\\|")
