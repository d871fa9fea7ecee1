"""Workers that pin releases on an in-memory cluster. Only the process of an earlier release is a
stand-in: it runs the agent that was deployed as that release, in this process.

With `pins=False`, a worker leaves what one with `--keep-releases` did: a release of that format,
and unpinned runs that name it. It runs every task with its own code."""

import asyncio
import json
import zlib
from dataclasses import replace
from unittest import mock

from agentnode.releases import runner
from agentnode.releases.archive import Archive, Manifest, python_version
from agentnode.releases.formats import KEPT_FORMAT, PINNED_FORMAT
from agentnode.releases.own import OwnRelease
from agentnode.releases.store import Store
from agentnode.runners.in_process import in_task
from coord.client.deployment_types import PINS_LABEL
from coord.client.diagnosis.releases import PREFIX
from coord.core.invariants import check_state
from coord.core.machine import Machine
from coord.testing import workers
from tests.support.core_rows import read_rows

KEY = "a key for tests only"


def release_of(agent, label, *, keys=(KEY,), entry="app", pins=True, **fields):
    """Return a release whose name follows from `label`."""
    registry = agent.registry
    stated = {"python": python_version(), "packages": {}, "files": {}, "digest": label} | fields
    stated["format"] = PINNED_FORMAT if pins else KEPT_FORMAT
    manifest = Manifest(entry, [entry], sorted(registry.queues), sorted(registry.types), **stated)
    return OwnRelease(Archive(manifest, zlib.compress(b"")), keys=keys)


class Keeper:
    """`agents` has the code of each release, and `processes` every process that was started."""

    def __init__(self, cluster):
        self.cluster, self.agents, self.processes = cluster, {}, []
        self.patch = mock.patch.object(runner, "ReleaseProcess", self._start)
        self._workers = {}  # by the identity of their `OwnRelease`

    @property
    def running(self):
        return [one for one in self.processes if not one.has_ended]

    def work(self, agent, own, **options):
        """Like `cluster.work`, with a release."""
        self.agents[own.archive.manifest.name] = agent

        def new_fleet(registry, config, *args, **more):
            config = own.named_in(config)
            if not own.archive.manifest.is_pinned:
                del config.labels[PINS_LABEL]
            return _Fleet(self, own, registry, config, *args, **more)

        with mock.patch.object(self.cluster, "_new_fleet", new_fleet):
            return self.cluster.work(agent, **options)

    def _start(self, load, own, *_):
        self.processes.append(_ReleaseProcess(self, load, self._workers[id(own)]))
        return self.processes[-1]


class _Fleet(workers.Fleet):
    def __init__(self, keeper, own, *args, **options):
        self.keeper, self.own = keeper, own
        super().__init__(*args, **options)

    def _new_process(self, name):
        return _Worker(self, name)


class _Worker(workers.Process):
    async def _work(self, client):
        own = replace(self._fleet.own)
        if not own.archive.manifest.is_pinned:
            await Store(client, own).save()
            await super()._work(client)
            return
        self._fleet.keeper._workers[id(own)] = self
        keeping = runner.ReleaseRunner(self._new_runner(client), own, client, kill_after_ms=0)
        self._worker = workers.Worker(self._exposed(client), keeping, self._config)
        async with keeping.serving(self._worker):
            await self._worker.run()


class _ReleaseProcess:
    def __init__(self, keeper, load, worker):
        self.has_ended, self._keeper, self._worker = False, keeper, worker
        self.started = self.running = asyncio.create_task(self._start(load))

    async def _start(self, load):
        try:
            self.manifest = (await load()).manifest
        except BaseException:
            self.has_ended = True
            raise
        return self.manifest

    def stop(self):
        self.has_ended = True

    async def run(self, held, services):
        code = self._worker._new_runner(self._worker.client)
        code._registry = self._keeper.agents[self.manifest.name].registry
        return await in_task(code.run(held, services))


class Site:
    def __init__(self, cluster, *, pins=True):
        self.pins = pins
        self.cluster, self.client, self.keeper = cluster, cluster.client, Keeper(cluster)
        self.workers, self.deploys = None, 0

    async def deploy(self, agent, *, workers=1, slots=4, **release):
        """Replace the workers, and return the name of their release."""
        if self.workers is not None:
            await self.workers.stop()
        self.deploys += 1
        release.setdefault("pins", self.pins)
        own = release_of(agent, release.pop("label", str(self.deploys)), **release)
        self.workers = self.keeper.work(agent, own, workers=workers, slots=slots)
        await self.wait(5)
        return own.archive.manifest.name

    async def wait(self, seconds=5):
        await self.cluster.advance(seconds)
        machine = self.cluster._server.state_machine.machine
        check_state(machine.state)
        if self.pins:
            restored = Machine.from_rows(read_rows(machine), machine.state.limits)
            assert _pins_in(restored.state) == _pins_in(machine.state)

    async def start(self, kind="reply", **options):
        task = await self.client.tasks.submit("default", b"", type=kind, **options)
        await self.wait(1)
        return task.task_id

    async def go(self, *task_ids, seconds=5):
        """Wake tasks, and return the result of the last one, or why it is parked."""
        for task_id in task_ids:
            await self.client.tasks.signal(task_id, "go")
        await self.wait(seconds)
        return await self.outcome(task_ids[-1])

    async def outcome(self, task_id):
        task = await self.client.tasks.get(task_id)
        return task.parked or (json.loads(task.result) if task.result else task.state.name)

    async def stored(self):
        return {one.name.removeprefix(PREFIX) for one in await self.client.blobs.list(PREFIX)}


def _pins_in(state):
    releases = state.task_tables.releases
    tasks = {serial: one.pin for serial, one in state.tasks.items()}
    return tasks, dict(releases.workflows.items()), releases.needed
