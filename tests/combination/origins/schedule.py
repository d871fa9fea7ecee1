"""Scheduled runs. Equal orders share a schedule, whose runs must not overlap."""

from collections import defaultdict

from tests.combination.parts import Origin
from tests.combination.world import Order


class Schedule(Origin):
    name = "schedule"

    def declare(self, program):
        super().declare(program)
        minutes = defaultdict(list)
        for run in self.trial.timetable:
            minutes[run.order].append(str(run.minute))
        for order, due in minutes.items():
            program.agent.schedule(
                f"{','.join(due)} 1 1 1 *",
                name=f"{order.tenant}-{order.item}",
                args=[Order(order.tenant, "experiment") if program.release == "canary" else order],
                tz="Etc/UTC" if program.release == "second" else "",
                overlap="queue",
            )(program.work)

    async def start(self, run):
        """The cluster starts the run."""

    def starts(self, run, task):
        return task.spec.labels.items() >= {
            ("coord/schedule", f"{run.order.tenant}-{run.order.item}"),
            ("coord/due_unix_ms", str(self.trial.opening + run.minute * 60_000)),
        }

    async def took_effect(self):
        return (await self.client.schedules.get("ann-tea")).started == 2
