"""Messages in generated handlers: see `handler_programs`."""

import asyncio
import itertools

_CALLS = ("send", "publish", "receive", "receive", "receive", "request")
_LEAVES = ("step", "once", "wait", "sleep", "charge", "child")


def with_messages(program, rng, *, in_step=False):
    """Return a program in which calls about messages replace about half of the others."""
    kind, *parts = program
    if kind in _LEAVES:
        call = ("message", rng.choice(_CALLS[:2] if in_step else _CALLS), rng.choice("ab"))
        return (*call, rng.choice([None, 0, 30, 400])) if rng.random() < 0.5 else program
    in_step = in_step or kind == "nested"
    parts = [with_messages(p, rng, in_step=in_step) if type(p) is tuple else p for p in parts]
    return (kind, *parts)


async def call_about_message(ctx, path, call, box, timeout_ms):
    """Make a call. Its result differs from that of every other, as the values of steps do."""
    own = ctx.task_id
    match call:
        case "send":
            return f"{path}: {await ctx.send(f'{own}/out', path)}"
        case "publish":
            return f"{path}: {await ctx.publish(f'mailbox/{own}/out', path)}"
        case "request":
            return await ctx.request(f"{own}/echo", path, timeout_ms=timeout_ms or 1_000)
    return await ctx.receive(f"{own}/{box}", timeout_ms=timeout_ms)


class Correspondent:
    """Writes to the mailboxes of one task, and answers its requests."""

    def __init__(self, client, task_id, rng):
        self._client, self._own, self._rng = client, task_id, rng
        self._sent = []

    async def write(self):
        for number in itertools.count():
            await asyncio.sleep(self._rng.choice([0, 0.01, 0.025, 0.1, 0.35, 2]))
            text = f"sent {number}"  # like a signal, it must not be received twice
            await self._client.mailboxes.send(f"{self._own}/{self._rng.choice('ab')}", text)
            self._sent.append(text)

    async def answer(self):
        mailboxes = self._client.mailboxes
        while True:
            request = await mailboxes.receive(f"{self._own}/echo")
            await asyncio.sleep(self._rng.choice([0, 0.025, 0.35]))
            await mailboxes.reply(request, f"reply {request.request_id}")

    async def drain(self, box):
        """Return the values that are left in a mailbox."""
        name, found = f"mailbox/{self._own}/{box}", []
        if await self._client.mailboxes.list(f"{self._own}/{box}"):
            found = await self._client.topics.fetch(name, "mailbox", 1_000)
            await self._client.topics.delete(name, force=True)
        return [one.json() for one in found]

    async def check(self, trial):
        """Check that a task which has completed has seen exactly the messages that are gone, and
        return the path of each message that it has sent outside steps."""
        left = {*await self.drain("a"), *await self.drain("b")}
        seen = {one.outcome.strip("'") for run in trial.runs for one in run.seen}
        assert not left & seen, f"{left & seen} were observed, and are still in the mailbox"
        if not trial.world.failed_attempts:
            lost = set(self._sent) - left - set(trial.world.received)
            assert not lost, f"{lost} were neither observed nor left in the mailbox"
        return [f"send {path}" for path in await self.drain("out") if "(" not in path]
