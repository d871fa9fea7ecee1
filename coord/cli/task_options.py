"""The options of a task on the command line, for every command that submits tasks."""

from __future__ import annotations

import inspect
from collections.abc import Awaitable, Callable, Iterable
from enum import IntEnum
from typing import Annotated, Any, Final, cast

import typer

from coord.cli.amounts import AMOUNT, amounts, conditions, costs
from coord.cli.output import pairs
from coord.cli.remote import Remote
from coord.client import ConcurrencyStrategy, OnExhausted, PayloadForm, TaskOptions
from coord.terminal.options import whole

LONGEST_MS: Final = 366 * 86_400_000
LATEST_UNIX_MS: Final = (1 << 53) - 1
MOST_ATTEMPTS: Final = 1_000
MOST_COST: Final = 1_000_000_000


def _ms(name: str, meaning: str) -> Any:
    return Annotated[int, whole(name, high=LONGEST_MS, help=meaning)]


def _word(of: Iterable[IntEnum]) -> Callable[[Any], int]:
    """Return the parser of an option whose value is one of some words."""
    known = {one.name.lower().replace("_", "-"): int(one) for one in of}

    def parse(value: Any) -> int:
        if isinstance(value, int):  # the default
            return value
        if value not in known:
            raise typer.BadParameter(f"must be {' or '.join(known)}, not {value!r}")
        return known[value]

    return parse


WORDS: Final = {
    "on_exhausted": _word([OnExhausted.DEAD, OnExhausted.PAUSE]),  # only a workflow can ask
    "concurrency_strategy": _word(ConcurrencyStrategy),
    "payload_form": _word(PayloadForm),
}


OPTIONS: Final[dict[str, Any]] = {
    "type": Annotated[str, typer.Option("--type", metavar="TYPE", help="Which handler is meant.")],
    "priority": Annotated[
        int, whole("--priority", low=-(2**31), high=2**31 - 1, help="Larger is sooner.")
    ],
    "delay_ms": _ms("--delay-ms", "Not claimable before."),
    "not_before_unix_ms": Annotated[
        int,
        whole(
            "--not-before-unix-ms",
            high=LATEST_UNIX_MS,
            help="Not claimable before this time, in milliseconds since 1970.",
        ),
    ],
    "max_attempts": Annotated[int, whole("--max-attempts", high=MOST_ATTEMPTS, help="0 means 3.")],
    "max_lost_leases": Annotated[
        int,
        whole(
            "--max-lost-leases",
            high=MOST_ATTEMPTS,
            help="Workers that may be lost with it. 0 means 10, or the attempts if those are more.",
        ),
    ],
    "backoff_initial_ms": _ms("--backoff-initial-ms", "Wait before attempt 2. 0 means 1000."),
    "backoff_max_ms": _ms("--backoff-max-ms", "Longest wait between two attempts. 0 means 60000."),
    "backoff_multiplier_permille": Annotated[
        int,
        whole(
            "--backoff-multiplier-permille",
            high=100_000,
            help="How much longer each wait is than the one before. 0 means 2000: twice as long.",
        ),
    ],
    "attempt_timeout_ms": _ms(
        "--attempt-timeout-ms", "Longest time of one attempt. 0 means no limit."
    ),
    "progress_timeout_ms": _ms(
        "--progress-timeout-ms", "Longest time without progress. 0 means no limit."
    ),
    "total_timeout_ms": _ms(
        "--total-timeout-ms", "Longest time of all attempts together. 0 means no limit."
    ),
    "schedule_to_start_timeout_ms": _ms(
        "--schedule-to-start-timeout-ms",
        "Longest time until a worker takes it, once it is ready. 0 means no limit.",
    ),
    "retry_jitter_permille": Annotated[
        int,
        whole(
            "--retry-jitter-permille",
            high=1_000,
            help="How much longer a wait between attempts may be. 0 means 200: by a fifth.",
        ),
    ],
    "on_exhausted": Annotated[
        int,
        typer.Option(
            "--on-exhausted",
            parser=WORDS["on_exhausted"],
            metavar="dead|pause",
            help="When its attempts are used up: the task is dead, or its queue is paused.",
            show_default="dead",
        ),
    ],
    "retention_ms": _ms(
        "--retention-ms",
        "How long it is kept after its end. 0 means 1 hour, and 10 minutes if it is completed.",
    ),
    "idempotency_key": Annotated[
        str,
        typer.Option(
            "--idempotency-key",
            metavar="KEY",
            help="A second submit with this key returns the first task.",
        ),
    ],
    "labels": Annotated[
        list[str] | None,
        typer.Option("--label", metavar="KEY=VALUE", help="May be repeated."),
    ],
    "requires": Annotated[
        list[str] | None,
        typer.Option(
            "--require",
            metavar="CONDITION",
            help="Only for workers with such a label: ssd, gpu=a100, zone!=eu, 'zone in (a,b)', "
            "version>=2.1. May be repeated; all must hold.",
        ),
    ],
    "resources": Annotated[
        list[str] | None,
        typer.Option(
            "--resource",
            metavar="NAME=N",
            help="What it takes of its worker while it runs, such as gpu=1. May be repeated.",
        ),
    ],
    "limits": Annotated[
        list[str] | None,
        typer.Option(
            "--limit",
            metavar="NAME[=COST]",
            help="Named limits that must have room for it (coord limit). May be repeated.",
        ),
    ],
    "concurrency_key": Annotated[
        str,
        typer.Option(
            "--concurrency-key",
            metavar="KEY",
            help="Tasks of the queue with the same key run one at a time.",
        ),
    ],
    "concurrency_limit": Annotated[
        int,
        whole(
            "--concurrency-limit", high=AMOUNT, help="As many with that key at a time. 0 means 1."
        ),
    ],
    "fairness_key": Annotated[
        str,
        typer.Option(
            "--fairness-key",
            metavar="KEY",
            help="The tenant. Tenants of a queue get equal shares, or by their weights.",
        ),
    ],
    "deadline_ms": _ms(
        "--deadline-ms", "When it should be done, for queues with the policy deadline."
    ),
    "weight": Annotated[
        int,
        whole(
            "--weight",
            high=MOST_COST,
            help="For queues with the policy cost: the smallest weight + size / speed is first.",
        ),
    ],
    "size": Annotated[int, whole("--size", high=MOST_COST, help="See --weight.")],
    "concurrency_strategy": Annotated[
        int,
        typer.Option(
            "--concurrency-strategy",
            parser=WORDS["concurrency_strategy"],
            metavar="STRATEGY",
            help="What happens if its key is in use: queue, ordered, ordered-blocking, "
            "cancel-newest, cancel-oldest or replace.",
            show_default="queue",
        ),
    ],
    "affinity_key": Annotated[
        str,
        typer.Option(
            "--affinity-key",
            metavar="KEY",
            help="Tasks of the queue with the same key go to the same worker.",
        ),
    ],
    "affinity_wait_ms": _ms(
        "--affinity-wait-ms",
        "Longest wait for that worker; then any one may take the task. 0 means 3000.",
    ),
    "payload_form": Annotated[
        int,
        typer.Option(
            "--payload-form",
            parser=WORDS["payload_form"],
            metavar="single|named|none",
            help="Whether the payload is one argument of the task function, or arguments by name.",
            show_default="inferred",
        ),
    ],
}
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
    """Add the options of a task to a command. Its body gets those that were used, as `options`."""
    signature = inspect.signature(body, eval_str=True)

    async def command(cli: Remote, **values: Any) -> None:
        given = {name: value for name in OPTIONS if (value := values.pop(name))}
        for name, of_all in _REPEATED.items():
            if name in given:
                given[name] = of_all(given[name])
        await body(cli, **values, options=cast("TaskOptions", given))

    parameters: list[inspect.Parameter] = []
    for parameter in signature.parameters.values():
        shown = [_parameter(name) for name in OPTIONS]
        parameters += shown if parameter.name == "options" else [parameter]
    vars(command)["__signature__"] = signature.replace(parameters=parameters)
    command.__doc__ = body.__doc__
    return command


def _parameter(name: str) -> inspect.Parameter:
    annotation = OPTIONS[name]
    default = _NOT_GIVEN.get(annotation.__origin__)
    return inspect.Parameter(
        name, inspect.Parameter.POSITIONAL_OR_KEYWORD, annotation=annotation, default=default
    )
