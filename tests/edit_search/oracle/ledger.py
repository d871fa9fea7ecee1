"""What the programs and the outside world report during one trial.

Nothing here comes from the journal. Calls are described by what the program passed to them, and
answers by what the services returned."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any, NamedTuple

SERVED = ("step", "once")  # the methods whose function calls a service
ENCLOSING = "nested"  # the step function that makes durable calls of its own


@dataclass(frozen=True)
class Release:
    """What a worker runs. With `is_recompiled`, the same source has different bytecode."""

    source: str
    settings: dict[str, Any]
    is_recompiled: bool = False


class Call(NamedTuple):
    """A durable call. `occurrence` counts the equal calls that its execution has made before."""

    method: str
    name: str
    data: str = ""
    occurrence: int = 0

    def __str__(self) -> str:
        repeat = f" no. {self.occurrence + 1}" if self.occurrence else ""
        return f"{self.method} {self.name}({self.data}){repeat}"


class Scope(NamedTuple):
    """Code that replays as a whole: a task's handler, or a step that makes durable calls."""

    task: str
    step: Call | None = None


@dataclass(frozen=True)
class Outcome:
    value: Any = None
    error: BaseException | None = None

    def unwrap(self) -> Any:
        if self.error is not None:
            raise self.error
        return self.value

    def __str__(self) -> str:
        return repr(self.value) if self.error is None else f"raised {type(self.error).__name__}"


@dataclass(eq=False)
class Execution:
    """One pass through the code of a scope. `crashes` counts the crashes before its start."""

    scope: Scope
    function: str
    arguments: tuple[Any, ...]
    release: Release
    crashes: int
    calls: list[Call] = field(default_factory=list)
    ending: Outcome | None = None

    def __str__(self) -> str:
        return f"{self.function}{self.arguments} starts"


@dataclass(eq=False)
class Event:
    execution: Execution
    call: Call
    outcome: Outcome

    def __str__(self) -> str:
        return f"  {self.execution.function}: {self.call}: {type(self).__name__} {self.outcome}"


class Answer(Event):
    """A service has answered the function of a call."""


class Observation(Event):
    """The program has seen a call end or a timeout expire."""


@dataclass(eq=False)
class Action(Event):
    """A service has changed the world, whether or not its receipt, the `outcome`, arrives."""

    request: str


@dataclass
class Ledger:
    entries: list[Execution | Event | str] = field(default_factory=list)
    # By method, name and data, with the values that people have given in reply:
    signals: Counter[tuple[Call, str]] = field(default_factory=Counter)
    # Approvals that were decided and messages that arrived:
    received: Counter[Call] = field(default_factory=Counter)
    states: dict[str, str] = field(default_factory=dict)  # by task, at the end of the trial
    result: Any = None  # of the first task, as the cluster has stored it

    def of_type(self, kind: type) -> list[Any]:
        return [entry for entry in self.entries if isinstance(entry, kind)]

    def __str__(self) -> str:
        return "\n".join(map(str, self.entries))


def describe(function: Callable[..., Any], arguments: tuple[Any, ...]) -> str:
    """Return all that a function gets from its caller: arguments, captured values and `self`."""
    captured = [cell.cell_contents for cell in function.__closure__ or ()]
    bound = vars(function.__self__).values() if hasattr(function, "__self__") else ()
    return ", ".join(map(repr, (*bound, *captured, *arguments)))
