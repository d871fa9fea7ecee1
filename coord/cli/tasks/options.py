"""The options of a task on the command line, for every command that submits tasks."""

from __future__ import annotations

import inspect
from collections.abc import Awaitable, Callable
from typing import Annotated, Any, Final, cast

import typer

from coord.cli.amounts import amounts, conditions, costs
from coord.cli.output import pairs
from coord.cli.remote import Remote
from coord.common.task_options.option import Option
from coord.common.task_options.table import OPTIONS
from coord.common.terminal.options import whole
lazy from coord.client import ConcurrencyStrategy, TaskOptions


def _choice(option: Option) -> Callable[[Any], int]:
    """Return the parser of an option whose value is one of some words."""
    words = option.cli_words or option.words
    known = {word.replace("_", "-"): option.words.index(word) for word in words}

    def parse(value: Any) -> int:
        if isinstance(value, int):  # the default
            return value
        if value not in known:
            raise typer.BadParameter(f"must be {' or '.join(known)}, not {value!r}")
        # The strategy `queue` is 0, and differs from the default by its type.
        is_strategy = option.name == "concurrency_strategy"
        return ConcurrencyStrategy(known[value]) if is_strategy else known[value]

    return parse


def _annotation(option: Option) -> Any:
    """Return the annotation from which typer makes the option's flag."""
    flag = option.flag or f"--{option.name.replace('_', '-')}"
    if option.type in {"integer", "duration", "share"}:
        low, high = min(option.min, 0), option.cli_max or option.max
        number = int | None if option.zero_is_set else int
        return Annotated[number, whole(flag, low=low, high=high, help=option.help)]
    shown: dict[str, Any] = {"metavar": option.metavar or None, "help": option.help}
    if option.type == "choice":
        shown["show_default"] = option.shown_default or option.words[0].replace("_", "-")
        return Annotated[int, typer.Option(flag, parser=_choice(option), **shown)]
    kind = str if option.type == "text" else list[str] | None
    return Annotated[kind, typer.Option(flag, **shown)]


FLAGS: Final = {one.name: _annotation(one) for one in OPTIONS}
CHOICES: Final = frozenset(one.name for one in OPTIONS if one.type == "choice")
_ZERO_IS_SET: Final = frozenset(one.name for one in OPTIONS if one.zero_is_set)
# Options that may be repeated, with what makes one value of all that was given.
_REPEATED: Final[dict[str, Callable[[list[str]], object]]] = {
    "labels": lambda given: pairs(given, "--label"),
    "requires": conditions,
    "resources": lambda given: amounts(given, "--resource"),
    "limits": costs,
}
_NOT_GIVEN: Final = {int: 0, str: ""}

Body = Callable[..., Awaitable[None]]


def with_task_options(body: Body) -> Body:
    """Add the options of a task to a command. Its body gets those that were used, as `options`.
    If it has a parameter `zeros`, that gets the names of those that were explicitly set to zero."""
    signature = inspect.signature(body, eval_str=True)

    async def command(cli: Remote, ctx: typer.Context, **values: Any) -> None:
        given = {
            name: value
            for name in FLAGS
            if (value := values.pop(name))
            or (value == 0 and name in _ZERO_IS_SET)
            or value is ConcurrencyStrategy.QUEUE
        }
        for name, of_all in _REPEATED.items():
            if name in given:
                given[name] = of_all(given[name])
        if "zeros" in signature.parameters:
            unset = [name for name in FLAGS if name not in given.keys() & _ZERO_IS_SET]
            sources = {
                name: ctx.get_parameter_source(name) for name in unset if not given.get(name)
            }
            values["zeros"] = [
                name for name, one in sources.items() if one and one.name == "COMMANDLINE"
            ]
        await body(cli, **values, options=cast("TaskOptions", given))

    parameters: list[inspect.Parameter] = []
    for parameter in signature.parameters.values():
        shown = [_parameter(name) for name in FLAGS]
        parameters += {"options": shown, "zeros": []}.get(parameter.name, [parameter])
    parameters.insert(1, parameters[0].replace(name="ctx", annotation=typer.Context))
    vars(command)["__signature__"] = signature.replace(parameters=parameters)
    command.__doc__ = body.__doc__
    return command


def _parameter(name: str) -> inspect.Parameter:
    annotation = FLAGS[name]
    default = _NOT_GIVEN.get(annotation.__origin__)
    return inspect.Parameter(
        name, inspect.Parameter.POSITIONAL_OR_KEYWORD, annotation=annotation, default=default
    )
