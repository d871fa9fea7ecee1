"""The demo: a fleet of agents analyses the standard library while the cluster loses its leader.

The nodes of a local cluster and the agents are separate processes. Half-way, the leader and an
agent get SIGKILL, and the leader is started again. In the end, the demo computes its verdict from
the records of the cluster, and compares the report with one that it computes in a single process.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from coord.client import Client, CoordError, WorkflowFailedError
from coord.client.digests import at_one_index
from coord.demo.probe import WriteProbe, longest_gap_ms
from coord.demo.screen import Screen
from coord.demo.stdlib_report.corpus import library_folder, list_modules
from coord.demo.stdlib_report.single_process import compute_report
from coord.demo.stdlib_report.workflow import agent, stdlib_report
from coord.demo.verdict import Verdict, compare_digests, count_tasks
from coord.localcluster import LocalClusterError
from coord.localcluster.playground import Playground, playground

LONGEST_SECONDS = 180
WORKFLOW = "report"
QUEUE = "stdlib"
SINGLE_TASKS = 3  # beside those of the maps: find, group and report


class DemoError(Exception):
    """A demo that could not be carried out. The text says why."""


@dataclass(frozen=True, slots=True)
class Options:
    """The options of `coord demo`."""

    nodes: int
    agents: int
    modules: int
    kill: bool
    secure: bool
    keep: bool
    report: Path


@dataclass(slots=True)
class Kill:
    """The victims of a kill, its time, and the node that took over."""

    node: str
    agent: str
    at: float
    new_leader: str = ""


class Demo:
    """One run, from the running cluster to the verdict."""

    def __init__(self, place: Playground, screen: Screen, report: Path) -> None:
        self._cluster = place.cluster
        self._fleet = place.fleet
        self._screen = screen
        self._report = report
        self._half_done = asyncio.Event()
        self._kill: Kill | None = None

    async def run(self, limit: int, *, kill: bool) -> Verdict:
        """Run the workflow, kill half-way if asked to, and judge the result."""
        begun = time.monotonic()
        async with agent.connect() as client, Client(name="demo probe") as probing:
            probe = WriteProbe(probing)
            work = [asyncio.create_task(self._follow(limit))]
            if kill:
                work.append(asyncio.create_task(self._disturb()))
            measuring = asyncio.create_task(probe.run())
            try:
                async with asyncio.timeout(LONGEST_SECONDS):
                    await self._until_done(work, measuring)
            except TimeoutError:
                raise DemoError(f"not finished after {LONGEST_SECONDS} s") from None
            finally:
                await _cancel(*work, measuring)
            ended = time.monotonic()
            failover_ms = (
                longest_gap_ms(probe.acknowledged, self._kill.at, ended) if self._kill else None
            )
            self._screen.say("done; computing the same report in a single process")
            return await self._judge(client, limit, failover_ms, round((ended - begun) * 1000))

    async def _until_done(
        self, work: Sequence[asyncio.Task[None]], measuring: asyncio.Task[None]
    ) -> None:
        """Wait until all work is done. An error anywhere, or the loss of all agents, ends the wait
        too."""
        running = set(work)
        while running:
            done, _ = await asyncio.wait(
                [*running, measuring], timeout=1.0, return_when=asyncio.FIRST_COMPLETED
            )
            for task in done:
                task.result()
            running -= done
            if not self._fleet.running:
                raise DemoError("all agents have exited; rerun with --keep to inspect their logs")

    async def _follow(self, limit: int) -> None:
        """Start the workflow, and show its progress until it has completed."""
        handle = await stdlib_report.start(limit, str(self._report), id=WORKFLOW)
        async for workflow in handle.watch():
            self._screen.show(workflow)
            modules = workflow.node("analyse")
            if modules.total and modules.done * 2 >= modules.total:
                self._half_done.set()
        await handle.result()

    async def _disturb(self) -> None:
        """Kill the leader and one agent with SIGKILL. Start the node again as soon as another one
        leads, and wait for it."""
        await self._half_done.wait()
        leader = await asyncio.to_thread(self._cluster.wait_for_leader)
        agents = self._fleet.running
        kill = Kill(node=leader, agent=agents[0] if len(agents) > 1 else "", at=time.monotonic())
        self._kill = kill
        self._cluster.kill(leader)
        if kill.agent:
            self._fleet.kill(kill.agent)
        victims = f"the leader {leader}" + (f" and the agent {kill.agent}" if kill.agent else "")
        self._screen.say(f"SIGKILL to {victims}", style="bold red")
        await asyncio.to_thread(self._cluster.wait_ready)
        kill.new_leader = await asyncio.to_thread(self._cluster.wait_for_leader)
        self._screen.say(f"{kill.new_leader} is the leader", style="green")
        await asyncio.to_thread(self._cluster.start, leader)
        self._screen.say(f"{leader} has restarted and is responding", style="green")

    async def _judge(
        self, client: Client, limit: int, failover_ms: int | None, duration_ms: int
    ) -> Verdict:
        """Ask the cluster for its records, and compare them."""
        modules = list_modules(library_folder(), limit)
        expected = len(modules) + len({module.package for module in modules}) + SINGLE_TASKS
        tasks = await client.tasks.list(QUEUE, limit=10_000)
        counts = count_tasks(expected, tasks, await client.queues.list())
        nodes = await at_one_index(client)
        digests = {d.node_id: (d.applied_index, d.digest) for d in nodes if d.error is None}
        differing = compare_digests(digests, self._cluster.node_ids)
        reference = await asyncio.to_thread(compute_report, library_folder(), modules)
        matches = self._report.read_text(encoding="utf-8") == reference
        broken = [*counts.broken, *differing]
        if not matches:
            broken.append("the report differs from the one that a single process computes")
        kill = self._kill
        if kill and kill.new_leader in {"", kill.node}:
            broken.append("no other node became leader")
        return Verdict(
            tasks_expected=expected,
            tasks_committed=counts.committed,
            duplicates_committed=counts.duplicates,
            attempts_rerun=counts.rerun,
            attempts_failed=counts.failed,
            failover_ms=failover_ms,
            killed_node=kill.node if kill else "",
            new_leader=kill.new_leader if kill else "",
            killed_agent=kill.agent if kill else "",
            report=str(self._report),
            report_matches=matches,
            digests_equal=not differing,
            duration_ms=duration_ms,
            broken=tuple(broken),
        )


async def _cancel(*tasks: asyncio.Task[None]) -> None:
    for task in tasks:
        task.cancel()
    await asyncio.gather(*tasks, return_exceptions=True)


def run_demo(options: Options, screen: Screen) -> Verdict:
    """Start everything and run the demo. Leave nothing behind, unless asked to.

    Raises DemoError."""
    options.report.parent.mkdir(parents=True, exist_ok=True)
    options.report.unlink(missing_ok=True)
    try:
        with playground(
            "coord.demo.stdlib_report.workflow",
            *("--slots", "2"),
            "--no-pin-releases",  # its handlers are part of coord, not of the working directory
            agents=options.agents,
            nodes=options.nodes,
            secure=options.secure,
            keep=options.keep,
            say=screen.say,
        ) as place:
            demo = Demo(place, screen, options.report.absolute())
            return asyncio.run(demo.run(options.modules, kill=options.kill))
    except (LocalClusterError, WorkflowFailedError, CoordError) as error:
        raise DemoError(str(error)) from error
