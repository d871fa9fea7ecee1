"""`Agent(record_inputs=...)`."""

from __future__ import annotations

import asyncio
import contextlib
import random
from dataclasses import dataclass, field
from functools import partial
from typing import Any

import pytest
from pydantic import AnyUrl, BaseModel, SecretStr, field_serializer

from agentnode import Agent, Context, TaskContext
from coord.client import JournalEntry, JournalState, NotFoundError
from coord.client.journal_types import is_aside
from coord.client.runs import inputs as forms
from coord.client.runs.input_reading import read_inputs
from coord.client.runs.inputs import StepInputs, step_name
from coord.testing import LocalCluster
from tests.support.strict import Log

MASK = "**********"


def noise(seed: object, size: int = 500) -> str:
    """Return text that compresses to `size` bytes."""
    return random.Random(str(seed)).randbytes(size).hex()


def ask(prompt: Any, *more: Any, **options: Any) -> str:
    return "ok"


async def recorded(cluster: LocalCluster, task_id: str) -> list[Any]:
    entries = await cluster.client.journal.read(task_id)
    found = map(StepInputs(entries).of, [one.number for one in entries])
    return [one.problem or one.value for one in found if one is not None]


async def run(handler: Any, setting: Any = True) -> tuple[list[Any], list[JournalEntry]]:
    agent = Agent(record_inputs=setting)
    task = agent.task()(handler)
    async with LocalCluster() as cluster:
        cluster.work(agent)
        handle = await task.submit()
        await handle.result()
        return await recorded(cluster, handle.task_id), await cluster.client.journal.read(
            handle.task_id
        )


async def test_every_way_in_which_a_call_ends() -> None:
    async def slow(items: list[int]) -> None:
        await asyncio.sleep(items[0])

    async def handler(ctx: Context) -> None:
        await ctx.step(partial(ask, "a"), 2, tone="dry")
        await ctx.step(slow, [3], key="wait#2")
        with contextlib.suppress(IndexError):
            await ctx.step(slow, [])
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(1):
                await ctx.step(slow, [9])
        await ctx.once(slow, [2], key="mail")

    found, entries = await run(handler)
    assert found[0] == {"prompt": "a", "*args": [2], "tone": "dry"}
    assert [one["items"] for one in found[1:]] == [[3], [], [9], [2]]
    calls = [one for one in entries if not is_aside(one)]
    assert [step_name(one) for one in calls] == ["ask", "wait#2", "slow", "slow", "mail"]
    assert [round(one.duration_ms / 1_000) for one in calls] == [0, 3, 0, 1, 2]
    found, without = await run(handler, False)
    assert (found, [one.key for one in without]) == ([], [one.key for one in entries])


async def test_a_plain_handler() -> None:
    def handler(ctx: TaskContext) -> None:
        ctx.once(ask, noise(1), key="mail")
        ctx.step(ask, noise(1) + "!")
        with contextlib.suppress(ZeroDivisionError):
            ctx.step(lambda by: 1 / by, 0, key="divide")

    found, entries = await run(handler)
    assert found == [{"prompt": noise(1)}, {"prompt": noise(1) + "!"}, {"by": 0}]
    assert entries[1].input_bytes < 100


class Login(BaseModel):
    password: SecretStr
    url: AnyUrl

    @field_serializer("password")
    def reveal(self, value: SecretStr) -> str:
        return value.get_secret_value()


@dataclass
class Account:
    login: Login
    token: str = field(repr=False)


async def test_secrets_and_values_that_are_not_data() -> None:
    cycle: list[Any] = []
    cycle += [cycle, cycle]
    lock = asyncio.Lock()
    account = Account(Login(password="hunter2", url="https://ann:hunter2@example.org/"), "hunter2")

    async def handler(ctx: Context) -> None:
        odd = cycle, lock, b"\xff", float("nan"), "é\ud800", {SecretStr("k"): {2, 1}, 3: None}
        await ctx.step(ask, account, *odd, key="k")

    (found,), _ = await run(handler)
    login = {"password": MASK, "url": f"https://ann:{MASK}@example.org/"}
    assert found["prompt"] == {"login": login, "token": MASK}
    assert found["*args"][:3] == [["<list>", "<list>"], "<Lock>", "<1 bytes>"]
    assert found["*args"][3:] == ["nan", "é\ufffd", {MASK: [1, 2], "3": None}]


async def test_credentials_in_plain_strings() -> None:
    def options(secret: str) -> dict[str, Any]:
        return {
            "api_key": secret,
            "headers": {"Authorization": secret, "X-API-Key": secret, "Accept": "text/plain"},
            "accounts": [{"awsSecretAccessKey": secret, "awsSessionToken": secret}],
            "urls": [f"postgresql+asyncpg://ann:{secret}@db/shop", f"redis://:{secret}@cache"],
            "link": "https://example.org:8443/@ann",
            "schema": {"password": {"type": "string"}},
            "others": {"max_tokens": "9", "fencing_token": 7, "cache_key": "a", "token": ""},
        }

    async def handler(ctx: Context) -> None:
        given = options("hunter@2")
        await ctx.step(ask, "Reset my password", **given)
        assert given == options("hunter@2")

    assert (await run(handler))[0] == [{"prompt": "Reset my password", **options(MASK)}]


async def test_the_hook_gets_a_copy_and_cannot_fail_a_step() -> None:
    def redact(name: str, inputs: dict[str, Any]) -> Any:
        return {"edit": {name: inputs}, "skip": None, "wrong": 1}[inputs["prompt"].pop()]

    async def handler(ctx: Context) -> None:
        for word in "edit", "skip", "wrong", "private":
            await ctx.step(ask, prompt := [word])
            assert prompt == [word]

    problems = ["recording raised TypeError", "recording raised KeyError"]
    assert (await run(handler, redact))[0] == [{"ask": {"prompt": []}}, *problems]


@pytest.mark.parametrize("setting", ["false", None, len, run])
def test_invalid_settings(setting: Any) -> None:
    with pytest.raises(TypeError, match="record_inputs"):
        Agent(record_inputs=setting)


async def test_inputs_that_are_too_large() -> None:
    async def handler(ctx: Context) -> None:
        for prompt in noise(1, 600_000), "x" * 9_000_000, "small":
            await ctx.step(ask, prompt, key=prompt[:5])

    assert (await run(handler))[0] == ["too large", "too large", {"prompt": "small"}]


SHAPES = {
    "messages": lambda said: [{"role": "user", "content": one} for one in said],
    "one text": "".join,
    "a changing start": lambda said: [len(said), *said, len(said)],
    "a sliding window": lambda said: said[-10:],
}


@pytest.mark.slow
@pytest.mark.parametrize("shape", SHAPES)
@pytest.mark.parametrize("turns", [20, pytest.param(300, marks=pytest.mark.long)])
async def test_interleaved_conversations_take_linear_space(shape: str, turns: int) -> None:
    said = [[noise((who, turn)) for turn in range(turns)] for who in range(3)]
    prompts = [SHAPES[shape](one[: turn + 1]) for turn in range(turns) for one in said]
    errors = [OSError("try again")]

    async def handler(ctx: Context) -> None:
        for at, prompt in enumerate(prompts):
            await ctx.step(ask, prompt)
            if at == 2 * turns:
                await ctx.sleep(3_600_000)
            if at == 3 * turns - 5 and errors:
                raise errors.pop()

    found, entries = await run(handler)
    assert [one["prompt"] for one in found] == prompts
    assert len({one.fencing_token for one in entries}) == 3
    assert sum(one.input_bytes for one in entries) < 700 * len(prompts)


@pytest.mark.parametrize("scope", ["queue", "namespace"])
async def test_a_quota_drops_inputs_and_still_admits_children(scope: str) -> None:
    agent = Agent(record_inputs=True)

    @agent.task()
    async def child(text: str) -> int:
        return len(text)

    @agent.task()
    async def parent(ctx: Context) -> int:
        await ctx.step(ask, noise(1, 15_000))
        await ctx.step(ask, noise(2) + noise(3, 9_000))
        await ctx.once(ask, noise(2) + noise(4, 9_000), key="mail")
        await ctx.step(ask, noise(2))  # it must not build on a dropped one
        return await ctx.call(child, "x" * 30_000)

    async with LocalCluster() as cluster:
        if scope == "queue":
            await cluster.client.queues.configure("default", quota_bytes=40_000)
        else:
            await cluster.client.cluster.set_namespace_quota("", limit_bytes=40_000)
        cluster.work(agent)
        handle = await parent.submit()
        assert await handle.result() == 30_000
        first, *dropped, last = await recorded(cluster, handle.task_id)
        assert (first, last) == ({"prompt": noise(1, 15_000)}, {"prompt": noise(2)})
        assert dropped == ["the space for inputs was used up"] * 2


async def test_deploys_switch_it_and_the_history_keeps_it_until_erasure() -> None:
    calls = Log()

    def think(turn: int) -> None:
        calls.append(turn)

    async def chat(ctx: Context) -> None:
        for turn in range(3):
            await ctx.step(think, turn)
            await ctx.wait("next")

    async with LocalCluster() as cluster:
        client = cluster.client
        task_id = (await client.tasks.submit("default", b"", type="chat")).task_id
        for is_on in True, False, True, False:
            agent = Agent(record_inputs=is_on)
            agent.task()(chat)
            async with cluster.work(agent):
                await cluster.advance(60)
            if is_on or len(calls) < 3:
                await client.tasks.signal(task_id, "next")
        assert (calls, await recorded(cluster, task_id)) == ([0, 1, 2], [{"turn": 0}, {"turn": 2}])
        brief = (await client.journal.read(task_id, omit_outcomes=True))[0]
        assert (brief.input, brief.input_bytes) == (b"", 10)
        for _ in "live", "purged":
            assert (await read_inputs(client, task_id)).of(1) == ({"turn": 0}, "")
            await cluster.advance(hours=2)
        await client.history.erase(task_id)
        with pytest.raises(NotFoundError):
            await read_inputs(client, task_id)


def decoded(*stored: bytes) -> Any:
    entry = JournalEntry(0, JournalState.STEP, "k", b"", 0, 1, 1, "w", 0)
    entries = [entry._replace(number=at, input=one) for at, one in enumerate(stored, 1)]
    return StepInputs(entries).of(len(stored))


def test_damaged_inputs_are_reported() -> None:
    first, base = forms.compress(b'{"a":"%b"}' % noise(1).encode(), None)
    second, _ = forms.compress(base.text, base)
    huge, _ = forms.compress(b"{%b}" % (b" " * forms.MAX_PLAIN_BYTES), None)
    assert decoded(first, second).value == {"a": noise(1)}
    for bad in second, first[:-1], huge, b"z", b"d", b"[]", b"[" * 100_000, b"\xff":
        assert decoded(bad).problem


def test_a_chain_ends_before_a_reader_would_refuse_it(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(forms, "MAX_CHAIN_BYTES", 2_500)
    text, base, stored = b'{"a":"%b"}' % noise(1).encode(), None, []
    for _ in range(4):
        one, base = forms.compress(text, base)
        stored.append(one)
        assert decoded(*stored).value == {"a": noise(1)}
    assert bytes(one[0] for one in stored) == b"zdzd"
