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
    "type": Annotated[
        str, typer.Option("--type", metavar="TYPE", help="Task type, which selects the handler.")
    ],
    "priority": Annotated[
        int,
        whole(
            "--priority", low=-(2**31), high=2**31 - 1, help="Priority; higher values run first."
        ),
    ],
    "delay_ms": _ms("--delay-ms", "Delay before the task can be claimed."),
    "not_before_unix_ms": Annotated[
        int,
        whole(
            "--not-before-unix-ms",
            high=LATEST_UNIX_MS,
            help="Earliest time at which the task can be claimed, as Unix time in milliseconds.",
        ),
    ],
    "max_attempts": Annotated[
        int,
        whole("--max-attempts", high=MOST_ATTEMPTS, help="Maximum number of attempts. 0 means 3."),
    ],
    "max_lost_leases": Annotated[
        int,
        whole(
            "--max-lost-leases",
            high=MOST_ATTEMPTS,
            help="Maximum number of workers that may be lost while running the task. 0 means 10, "
            "or the maximum attempts if that is higher.",
        ),
    ],
    "backoff_initial_ms": _ms(
        "--backoff-initial-ms", "Delay before the first retry. 0 means 1000."
    ),
    "backoff_max_ms": _ms("--backoff-max-ms", "Maximum delay between attempts. 0 means 60000."),
    "backoff_multiplier_permille": Annotated[
        int,
        whole(
            "--backoff-multiplier-permille",
            high=100_000,
            help="Backoff multiplier, in thousandths. 0 means 2000, which doubles each delay.",
        ),
    ],
    "attempt_timeout_ms": _ms(
        "--attempt-timeout-ms", "Timeout for each attempt. 0 means no limit."
    ),
    "progress_timeout_ms": _ms(
        "--progress-timeout-ms", "Maximum time without progress. 0 means no limit."
    ),
    "total_timeout_ms": _ms(
        "--total-timeout-ms", "Timeout for all attempts together. 0 means no limit."
    ),
    "schedule_to_start_timeout_ms": _ms(
        "--schedule-to-start-timeout-ms",
        "Maximum time that the ready task waits for a worker. 0 means no limit.",
    ),
    "retry_jitter_permille": Annotated[
        int,
        whole(
            "--retry-jitter-permille",
            high=1_000,
            help="Random jitter added to each retry delay, in thousandths. 0 means 200, or up to "
            "20%.",
        ),
    ],
    "on_exhausted": Annotated[
        int,
        typer.Option(
            "--on-exhausted",
            parser=WORDS["on_exhausted"],
            metavar="dead|pause",
            help="What happens when no attempts are left: the task is dead, or its queue is "
            "paused.",
            show_default="dead",
        ),
    ],
    "retention_ms": _ms(
        "--retention-ms",
        "How long to keep the finished task. 0 means 1 hour, or 10 minutes if it completed.",
    ),
    "idempotency_key": Annotated[
        str,
        typer.Option(
            "--idempotency-key",
            metavar="KEY",
            help="Submitting again with this key returns the original task.",
        ),
    ],
    "labels": Annotated[
        list[str] | None,
        typer.Option("--label", metavar="KEY=VALUE", help="Task label; repeatable."),
    ],
    "requires": Annotated[
        list[str] | None,
        typer.Option(
            "--require",
            metavar="CONDITION",
            help="Require a worker label: ssd, gpu=a100, zone!=eu, 'zone in (a,b)', version>=2.1. "
            "Repeatable; all must match.",
        ),
    ],
    "resources": Annotated[
        list[str] | None,
        typer.Option(
            "--resource",
            metavar="NAME=N",
            help="Worker resource that the task uses while it runs, such as gpu=1. Repeatable.",
        ),
    ],
    "limits": Annotated[
        list[str] | None,
        typer.Option(
            "--limit",
            metavar="NAME[=COST]",
            help="Named limit that must admit the task (see coord limit). Repeatable.",
        ),
    ],
    "concurrency_key": Annotated[
        str,
        typer.Option(
            "--concurrency-key",
            metavar="KEY",
            help="Tasks in the queue that share this key run one at a time.",
        ),
    ],
    "concurrency_limit": Annotated[
        int,
        whole(
            "--concurrency-limit",
            high=AMOUNT,
            help="Maximum concurrent tasks with the concurrency key. 0 means 1.",
        ),
    ],
    "fairness_key": Annotated[
        str,
        typer.Option(
            "--fairness-key",
            metavar="KEY",
            help="Tenant of the task. Tenants share a queue equally, or according to their "
            "weights.",
        ),
    ],
    "deadline_ms": _ms("--deadline-ms", "Deadline, for queues with the deadline policy."),
    "weight": Annotated[
        int,
        whole(
            "--weight",
            high=MOST_COST,
            help="For queues with the cost policy: the task with the smallest weight + size / "
            "speed runs first.",
        ),
    ],
    "size": Annotated[int, whole("--size", high=MOST_COST, help="See --weight.")],
    "concurrency_strategy": Annotated[
        int,
        typer.Option(
            "--concurrency-strategy",
            parser=WORDS["concurrency_strategy"],
            metavar="STRATEGY",
            help="What happens if the concurrency key is in use: queue, ordered, "
            "ordered-blocking, cancel-newest, cancel-oldest or replace.",
            show_default="queue",
        ),
    ],
    "affinity_key": Annotated[
        str,
        typer.Option(
            "--affinity-key",
            metavar="KEY",
            help="Tasks in the queue that share this key go to the same worker.",
        ),
    ],
    "affinity_wait_ms": _ms(
        "--affinity-wait-ms",
        "Maximum wait for the preferred worker, after which any worker may claim the task. 0 "
        "means 3000.",
    ),
    "payload_form": Annotated[
        int,
        typer.Option(
            "--payload-form",
            parser=WORDS["payload_form"],
            metavar="single|named|none",
            help="Whether the payload is the task function's only argument, or its arguments by "
            "name.",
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
