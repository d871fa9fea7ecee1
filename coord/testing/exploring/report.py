"""What a search writes: its progress, and the account of a failure."""

from __future__ import annotations

import sys
import time
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from types import ModuleType

from agentnode.base.logs import load_structlog
from coord.testing.everywhere import PROGRESS_PERIOD_S, uncaptured
from coord.testing.exploring import dates
from coord.testing.exploring.faults import Kind, as_text
from coord.testing.exploring.trial import Setup, Trial


class Progress:
    """The real time and the schedules that a search has used."""

    def __init__(self, seconds: float) -> None:
        self.schedules = 0
        self._seconds = seconds
        self._began_s = self._shown_s = time.perf_counter()

    @property
    def is_over(self) -> bool:
        """True once the time is used up."""
        return time.perf_counter() - self._began_s >= self._seconds

    def show(self, stage: str, *, always: bool = False) -> None:
        """Write a line, unless the last one is recent."""
        now_s = time.perf_counter()
        if always or now_s - self._shown_s >= PROGRESS_PERIOD_S:
            self._shown_s = now_s
            used = f"{now_s - self._began_s:.0f} of {self._seconds:g} s"
            with uncaptured():
                sys.stderr.write(f"explore: {self.schedules:,} schedules in {used}; {stage}\n")


@contextmanager
def without_logs() -> Iterator[None]:
    """Drop the log of workers, which would bury the failing run under hundreds of others."""
    structlog = load_structlog()
    before = structlog.get_config() if structlog.is_configured() else None
    structlog.configure(
        processors=[lambda _logger, _level, _event: ""],
        logger_factory=structlog.ReturnLoggerFactory(),
        wrapper_class=structlog.make_filtering_bound_logger(0),
        cache_logger_on_first_use=False,
    )
    try:
        yield
    finally:
        if before is None:
            structlog.reset_defaults()
        else:
            structlog.configure(**before)


def story(trial: Trial) -> str:
    """Return the faults of a failed run as numbered lines."""
    events = [(one.at_ms, one.text) for one in trial.strikes]
    for kind, size in (one.form for one in trial.schedule):
        if kind is Kind.DATE:
            start = dates.start_of(trial.schedule).time().isoformat("milliseconds")
            events.append((size, f"the date changes, in a run that started at {start} UTC"))
    if not events:
        return "The scenario fails without any fault."
    events.sort(key=lambda event: event[0])
    faults = "this fault" if len(events) == 1 else f"these {len(events)} faults"
    lines = [f"  {n}. At {ms / 1_000:g} s, {text}." for n, (ms, text) in enumerate(events, 1)]
    return "\n".join([f"The scenario fails under {faults}:", *lines])


def expression(setup: Setup, trial: Trial, deploy: object, names: Mapping[str, object]) -> str:
    """Return the call that repeats a run. `names` are the variables of the caller of `explore`."""

    def name_of(value: object, default: str) -> str:
        known = [name for name, one in names.items() if one is value and name.isidentifier()]
        modules = {name: one for name, one in names.items() if isinstance(one, ModuleType)}
        known += [
            f"{name}.{attribute}"
            for name, module in modules.items()
            for attribute, one in vars(module).items()
            if one is value and name.isidentifier()
        ]
        return default if default in known or not known else known[0]

    own_name = str(getattr(setup.scenario, "__name__", ""))
    arguments = [name_of(setup.scenario, own_name if own_name.isidentifier() else "scenario")]
    arguments.append(f'seed="{as_text(setup.seed, trial.schedule)}"')
    if deploy is not None:
        arguments.append(f"deploy={name_of(deploy, 'new_agent')}")
    if setup.without:
        listed = ", ".join(f'"{one}"' for one in sorted(setup.without))
        arguments.append(f"without=[{listed}]")
    return f"await explore({', '.join(arguments)})"
