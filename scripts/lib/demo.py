"""The demo: a fleet of agents analyses the standard library while the cluster loses its leader.

The nodes of a local cluster and the agents are separate processes. Half-way, the leader and an
agent get SIGKILL, and the leader is started again. In the end, the demo computes its verdict from
the records of the cluster, and compares the report with one that it computes in a single process.
"""

from __future__ import annotations

import argparse
import asyncio
import json
import signal
import sys
import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from pathlib import Path

from coord.cli.digest import at_one_index
from coord.client import Client, CoordError, WorkflowFailedError
from coord.localcluster import LocalClusterError
from examples.playground import ROOT, Playground, playground
from examples.stdlib_report.corpus import library_folder, list_modules
from examples.stdlib_report.single_process import compute_report
from examples.stdlib_report.workflow import agent, stdlib_report
from scripts.lib.demo_probe import WriteProbe, longest_gap_ms
from scripts.lib.demo_screen import Screen
from scripts.lib.demo_verdict import Verdict, compare_digests, count_tasks

LONGEST_SECONDS = 180
WORKFLOW = "report"
QUEUE = "stdlib"
SINGLE_TASKS = 3  # beside those of the maps: find, group and report


class DemoError(Exception):
    """A demo that could not be carried out. The text says why."""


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
                raise DemoError(f"not done after {LONGEST_SECONDS} s") from None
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
                raise DemoError("no agent is running any more; look at their logs with --keep")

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
        self._screen.say(f"{kill.new_leader} leads", style="green")
        await asyncio.to_thread(self._cluster.start, leader)
        self._screen.say(f"{leader} is started again and answers", style="green")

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
            broken.append("the report is not the one a single process computes")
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


def main() -> int:
    options = parse_arguments()
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, signal.default_int_handler)
    try:
        with Screen() as screen:
            verdict = run_demo(options, screen)
    except (DemoError, LocalClusterError, WorkflowFailedError, CoordError) as error:
        sys.stderr.write(f"demo: {error}\n")
        return 1
    except KeyboardInterrupt:
        sys.stderr.write("demo: interrupted; everything was stopped and removed\n")
        return 130
    screen.verdict(verdict)
    if options.json:
        options.json.write_text(json.dumps(verdict.as_json(), indent=2) + "\n", encoding="utf-8")
    return 0 if verdict.holds else 1


def run_demo(options: argparse.Namespace, screen: Screen) -> Verdict:
    """Start everything and run the demo. Leave nothing behind, unless asked to."""
    options.report.parent.mkdir(parents=True, exist_ok=True)
    options.report.unlink(missing_ok=True)
    with playground(
        "examples.stdlib_report.workflow",
        *("--slots", "2"),
        agents=options.agents,
        nodes=options.nodes,
        secure=options.secure,
        keep=options.keep,
        say=screen.say,
    ) as place:
        demo = Demo(place, screen, options.report.absolute())
        return asyncio.run(demo.run(options.modules, kill=options.kill))


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="scripts/demo", description=__doc__.split("\n")[0])
    parser.add_argument("--nodes", type=between(1, 9), default=3, help="default 3")
    parser.add_argument("--agents", type=between(1, 64), default=4, help="default 4")
    parser.add_argument(
        "--modules", type=between(0, 100_000), default=0, help="so many modules only; 0 = all"
    )
    parser.add_argument("--no-kill", dest="kill", action="store_false", help="kill nothing")
    parser.add_argument("--secure", action="store_true", help="with TLS, credentials and rules")
    parser.add_argument("--keep", action="store_true", help="leave the cluster running")
    parser.add_argument("--json", type=Path, metavar="FILE", help="write the verdict to FILE")
    parser.add_argument(
        "--report",
        type=Path,
        metavar="FILE",
        default=ROOT / "out" / "stdlib_report.md",
        help="where the report goes (default out/stdlib_report.md)",
    )
    options = parser.parse_args()
    if options.kill and options.nodes < 3:
        parser.error("with fewer than 3 nodes nothing survives the leader; add --no-kill")
    return options


def between(low: int, high: int) -> Callable[[str], int]:
    def whole_number(text: str) -> int:
        value = int(text)
        if not low <= value <= high:
            raise argparse.ArgumentTypeError(f"must be {low} to {high}, not {value}")
        return value

    return whole_number


if __name__ == "__main__":
    sys.exit(main())
