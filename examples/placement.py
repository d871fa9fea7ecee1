"""Route tasks to machines by GPU and memory: `scripts/example placement`.

`train` and `index` both depend on `clean`. `train` needs a GPU, and `index` needs 8 GB of memory.
At first no worker has a GPU, so the program asks the cluster why `train` is waiting.
"""

from __future__ import annotations

import asyncio

from agentnode import Agent, Client, Node, NodeState, minutes
from examples.playground import Playground, playground

agent = Agent(queue="placement")


@agent.task()
async def clean(corpus: str) -> list[str]:
    return corpus.lower().split()


@agent.task(resources={"gpu": 1})
async def train(words: list[str]) -> str:
    return f"model of {len(words)} words"


@agent.task(resources={"memory-gb": 8})
async def index(words: list[str]) -> str:
    return f"index of {len(set(words))} words"


@agent.task()
async def publish(model: str, words: str) -> str:
    return f"published: {model}, {words}"


@agent.workflow(deadline=minutes(10))
def search_engine(corpus: str) -> Node[str]:
    data = clean.node(corpus)
    return publish.node(train.node(data), index.node(data))  # waits for both


async def workers_by_node(client: Client, workflow_id: str) -> dict[str, str]:
    """Return the worker that ran each node, according to the workflow's history."""
    events = await client.workflows.history(workflow_id)
    return {event.node: event.actor for event in events if event.kind == "DONE"}


async def main(place: Playground) -> None:
    async with agent.connect() as client:
        handle = await search_engine.start("the quick fox and the lazy dog", id="search-1")
        place.fleet.start("big-machine", "--resource", "memory-gb=16")
        async for workflow in handle.watch():
            if workflow.node("index").state is NodeState.DONE:
                break
        for node in (await client.workflows.explain("search-1")).nodes:
            print(f"{node.node} is waiting: {node.reason}")

        print("starting a worker with a GPU")
        place.fleet.start("gpu-machine", "--resource", "gpu=1")
        print(await handle.result())
        for name, worker in (await workers_by_node(client, "search-1")).items():
            print(f"{name.ljust(8)} ran on {worker}")


if __name__ == "__main__":
    with playground("examples.placement", agents=0) as running:
        asyncio.run(main(running))
