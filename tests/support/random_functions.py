"""Random workflow functions, and a plain sequential interpreter for them.

A program is a list of steps over the workflow's parameters and the earlier steps. `describe` turns
it into SDK calls. `interpret` computes what these calls appear to say, with ordinary Python values
and nothing of the product."""

from __future__ import annotations

from collections.abc import Callable
from random import Random
from typing import Any, NamedTuple

from agentnode import Agent, Node, Result, Results, approve, each

agent = Agent(queue="random")

SKIPPED, FAILED = "<skipped>", "<failed>"
Value = int | None


def mix(left: Value, right: Value) -> Value:
    """Depend on the order of the arguments, and return None now and then."""
    found = (3 * (left or 0) + (right or 0) + 1) % 5
    return found or None


def spread(value: Value) -> list[Value]:
    return [mix(value, index) for index in range(2 if (value or 0) % 4 else (value or 0) % 3)]


def fold(values: list[Value]) -> Value:
    found: Value = len(values)
    for value in values:
        found = mix(found, value)
    return found


def facts_of(value: Value) -> dict[str, Any]:
    return {} if value is None else {"half": value / 2, "odd": value % 2 == 1}


def _result(value: Value) -> Result[Value]:
    return Result(value, facts=facts_of(value))


@agent.task()
async def combine(left: Value, right: Value) -> Result[Value]:
    return _result(mix(left, right))


@agent.task()
async def returned(value: Value) -> list[Value]:
    return spread(value)


@agent.task()
async def committed(value: Value) -> Result[list[Value]]:
    return Result([99], items=spread(value))


@agent.task()
async def total(values: list[Value]) -> Result[Value]:
    return _result(fold(values))


@agent.task()
async def total_of_results(values: Results[Value]) -> Result[Value]:
    return _result(fold(await values.all()))


@agent.workflow()
def child(values: list[Value], other: Value) -> Node[Value]:
    return total.node(combine.map(each(values), other))


TESTS: dict[str, tuple[Callable[[Any], Any], Callable[[Value], bool]]] = {
    "odd": (
        lambda facts: facts["odd"].present & facts["odd"],
        lambda value: value is not None and value % 2 == 1,
    ),
    "not odd": (
        lambda facts: ~facts["odd"].present | ~facts["odd"],
        lambda value: value is None or value % 2 == 0,
    ),
    "large": (
        lambda facts: facts["half"].present & (facts["half"] > 1),
        lambda value: value is not None and value > 2,
    ),
    "small": (
        lambda facts: facts["half"].present & (facts["half"] <= 1.5),
        lambda value: value is not None and value <= 3,
    ),
}


class Step(NamedTuple):
    """`args` are names, or literals. `tests` are pairs of a name and a key of `TESTS`."""

    name: str
    kind: str
    args: tuple[Any, ...]
    tests: tuple[tuple[str, str], ...] = ()
    decision: bool | None = None  # of its approval; None: it has none


class Program(NamedTuple):
    number: int
    numbers: list[Value]
    steps: list[Step]


def random_program(seed: int) -> Program:
    random, steps = Random(seed), []
    values, lists, with_facts, maps = ["number"], ["numbers"], list[str](), list[str]()

    def value() -> Any:
        return random.choice(values[-3:]) if random.random() < 0.8 else random.randint(0, 9)

    def some_list() -> Any:
        return random.choice(lists[-3:]) if random.random() < 0.8 else spread(random.randint(0, 9))

    def some_map(*others: str) -> str:
        return random.choice([*others, *maps])

    for index in range(random.randint(4, 8)):
        choices: dict[str, Callable[[], tuple[Any, ...]]] = {
            "combine": lambda: (value(), value()),
            "returned": lambda: (value(),),
            "committed": lambda: (value(),),
            "map": lambda: (some_list(), value()),
            "zip": lambda: (some_list(), some_list()),
            "flatten": lambda: (some_list(), random.choice(["returned", "committed"])),
            "child": lambda: (some_map("numbers"), value()),
        }
        if maps:
            choices["total"] = lambda: (some_map(),)
        name, kind = (
            f"s{index}",
            random.choice([*choices, "combine", "combine", *["total"] * 4 * bool(maps)]),
        )
        count = random.choice([0, 0, 0, 1, 2, 2]) if with_facts else 0
        tests = [(random.choice(with_facts), random.choice([*TESTS])) for _ in range(count)]
        decision = random.random() < 0.6 if random.random() < 0.2 else None
        steps.append(Step(name, kind, choices[kind](), tuple(tests), decision))
        (values if kind in {"combine", "total", "child"} else lists).append(name)
        with_facts += [name] if kind in {"combine", "total"} else []
        maps += [name] if kind in {"map", "zip", "flatten"} else []
    return Program(random.randint(0, 9), spread(random.randint(1, 3)), steps)


def describe(program: Program, output: str) -> Callable[..., Any]:
    """Return the workflow function of a program. Every failure is handled, so that the outcome of
    each step is independent of timing."""

    def function(number: int, numbers: list[Value]) -> Any:
        known: dict[str, Any] = {"number": number, "numbers": numbers}
        for step in program.steps:
            args = [known.get(one, one) if isinstance(one, str) else one for one in step.args]
            node = known[step.name] = _node(step.kind, *args).named(step.name)
            if step.decision is not None:
                node.when(approve(f"ok_{step.name}").approved)
            for name, test in step.tests:
                node.when(TESTS[test][0](known[name].facts))
            if step.kind == "zip":
                combine.node(0, 0).after(node.failed)
        return known[output]

    return function


def _node(kind: str, first: Any, second: Any = None) -> Any:
    def items(of: Any) -> Any:
        return of.items if isinstance(of, Node) else each(of)

    makers: dict[str, Callable[[], Any]] = {
        "combine": lambda: combine.node(first, second),
        "returned": lambda: returned.node(first),
        "committed": lambda: committed.node(first),
        "total": lambda: total_of_results.node(first),
        "child": lambda: child.node(first, second),
        "map": lambda: combine.map(items(first), second, window=2),
        "zip": lambda: combine.map(items(first), items(second)),
        "flatten": lambda: combine.map(
            (returned if second == "returned" else committed).map(items(first)).items.flatten(), 0
        ),
    }
    return makers[kind]()


def interpret(program: Program) -> dict[str, Any]:
    """Return the result of each step, or SKIPPED or FAILED."""
    known: dict[str, Any] = {"number": program.number, "numbers": program.numbers}
    for step in program.steps:
        args = [known.get(one, one) if isinstance(one, str) else one for one in step.args]
        tested = [known[name] for name, _ in step.tests]
        runs = not any(one in (SKIPPED, FAILED) for one in (*args, *tested))
        runs = runs and all(TESTS[test][1](known[name]) for name, test in step.tests)
        runs = runs and step.decision is not False
        known[step.name] = _computed(step.kind, *args) if runs else SKIPPED
    return {
        step.name: [99]
        if step.kind == "committed" and known[step.name] != SKIPPED
        else known[step.name]
        for step in program.steps
    }


def _computed(kind: str, first: Any, second: Any = None) -> Any:
    if kind == "zip" and len(first) != len(second):
        return FAILED
    rules: dict[str, Callable[[], Any]] = {
        "combine": lambda: mix(first, second),
        "returned": lambda: spread(first),
        "committed": lambda: spread(first),
        "total": lambda: fold(first),
        "child": lambda: fold([mix(one, second) for one in first]),
        "map": lambda: [mix(one, second) for one in first],
        "zip": lambda: [mix(*pair) for pair in zip(first, second, strict=True)],
        "flatten": lambda: [mix(item, 0) for one in first for item in spread(one)],
    }
    return rules[kind]()
