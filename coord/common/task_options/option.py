"""The entries of proto/coord/v1/task_options.toml: task options, and their conflicts."""

from __future__ import annotations

from typing import NamedTuple


class Option(NamedTuple):
    """A task option. Zero or an empty value means that it is not set, unless `zero_is_set`."""

    name: str
    # integer, duration (milliseconds), share (thousandths), text, choice (an enum in the message),
    # or one of the collections: labels, conditions, amounts, needs.
    type: str
    min: int = 0
    max: int = 0  # a number or the name of a limit; durations and shares have a default
    words: tuple[str, ...] = ()  # of a choice, by number; taken from the proto file
    in_needs: bool = False  # a field of `Needs`, which the core checks and stores by hand
    in_workflows: bool = True  # whether a workflow node can have it
    only_with: str = ""  # the key option without which it has no meaning
    # A duration for which 0 means "immediately", and None "not set". The core has 1 and 0 instead.
    zero_is_set: bool = False

    # The core. These do not apply to options in `Needs`.
    default: int = 0  # what the task stores if the option is not set
    level: int = 0  # the feature level that introduced it; refused below that level
    advisory: bool = False  # ignored below its level instead, and left out of digests
    stored: bool = True  # whether it is kept in `task.options`, rather than elsewhere on the task
    checked: bool = True  # whether `check_spec` validates it
    refusal: str = ""  # overrides the error message for an unknown choice

    # The client.
    comment: str = ""  # appears after the field in the client reference
    annotation: str = ""  # overrides the type of a choice, whose words are then not converted

    # The command line.
    help: str = ""
    flag: str = ""  # by default, the name with hyphens
    metavar: str = ""
    shown_default: str = ""  # of a choice; by default, its first word
    cli_words: tuple[str, ...] = ()  # overrides `words`
    cli_max: int = 0  # overrides `max`


class Conflict(NamedTuple):
    """A rule about the options that `of`, an option or a use of a task, excludes or needs."""

    of: str
    error: str  # "{option}" stands for the rejected option
    options: tuple[str, ...] = ()  # these may also be shorthands of the SDK
    values: tuple[int, ...] = ()  # of a choice, declared as words: only these are rejected
    except_values: tuple[int, ...] = ()  # or all but these
    even_if_empty: bool = False  # a keyword argument is rejected even if it is 0 or None
    needs: str = ""  # the option without which `of` is rejected
    field: str = ""  # that the core's error names; by default, `of`
