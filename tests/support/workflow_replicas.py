"""Replicas of the state machine that run one workflow, `w`."""

from coord.core.base.refusal import Rejected
from coord.core.tasks.commands.claim import ClaimTasks
from coord.core.tasks.commands.queues import DeleteQueue
from coord.core.tasks.commands.reports import CompleteItem, CompleteTasks, FailItem, FailTasks
from coord.core.tasks.flows import Commit, CommittedItem
from coord.core.workflows.definitions.model import Definition
from coord.core.workflows.operations.definitions import PutDefinition
from coord.core.workflows.operations.start import StartWorkflow
from coord.core.workflows.queries.views import get_workflow
from coord.core.workflows.state.tables import flow_tables
from tests.support.core_replicas import Replicas
from tests.support.core_workflows import digest_of, node_of


class Nodes(Replicas):
    def run(self, command):
        reply = self.do(command, self.first)
        assert not isinstance(reply, Rejected), reply
        self.finish_chores()
        return reply

    def define(self, name, *nodes, **options):
        nodes = tuple(node_of(one) if isinstance(one, str) else one for one in nodes)
        self.run(PutDefinition(Definition(name, nodes, **options), b"", digest_of(name)))

    def start(self, *nodes, **options):
        self.define("root", *nodes, **options)
        self.run(StartWorkflow("w", "root", b"", (), 60_000))

    def claim(self, queue):
        return [task[:2] for task in self.run(ClaimTasks((queue,), 1_000, 600_000)).tasks]

    def complete(self, queue, items=0):
        commit = Commit(items=(CommittedItem(b"1"),) * items) if items else None
        tasks = self.claim(queue)
        self.run(CompleteTasks([CompleteItem(*task, b"1", None, commit) for task in tasks]))

    def add(self, queue, *nodes, result=b"1"):
        """Complete the tasks of a queue, each of which adds these nodes."""
        adds = Commit(children=tuple(map(node_of, nodes)))
        tasks = self.claim(queue)
        self.run(CompleteTasks([CompleteItem(*task, result, None, adds) for task in tasks]))

    def fail(self, tasks):
        self.run(FailTasks([FailItem(*task, "", False) for task in tasks]))

    def delete(self, queue):
        self.run(DeleteQueue(queue, force=True, limit=100))

    def shown(self, workflow_id):
        return get_workflow(self.machines[-1].state, workflow_id)

    @property
    def workflow(self):
        return next(flow_tables(self.machines[-1].state).workflows.values())
