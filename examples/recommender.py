"""Retrain a recommender every night and roll it out by share: `scripts/example recommender`.

Each run cleans a day of clicks, builds features, trains in ten shards and evaluates the model. If
it beats the one in service, it gets 10%, 50% and then all of the users. The demo does not wait for
the night: it backfills the last two.
"""

from __future__ import annotations

import asyncio
import json
import random
import zlib
from collections import Counter, defaultdict
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from itertools import permutations

from agentnode import Agent, Client, Context, Node, Result, Results, hours
from examples.playground import playground

SHARDS = 10
SHARES = (10, 50, 100)
SOAK_MS = 200  # at each share; a real rollout would watch its error rate for an hour
USERS, ITEMS, GENRE = 300, 40, 5
ROLLOUT = "recommender/rollout"

agent = Agent(queue="recommender")

Model = dict[str, list[str]]  # the items to recommend after each item


@dataclass(frozen=True)
class Day:
    """The items that each user clicked on one day."""

    date: str
    baskets: list[list[str]]


@dataclass(frozen=True)
class Candidate:
    """A trained model, with its hit rate, and the hit rate and date of the model in service."""

    date: str
    model: Model
    hit_rate: float
    to_beat: float
    in_service: str


def read_clicks(date: str) -> list[tuple[int, str]]:
    """Stand in for a click log. Users like one genre, and the genres drift from day to day."""
    rng, drift = random.Random(date), datetime.fromisoformat(date).toordinal()
    clicks = [(USERS, f"item-{item}") for item in range(ITEMS)]  # a crawler
    for user in range(USERS):
        first = drift + user * GENRE
        clicks += [(user, f"item-{(first + rng.randrange(GENRE)) % ITEMS}") for _ in range(5)]
    return clicks


def hit_rate(model: Model, baskets: list[list[str]]) -> float:
    """Return how often the model predicts the second click from the first."""
    return sum(basket[1] in model.get(basket[0], ()) for basket in baskets) / len(baskets)


async def load(client: Client, key: str) -> dict:  # type: ignore[type-arg]
    found = await client.kv.get(key)
    return {} if found is None else dict(json.loads(found.value))


@agent.task()
async def clean(ctx: Context) -> Day:
    """Drop repeated clicks and crawlers. The due time selects the day, however late this runs."""
    date = ((ctx.due_time or datetime.now(UTC)) - timedelta(days=1)).date().isoformat()
    baskets: defaultdict[int, list[str]] = defaultdict(list)
    for user, item in dict.fromkeys(read_clicks(date)):
        baskets[user].append(item)
    return Day(date, [one for one in baskets.values() if 2 <= len(one) <= 2 * GENRE])


@agent.task()
async def build_features(day: Day) -> Result[Day]:
    """Hold out every fifth user, and split the others' pairs of items into shards."""
    training = [one for at, one in enumerate(day.baskets) if at % 5]
    pairs = [pair for basket in training for pair in permutations(basket, 2)]
    shards = [pairs[shard::SHARDS] for shard in range(SHARDS)]
    return Result(Day(day.date, day.baskets[::5]), items=shards)


@agent.task()
async def train(pairs: list[tuple[str, str]]) -> dict[str, dict[str, int]]:
    """Count which items occur together in one shard."""
    counts: defaultdict[str, Counter[str]] = defaultdict(Counter)
    for item, other in pairs:
        counts[item][other] += 1
    return {item: dict(others) for item, others in counts.items()}


@agent.task()
async def evaluate(
    ctx: Context, shards: Results[dict[str, dict[str, int]]], held_out: Day
) -> Candidate:
    """Merge the shards, and score the result and the model in service on the held-out users."""
    counts: defaultdict[str, Counter[str]] = defaultdict(Counter)
    async for shard in shards:
        for item, others in shard.items():
            counts[item].update(others)
    model = {item: [one for one, _ in top.most_common(GENRE - 1)] for item, top in counts.items()}
    stable = (await load(ctx.client, ROLLOUT)).get("stable")
    in_service = await load(ctx.client, f"recommender/models/{stable}")
    rates = [hit_rate(one, held_out.baskets) for one in (model, in_service)]
    return Candidate(held_out.date, model, rates[0], rates[1], stable or "")


@agent.task()
async def roll_out(ctx: Context, candidate: Candidate) -> str:
    """Give a better model a growing share of the users. Steps keep a restart from going back."""

    async def set_share(share: int) -> None:
        await ctx.client.kv.put(f"recommender/models/{candidate.date}", json.dumps(candidate.model))
        stable = candidate.date if share == 100 else (await load(ctx.client, ROLLOUT)).get("stable")
        rollout = {"stable": stable, "candidate": candidate.date, "share": share}
        await ctx.client.kv.put(ROLLOUT, json.dumps(rollout), fence=ctx.fence)

    scores = f"model {candidate.date}: hit rate {candidate.hit_rate:.0%} vs {candidate.to_beat:.0%}"
    is_outdated = candidate.date < candidate.in_service  # a backfill must not bring back old models
    if is_outdated or candidate.hit_rate <= candidate.to_beat:
        return f"{scores}, not rolled out"
    for share in SHARES:
        await ctx.step(set_share, share)
        await ctx.sleep(SOAK_MS)
    return f"{scores}, rolled out to {', '.join(f'{share}%' for share in SHARES)}"


@agent.schedule("0 3 * * *", name="retrain", tz="Europe/Berlin", overlap="queue")
@agent.workflow(deadline=hours(6))
def retrain() -> Node[str]:
    features = build_features.node(clean.node())
    shards = train.map(features.items)
    return roll_out.node(evaluate.node(shards, features))


async def recommend(client: Client, user: str, item: str) -> list[str]:
    """Serve one user, with the new model if the user falls into its share."""
    rollout = await load(client, ROLLOUT)
    is_early = zlib.crc32(user.encode()) % 100 < rollout.get("share", 0)
    date = rollout.get("candidate" if is_early else "stable")
    return list((await load(client, f"recommender/models/{date}")).get(item, ()))


async def main(now: datetime) -> None:
    async with agent.connect() as client:
        await agent.put_schedules()
        nights = await client.schedules.backfill("retrain", now - timedelta(days=2))
        while (await client.schedules.get("retrain")).started < nights:  # noqa: ASYNC110
            await asyncio.sleep(0.1)
        for run in reversed(await client.workflows.list(attributes={"coord/schedule": "retrain"})):
            print(await retrain.handle(run.workflow_id).result())
        print("after item-7, ada gets", ", ".join(await recommend(client, "ada", "item-7")))
        next_ms = (await client.schedules.get("retrain")).next_unix_ms[0]
        print(f"next run: {datetime.fromtimestamp(next_ms / 1_000, UTC):%Y-%m-%d %H:%M} UTC")


if __name__ == "__main__":
    with playground("examples.recommender"):
        asyncio.run(main(datetime.now(UTC)))
