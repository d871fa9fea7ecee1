"""Writes random deterministic programs that follow the guides.

Every branch keeps what it has seen in a list, from which later calls take their data. Branches also
append to the list `order`, which is part of the result, so the order of outcomes is visible."""

from __future__ import annotations

import itertools
import random
from collections.abc import Collection
from dataclasses import dataclass, replace

from tests.edit_search.oracle.library import to_plain
from tests.edit_search.oracle.trial import MAILBOX

SETTINGS = {"model": "small", "limit": 500, "items": ["ann", "bob"], "style": "brief"}
_CALLS = {
    "step": 6, "keyed": 1, "lambda": 1, "method": 1, "quote": 1, "once": 3, "charge": 2,
    "repeatable": 1, "send": 1,
}  # fmt: skip
_WAITS = {"wait": 1, "expiring_wait": 1, "sleep": 2, "approve": 1, "child": 2, "start": 1}
_BLOCKS = {
    "if": 1, "limit": 1, "loop": 1, "fallback": 3, "compensate": 3, "finally": 2, "ignore": 2,
    "retry_loop": 2, "retrying": 3, "patched": 1, "nested": 1,
}  # fmt: skip
_CONCURRENT = {
    "gather": 3, "gather_calls": 1, "gather_errors": 2, "group": 2, "race": 2, "timeout": 3,
    "semaphore": 1, "rate_limit": 1, "background": 1,
}  # fmt: skip
_WEIGHTS = _CALLS | _WAITS | _BLOCKS | _CONCURRENT
FEATURES = (*_WEIGHTS, "shared_data")


@dataclass(frozen=True)
class _Place:
    """Where a statement is."""

    depth: int = 0
    items: tuple[str, ...] = ()  # the variables of the enclosing loops
    excluded: frozenset[str] = frozenset()

    def inside(self, *excluded: str) -> _Place:
        return replace(self, depth=self.depth + 1, excluded=self.excluded.union(excluded))


def _indent(lines: list[str]) -> list[str]:
    return [f"    {line}" for line in lines]


class Writer:
    """`labels` lists the requests of the program, for which a case chooses delays and failures."""

    def __init__(self, rng: random.Random, features: Collection[str], is_plain: bool) -> None:
        self._rng, self._is_plain = rng, is_plain
        self._features = {"step", "fallback", *features} - set(_CONCURRENT if is_plain else ())
        self._numbers = itertools.count(1)
        self._functions: list[str] = []
        self.labels: list[str] = []

    def program(self) -> str:
        self._function("main", "", _Place(), self._rng.randint(1, 3))
        source = "\n".join(self._functions)
        return to_plain(source) if self._is_plain else source

    def _function(self, name: str, parameters: str, place: _Place, size: int) -> None:
        start = "given" if parameters else "'start'"
        body = [f"seen, order = [{start}], []", *self._block(place, size)]
        head = [] if name.startswith("inner") else ["@agent.task()"]
        head.append(f"async def {name}(ctx{parameters}):")
        self._functions += [*head, *_indent([*body, "return ' '.join(seen + order)"]), ""]

    def _block(self, place: _Place, size: int = 0) -> list[str]:
        size = size or self._rng.choice([1, 1, 2])
        return [line for _ in range(size) for line in self._statement(place)]

    def _choose(self, kinds: Collection[str], place: _Place) -> str:
        kinds = [one for one in kinds if one in self._features and one not in place.excluded]
        return self._rng.choices(kinds, [_WEIGHTS[one] for one in kinds])[0]

    def _statement(self, place: _Place) -> list[str]:
        is_leaf = self._rng.random() < 0.25 + 0.3 * place.depth
        kind = self._choose(_CALLS | _WAITS if is_leaf else _BLOCKS | _CONCURRENT, place)
        if kind in _CALLS:
            return self._record(self._call(kind, place), kind)
        return getattr(self, f"_{kind}")(place, next(self._numbers))

    # ---- calls

    def _record(self, call: str, kind: str = "step") -> list[str]:
        if kind == "quote":
            return [f"offer = await {call}", "seen.append(f'{offer.offer}-{offer.discount}')"]
        if kind == "send":
            return [f"await {call}"]
        return [f"seen.append(await {call})", "order.append(seen[-1][:8])"]

    def _data(self) -> str:
        choices = ["'fixed'", "seen[-1]", "seen[-1]", "settings['model']"]
        if "shared_data" in self._features:
            choices.append("str(order)")
        return self._rng.choice(choices)

    def _name(self, name: str, place: _Place) -> str:
        """Return an expression for a name that differs in each iteration of the loops."""
        return " + ".join([repr(name), *place.items])

    def _call(self, kind: str, place: _Place, data: str = "") -> str:
        if kind == "step" and self.labels and self._rng.random() < 0.15 and not data:
            return f"ctx.step(ask, {self.labels[0]!r})"  # an equal call may occur elsewhere
        self.labels.append(label := f"{kind[0]}{next(self._numbers)}")
        data, key = data or self._data(), self._name(label, place)
        arguments = ", ".join([repr(label), *place.items, data])
        return {
            "step": f"ctx.step(ask, {arguments})",
            "keyed": f"ctx.step(ask, {arguments}, key={label!r})",
            "lambda": f"ctx.step((lambda x: lambda: ask({label!r}, x))({data}), key={label!r})",
            "method": f"ctx.step(Account({data}).read, {label!r})",
            "quote": f"ctx.step(quote, {arguments})",
            "once": f"ctx.once(pay, {arguments}, key={key})",
            "charge": f"ctx.step(charge, {arguments})",
            "repeatable": f"ctx.once(charge, {arguments}, key={key}, repeatable=True)",
            "send": f"ctx.send({MAILBOX!r}, {key} + {data})",
        }[kind]

    def _text_call(self, place: _Place, data: str = "") -> str:
        """Return a step or an effect whose result is text."""
        return self._call(self._choose(_CALLS, place.inside("quote", "send")), place, data)

    def _wait(self, place: _Place, number: int) -> list[str]:
        return self._record(f"ctx.wait('w{number}')")

    def _expiring_wait(self, place: _Place, number: int) -> list[str]:
        name = self._rng.choice(["w", "never"])
        wait = self._record(f"ctx.wait('{name}{number}', timeout_ms=60_000)")
        return self._try(wait, "except TimeoutError:", ["seen.append('expired')"])

    def _sleep(self, place: _Place, number: int) -> list[str]:
        return [f"await ctx.sleep({self._rng.choice([2_000, 60_000]) + number})"]

    def _approve(self, place: _Place, number: int) -> list[str]:
        return self._record(f"ctx.approve({self._name(f'a{number}', place)}, {self._data()})")

    def _child_arguments(self, place: _Place, number: int) -> str:
        inner = _Place(place.depth + 1, excluded=frozenset({"child", "start"}))
        self._function(f"child{number}", ", given: str", inner, self._rng.randint(1, 2))
        return f"child{number}, {' + '.join([self._data(), *place.items])}"

    def _child(self, place: _Place, number: int) -> list[str]:
        return self._record(f"ctx.call({self._child_arguments(place, number)})")

    def _start(self, place: _Place, number: int) -> list[str]:
        start = f"handle{number} = await ctx.start({self._child_arguments(place, number)})"
        return [start, *self._block(place.inside()), *self._record(f"handle{number}.result()")]

    def _nested(self, place: _Place, number: int) -> list[str]:
        inner = _Place(place.depth + 1, excluded=frozenset({*_WAITS, "nested", "patched"}))
        inner = replace(inner, excluded=inner.excluded | {"rate_limit", "once", "repeatable"})
        self._function(f"inner{number}", ", given: str", inner, 2)
        data = " + ".join([self._data(), *place.items])
        return self._record(f"ctx.step(nested, 'inner{number}', {data})")

    # ---- control flow

    def _if(self, place: _Place, number: int) -> list[str]:
        first, second = (_indent(self._block(place.inside())) for _ in range(2))
        return ["if seen[-1][-1] in '02468':", *first, "else:", *second]

    def _limit(self, place: _Place, number: int) -> list[str]:
        test = self._rng.choice(["< 700", "> 300", "> 700"])
        return [f"if settings['limit'] {test}:", *_indent(self._block(place.inside()))]

    def _loop(self, place: _Place, number: int) -> list[str]:
        # A branch that outlives its iteration would see the loop's variable change.
        inner = replace(place.inside("gather"), items=(*place.items, f"item{number}"))
        return [f"for item{number} in settings['items']:", *_indent(self._block(inner))]

    def _patched(self, place: _Place, number: int) -> list[str]:
        return [f"if await ctx.patched('p{number}'):", *_indent(self._block(place.inside()))]

    def _try(self, body: list[str], clause: str, handling: list[str]) -> list[str]:
        return ["try:", *_indent(body), clause, *_indent(handling)]

    def _except(self) -> str:
        return f"except {self._rng.choice(['Exception', 'Exception', 'OSError'])}:"

    def _fallback(self, place: _Place, number: int) -> list[str]:
        return self._try(self._block(place.inside()), self._except(), self._block(place.inside()))

    def _compensate(self, place: _Place, number: int) -> list[str]:
        body, handling = self._block(place.inside()), self._block(place.inside(), 1)
        return self._try(body, self._except(), [*handling, "raise"])

    def _finally(self, place: _Place, number: int) -> list[str]:
        cleanup = self._block(replace(place.inside(*_WAITS), depth=3), 1)
        return self._try(self._block(place.inside()), "finally:", cleanup)

    def _ignore(self, place: _Place, number: int) -> list[str]:
        handling = ["seen.append('failed')", f"order.append('failed{number}')"]
        return self._try(self._block(place.inside()), self._except(), handling)

    def _retry_loop(self, place: _Place, number: int) -> list[str]:
        body = self._record(self._text_call(place, "'fixed'"))
        if "timeout" in self._features and self._rng.random() < 0.3:
            body = [f"async with ctx.timeout('t{number}', 4.1):", *_indent(body)]
        handling = [f"if try{number} == 1:", "    raise"]
        if "sleep" in self._features - place.excluded and self._rng.random() < 0.5:
            handling += self._sleep(place, number)
        attempt = self._try([*body, "break"], "except Exception:", handling)
        return [f"for try{number} in range(2):", *_indent(attempt)]

    def _retrying(self, place: _Place, number: int) -> list[str]:
        backoff_ms = self._rng.choice([100, 1_500, 120_000])
        head = (
            f"with ctx.retrying(Retry({self._rng.randint(2, 3)}, backoff_initial_ms={backoff_ms})):"
        )
        return [head, *_indent(self._block(place.inside()))]

    # ---- concurrency

    def _branches(self, place: _Place, number: int, head: str = "") -> tuple[list[str], str]:
        """Return the definitions of some branches, and an expression for their coroutines."""
        lines, names = [], [f"branch{number}{letter}" for letter in "abc"]
        del names[self._rng.choice([2, 2, 3]) :]
        for name in names:
            body = self._block(place.inside("rate_limit"))
            body = [head, *_indent(body)] if head else body
            lines += [f"async def {name}(seen):", *_indent([*body, "return seen[-1]"])]
        return lines, f"[{', '.join(f'{name}(seen[-1:])' for name in names)}]"

    def _gather(self, place: _Place, number: int) -> list[str]:
        lines, branches = self._branches(place, number)
        return [*lines, f"seen += await asyncio.gather(*{branches})"]

    def _gather_calls(self, place: _Place, number: int) -> list[str]:
        calls = ", ".join(self._text_call(place) for _ in range(2))
        return [f"seen += await asyncio.gather({calls})"]

    def _gather_errors(self, place: _Place, number: int, head: str = "") -> list[str]:
        lines, branches = self._branches(place, number, head)
        lines.append(f"results = await asyncio.gather(*{branches}, return_exceptions=True)")
        if self._rng.random() < 0.5:
            check = ["if isinstance(result, BaseException):", "    raise result"]
            lines += ["for result in results:", *_indent(check)]
        return [*lines, "seen += [one if isinstance(one, str) else 'failed' for one in results]"]

    def _semaphore(self, place: _Place, number: int) -> list[str]:
        lines = self._gather_errors(place, number, f"async with permits{number}:")
        return [f"permits{number} = ctx.semaphore({self._rng.randint(1, 2)})", *lines]

    def _group(self, place: _Place, number: int) -> list[str]:
        lines, branches = self._branches(place, number)
        return [
            *lines,
            "async with asyncio.TaskGroup() as group:",
            f"    tasks = [group.create_task(one) for one in {branches}]",
            "seen += [task.result() for task in tasks]",
        ]

    def _race(self, place: _Place, number: int) -> list[str]:
        lines, branches = self._branches(place, number)
        race = ["await asyncio.wait(tasks, return_when='FIRST_COMPLETED')"]
        cleanup = [
            "winners = [task for task in tasks if not task.cancel()]",
            "await asyncio.gather(*tasks, return_exceptions=True)",
        ]
        return [
            *lines,
            f"tasks = [asyncio.create_task(one) for one in {branches}]",
            *self._try(race, "finally:", cleanup),
            "seen.append(winners[0].result())",
        ]

    def _background(self, place: _Place, number: int) -> list[str]:
        inner = place.inside("rate_limit")
        body = _indent([*self._block(inner), "return seen[-1]"])
        task = f"task{number}"
        meanwhile = [*self._block(inner), f"seen.append(await {task})"]
        cleanup = [f"{task}.cancel()", f"await asyncio.gather({task}, return_exceptions=True)"]
        return [
            f"async def background{number}(seen):",
            *body,
            f"{task} = asyncio.create_task(background{number}(seen[-1:]))",
            *self._try(meanwhile, "finally:", cleanup),
        ]

    def _within_timeout(self, number: int, body: list[str]) -> list[str]:
        head = f"async with ctx.timeout('t{number}', {self._rng.choice([2.6, 4.1, 30.7])}):"
        lines = [head, *_indent(body)]
        if self._rng.random() < 0.3:
            return lines
        return self._try(lines, "except TimeoutError:", ["seen.append('late')"])

    def _timeout(self, place: _Place, number: int) -> list[str]:
        return self._within_timeout(number, self._block(place.inside("rate_limit")))

    def _rate_limit(self, place: _Place, number: int) -> list[str]:
        """Each branch makes one call after a pause, which ends before any timeout."""
        lines, names = [], [f"limited{number}{letter}" for letter in "abc"]
        for seconds, name in enumerate(names):
            call = self._text_call(place, repr(name))
            body = [
                f"await ctx.pause({name!r}, {seconds * 0.7:.1f})",
                f"found.append(await {call})",
            ]
            lines += [f"async def {name}(found):", *_indent(body)]
        branches = ", ".join(f"{name}(seen)" for name in names)
        gather = [f"await asyncio.gather({branches}, return_exceptions=True)"]
        return [*lines, *(self._within_timeout(number, gather) if number % 2 else gather)]
