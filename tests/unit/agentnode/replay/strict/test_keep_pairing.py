"""`--keep` gives each changed call its own outcome, or leaves the run parked."""

import _thread
import asyncio
import os
import random
from concurrent.futures import ThreadPoolExecutor

import pytest

from agentnode.replay.strict import reasons
from agentnode.replay.strict.data import _digest_of
from agentnode.replay.strict.judge import Call, Judge, Keep, Notes, Record
from tests.support.strict import act, world

NAMES = ["ada", "bob", "cyd"]
SECONDS = {"ada": 3, "bob": 1, "cyd": 2}
REFUSAL = "--keep does not guess which call gets which outcome"


async def ask(prompt: str, name: str = "") -> str:
    name = name or prompt.rpartition(" ")[2]
    await asyncio.sleep(SECONDS[name])
    return act(name)


async def draft(prompt: str, name: str) -> str:
    return await ask(prompt, name)


def step(ctx, prompt, name):
    return ctx.step(ask, prompt, name)


def child(ctx, prompt, name):
    return ctx.call(world.child, name, prompt)


def effect(ctx, prompt, name):
    return ctx.once(ask, prompt, name, key=name)


def rekeyed_effect(ctx, prompt, name):
    return ctx.once(ask, "same", name, key=f"{prompt} {name}")


def renamed_step(ctx, prompt, name):
    return ctx.step(ask if prompt == "old" else draft, "same", name)


def renamed_branch(ctx, prompt, name):
    async def old():
        return await step(ctx, prompt, name)

    async def new():
        return await step(ctx, prompt, name)

    return old() if prompt == "old" else new()


def merged(ctx, prompt, name):
    return ctx.step(ask, f"{prompt} {name}")


async def sleep(ctx, prompt, name):
    await ctx.sleep(SECONDS[name] * 1_000 + (prompt == "new"))
    return act(name)


async def fan_out(ctx, make, prompt, names=NAMES):
    if prompt == "new":
        await asyncio.create_task(asyncio.sleep(0))  # this shifts the numbers of the branches
    results = await asyncio.gather(*[make(ctx, prompt, name) for name in names])
    await ctx.wait("go")
    return results


async def parked_by(app, body, *settings, names=NAMES):
    app.build(body)
    world.child = app.child
    await app.deploy(body, *settings, "old", NAMES)
    await app.deploy(body, *settings, "new", names)
    await app.signal()
    return await app.parked()


@pytest.mark.parametrize(
    ("make", "names"),
    [
        (step, NAMES),
        (step, NAMES[::-1]),
        (child, NAMES[::-1]),
        (renamed_step, NAMES[::-1]),
        (renamed_branch, NAMES),
    ],
)
async def test_each_branch_gets_its_own_outcome(app, make, names):
    assert await parked_by(app, fan_out, make, names=names)
    await app.resolve(keep=True)
    assert (await app.result(), sorted(world.ledger)) == (names, NAMES)


@pytest.mark.slow
@pytest.mark.parametrize("make", [effect, rekeyed_effect])
async def test_each_effect_gets_its_own_outcome(app, make):
    await parked_by(app, fan_out, make)
    for _ in NAMES:  # each key is a name of its own
        await app.resolve(keep=True)
    assert (await app.result(), sorted(world.ledger)) == (NAMES, NAMES)


@pytest.mark.parametrize(("make", "names"), [(merged, NAMES), (merged, ["cyd"]), (sleep, NAMES)])
async def test_calls_that_differ_only_in_what_has_changed_stay_parked(app, make, names):
    assert REFUSAL in await parked_by(app, fan_out, make, names=names)
    assert (await app.get()).return_cause == "UNMATCHED_RECORD"
    await app.resolve(keep=True)
    assert REFUSAL in await app.parked()
    await app.deploy(fan_out, make, "old")
    assert await app.result() == NAMES


async def test_equal_calls_are_interchangeable(app):
    await parked_by(app, fan_out, lambda ctx, prompt, _: step(ctx, prompt, "bob"))
    await app.resolve(keep=True)
    assert await app.result() == world.ledger == ["bob"] * 3


def spell(prompt: str, name: str) -> str:
    return act(name)


@pytest.fixture
def foreign_thread():
    """A library's thread that `threading` does not know, and that is blocked in a system call."""
    reading, writing = os.pipe()

    def read():
        os.read(reading, 1)
        os.close(reading)

    _thread.start_new_thread(read, ())
    yield
    os.close(writing)


@pytest.mark.slow
async def test_each_thread_gets_its_own_outcome(app, foreign_thread):
    def in_threads(ctx, prompt, names):
        with ThreadPoolExecutor(3) as pool:
            results = list(pool.map(lambda name: ctx.step(spell, prompt, name), names))
        ctx.wait("go")
        return results

    async def until(state):
        """Virtual time does not wait for the threads of a pool."""
        while not (task := await app.get()).parked and task.state.name not in (state, "DEAD"):
            await app.cluster.advance(10)

    await app.deploy(in_threads, "old", NAMES)
    await until("SUSPENDED")
    await app.deploy(in_threads, "new", NAMES[::-1])
    await app.signal()
    await until("COMPLETED")
    await app.resolve(keep=True)
    await until("COMPLETED")
    assert (await app.result(), sorted(world.ledger)) == (NAMES[::-1], NAMES)


async def test_a_stored_decision_to_pair_by_branch_still_applies(app, monkeypatch):
    def without_marker(*args, note_of=reasons.note_of):
        return {name: one for name, one in note_of(*args).items() if name != "by_values"}

    async def two_rounds(ctx, prompt, names):
        await ctx.step(ask, f"{prompt} ada")
        return await fan_out(ctx, merged, prompt, names)

    monkeypatch.setattr(reasons, "note_of", without_marker)
    await parked_by(app, two_rounds)
    await app.resolve(keep=True)
    assert (await app.result(), len(world.ledger)) == (NAMES, 4)


def pairs_of(old, new, at_once, rng):
    """Return the values of each call and of its record, up to the first refusal."""

    def fields(values, branch):
        data = _digest_of([one.encode() for one in values])
        return {"id": "|".join(values), "name": "step ask", "data": data, "branch": str(branch)}

    todo = [
        Call(**fields(one, at), values=[value.encode() for value in one])
        for at, one in enumerate(new, 5)
    ]
    ended = sorted(enumerate(old, 1), key=lambda one: ((one[0] - 1) // at_once, rng.random()))
    records = [Record(**fields(one, branch), position=at) for at, (branch, one) in enumerate(ended)]
    judge, pairs = Judge(records, Notes()), []
    for _ in range(min(at_once, len(todo))):
        judge.hold(todo.pop(0))
    while record := judge.awaited():
        _, call, keep = judge.difference(record)
        if keep is not Keep.PAIR:
            break
        judge.keep(call, record)
        judge.end(call)
        pairs.append((call.id.split("|"), record.id.split("|")))
        if todo:
            judge.hold(todo.pop(0))
    return pairs


@pytest.mark.parametrize("constants", [0, 1, 4])
@pytest.mark.parametrize("at_once", [5, 40])
def test_a_large_fan_out_is_paired_although_its_digests_have_few_bits(constants, at_once):
    rng = random.Random(constants)
    names = [f"name {rng.random()}" for _ in range(40)]
    old, new = ([[one, name, *"x" * constants] for name in names] for one in ("old", "new"))
    pairs = pairs_of(old, new, at_once, rng)
    assert [call[1] for call, _ in pairs] == [record[1] for _, record in pairs]
    assert len(pairs) == len(names)


@pytest.mark.parametrize("constants", [0, 1, 3, 11])
def test_equal_bits_do_not_pair_a_call_with_the_record_of_another(constants):
    rng = random.Random(constants)
    for _ in range(200):
        names = [f"name {rng.random()}" for _ in range(4)]
        old, new = ([[f"{one} {name}", *"x" * constants] for name in names] for one in "ab")
        for call, record in pairs_of(old, new, 4, rng):
            assert call[0][1:] == record[0][1:]
