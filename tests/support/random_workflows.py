"""Random graphs, and random things that happen to them, as commands of core scenarios
(`tests.support.core_workflows`). After each command the scenario checks the invariants, and that a
machine restored from a snapshot goes on in the same way."""

from __future__ import annotations

from collections.abc import Callable
from random import Random

from coord.core.workflows.definitions.model import Approval, Wait
from coord.core.workflows.state.records import TERMINAL, NodeState
from coord.core.workflows.state.tables import flow_tables
from tests.support.core_scenario import CoreScenario

_NODES = 7
_ROUNDS = 200
_COMMITS = (
    "",
    " commit=ok:true",
    " commit=ok:false",
    " items=a|b|c",
    " items=a|b|c|d|e",
    " children=x;y/<x",
    " children=x/undo=q;z",
    " signals=s1:v",
)
_BY_COMMIT = ("rejected INVALID_ARGUMENT", "rejected LIMIT_EXCEEDED")


def random_nodes(random: Random, undo: float = 0.3) -> str:
    """The nodes of a definition. Not all of them are valid."""
    names: list[str] = []
    with_items: list[str] = []
    nodes = []
    for number in range(random.randint(1, _NODES)):
        name = f"n{number}"
        before = random.sample(names, min(len(names), random.choice([0, 1, 1, 2, 3])))
        parts = [name, *_edges(random, before), *_work(random, name, before, with_items)]
        if parts[-1] == name or parts[-1].startswith(("<", "map=")):
            with_items.append(name)
        if random.random() < undo:
            parts.append("undo=q")
        names.append(name)
        nodes.append("/".join(parts))
    return ";".join(nodes)


def _edges(random: Random, before: list[str]) -> list[str]:
    if not before:
        return []
    marks = [random.choice(["", "", "", "!", "*", "~"]) for _ in before]
    parts = ["<" + "+".join(name + mark for name, mark in zip(before, marks, strict=True))]
    if len(before) > 1 and random.random() < 0.3:
        parts.insert(0, f"join={random.randint(1, len(before))}")
    if random.random() < 0.15:
        parts.insert(0, f"when={before[0]}.ok={random.choice(['true', 'false'])}")
    return parts


def _work(random: Random, name: str, before: list[str], with_items: list[str]) -> list[str]:
    """What a node does; a plain task if that is nothing."""
    sources = [one for one in before if one in with_items]
    kinds: list[Callable[[], list[str]]] = [
        lambda: [f"wait={random.choice(['s1', 's1|s2', 's2'])}:{random.choice([0, 3000])}:0"],
        lambda: [f"approve=:{random.randint(0, 2)}:{random.choice([0, 4000])}:1"],
        lambda: ["child=c"],
        lambda: ["child=c", "abandon"],
        lambda: [f"loop={name}.ok=true:2"],
        lambda: ["child=c", f"loop={name}.ok=true:2"],
        lambda: ["ask"],
        lambda: ["queue=q2"],
    ]
    if sources:
        share, batch = random.choice([0, 500]), random.randint(1, 2)
        over = f"map={sources[-1]}:{random.randint(1, 3)}:{share}"
        kinds += 4 * [lambda: [f"{over}:{batch}"]]
        kinds += [lambda: ["child=c", over], lambda: ["child=c", "abandon", over]]
    return random.choice(kinds)() if random.random() < 0.6 else []


class RandomRun:
    """One random definition, and what happens to workflows that are started with it."""

    def __init__(self, seed: int, undo: float = 0.3) -> None:
        self.random = Random(seed)
        self.scenario = CoreScenario()
        self.lines: list[str] = []
        if seed % 3 == 0:  # so little for each entry that nearly everything takes several
            steps, expiries = self.random.randint(1, 3), self.random.choice([2, 5, 500])
            self.do(f"limits max_workflow_steps={steps} max_expiries_per_batch={expiries}")
        self.do("open a now=0 ttl=80000000")
        self.do("open b ttl=5000")
        self.do("define name=c nodes=x;y/<x")
        self.nodes = random_nodes(self.random, undo)
        self.is_valid = self.do(f"define name=w nodes={self.nodes} spared")[0].startswith("ok")

    def do(self, line: str) -> list[str]:
        self.lines.append(line)
        return self.scenario.run(line)

    def run(self, steps: int) -> None:
        """Start a workflow, and let things happen."""
        retention_ms = self.random.choice([0, 1, 5_000])
        self.do(f"start id=w1 name=w input=i retention={retention_ms}")
        for _ in range(steps):
            if self.random.random() < 0.45:
                self._work()
            else:
                self.do(self._event())

    def run_with_resumes(self, steps: int) -> None:
        """Start a workflow whose tasks often fail, and resume or fork it whenever it has failed.
        In the end nothing fails any more, and every workflow must end."""
        random = self.random
        self.do("start id=w1 name=w input=i")
        for number in range(steps):
            flows = flow_tables(self.scenario.machine.state).workflows.values()
            names = [one.name[1] for one in flows]
            workflow, node = f"id={random.choice(names)}", f"node=n{random.randrange(_NODES)}"
            requests = [
                f"redrive-workflow {workflow}",
                f"retry-node {workflow} {node}",
                f"fork-workflow {workflow} {node} new=f{number % 3}",
                f"{random.choice(['cancel', 'pause', 'resume', 'resume'])}-workflow {workflow}",
                f"tick +{random.choice([10, 4_000])}",
                f"skip-node {workflow} {node}",
            ]
            if random.random() < 0.6:
                self._work(failures=0.5)
            else:
                self.do(random.choices(requests, [8, 2, 2, 1, 3, 0.5])[0])
        self._drain()

    def _drain(self) -> None:
        for _ in range(_ROUNDS):
            state = self.scenario.machine.state
            tables = flow_tables(state)
            running = [one for one in tables.workflows.values() if one.state not in TERMINAL]
            if not running:
                return
            requests = ["claim a queue=q,q2 max=100 ttl=80000000", "tick +5000"]
            held = [task for task in state.tasks.values() if task.lease is not None]
            requests[:0] = [f"complete task={one.task_id} token={one.token}" for one in held]
            for one in running:
                requests += [f"{verb}-workflow id={one.name[1]}" for verb in ("resume", "redrive")]
                for place, spec in enumerate(tables.graph(one).nodes):
                    node = tables.nodes.get((one.serial, place))
                    is_open = node is not None and node.state is NodeState.OPEN
                    if is_open and isinstance(spec.does, Wait | Approval):
                        requests.append(f"complete-node id={one.name[1]} node={spec.name}")
            for line in requests:
                self.do(line)
        raise AssertionError(f"{[one.name[1] for one in running]} never end")

    def _work(self, failures: float = 0.25) -> None:
        """Take some tasks, or end one; a refused commit leaves the token valid."""
        random = self.random
        tasks = self.scenario.machine.state.tasks.values()
        held = [(task.task_id, task.token) for task in tasks if task.lease is not None]
        if not held or random.random() < 0.4:
            ttl_ms = random.choice([1_000, 80_000_000])
            who = random.choice("aab")
            self.do(f"claim {who} queue=q,q2 max={random.randint(1, 4)} ttl={ttl_ms}")
            return
        task_id, token = random.choice(held)
        item = f"task={task_id} token={token}"
        if random.random() < failures:
            self.do(f"fail {item} retryable={random.choice(['yes', 'no'])}")
        else:
            refused = self.do(f"complete {item}{random.choice(_COMMITS)}")[-1]
            if refused.startswith(_BY_COMMIT):
                assert not self.do(f"complete {item}")[-1].startswith("rejected")

    def _event(self) -> str:
        random = self.random
        workflow = f"id={random.choice(['w1', 'w1', 'w1', 'w2', f'w1/n{random.randint(0, 6)}'])}"
        node = f"node=n{random.randint(0, _NODES - 1)}"
        tasks = list(self.scenario.machine.state.tasks) or [1]
        common = [
            f"tick +{random.choice([10, 1_000, 6_000])}",
            f"send {workflow} signal={random.choice(['s1', 's2'])} sid={random.randint(0, 9)}",
            f"decide {workflow} {node} by={random.choice('xyz')}",
            f"decide {workflow} {node} by={random.choice('xyz')} reject=yes",
            f"pause-workflow {workflow}",
            f"resume-workflow {workflow}",
            f"resume-workflow {workflow}",
            f"retry-node {workflow} {node}",
            f"redrive-workflow {workflow}",
            f"fork-workflow {workflow} {node} new=w2{random.choice(['', ' input=k', ' name=w'])}",
            f"start {workflow} name=w input={random.choice('ij')}",
        ]
        rare = [
            f"skip-node {workflow} {node}",
            f"complete-node {workflow} {node}",
            f"cancel-workflow {workflow} grace={random.choice([1, 3_000])}",
            f"{random.choice(['cancel', 'retry'])} task=t{random.choice(tasks)}",
            "redrive queue=q",
            f"define name=w v=2 nodes={self.nodes};extra/<n0",
            f"upgrade {workflow} name=w v=2",
            "undefine name=w",
            "tick +90000000",
            f"delete-queue queue={random.choice(['q', 'q2'])} force=yes",
        ]
        return random.choice(rare if random.random() < 0.15 else common)
