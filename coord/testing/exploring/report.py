"""What a search writes: its progress, and the account of a failure."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from types import ModuleType

from agentnode.base.logs import load_structlog
from coord.testing.exploring import dates
from coord.testing.exploring.faults import Kind, as_text
from coord.testing.exploring.trial import Setup, Trial
from coord.testing.progress import ProgressLines


class Progress:
    """The real time and the schedules that a search has used."""

    def __init__(self, seconds: float) -> None:
        self.schedules = 0
        self._seconds = seconds
        self._lines = ProgressLines()

    @property
    def is_over(self) -> bool:
        """True once the time is used up."""
        return self._lines.elapsed_s >= self._seconds

    def show(self, stage: str) -> None:
        """Write a line, unless the last one is recent."""
        if self._lines.is_due:
            limit = "" if self.is_over else f" of {self._seconds:g}"
            used = f"{self._lines.elapsed_s:.0f}{limit} s"
            self._lines.write(f"explore: {self.schedules:,} schedules in {used}; {stage}")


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


def how_to_repeat(setup: Setup, trial: Trial, deploy: object, names: Mapping[str, object]) -> str:
    """Return the call that repeats a run, or only its seed if an argument has no name, as a lambda
    does. `names` are the variables of the caller of `explore`."""
    seed = f'seed="{as_text(setup.seed, trial.schedule)}"'
    scenario = _name_of(setup.scenario, names)
    new_code = None if deploy is None else _name_of(deploy, names)
    if scenario is None or (deploy is not None and new_code is None):
        return f"Repeat it with the same call and {seed}"
    arguments = [scenario, seed]
    if new_code is not None:
        arguments.append(f"deploy={new_code}")
    if setup.without:
        listed = ", ".join(f'"{one}"' for one in sorted(setup.without))
        arguments.append(f"without=[{listed}]")
    return f"Repeat it with: await explore({', '.join(arguments)})"


def _name_of(value: object, names: Mapping[str, object]) -> str | None:
    known = [name for name, one in names.items() if one is value and name.isidentifier()]
    known += [
        f"{name}.{attribute}"
        for name, module in names.items()
        if isinstance(module, ModuleType) and name.isidentifier()
        for attribute, one in vars(module).items()
        if one is value
    ]
    own = str(getattr(value, "__name__", ""))
    # Under `asyncio.run(explore(...))`, the caller is the event loop, which has no name for it.
    is_global = getattr(value, "__globals__", {}).get(own) is value
    return own if own in known or (is_global and not known) else next(iter(known), None)
