"""The wording of a worker's load, in the dashboard and the command line."""

from __future__ import annotations

from coord.client.scheduling_types import WorkerLoad


def cpu_text(load: WorkerLoad) -> str:
    """Return the cores that a worker uses, and those that are free. Its reported capacity is their
    sum, which is not the machine's size: it is nearly zero for an idle worker on a busy machine."""
    used = f"{load.cpu_millicores / 1000:.2f} cores used"
    if not load.cpu_capacity_millicores:
        return used
    free = round((load.cpu_capacity_millicores - load.cpu_millicores) / 1000, 2)
    return f"{used}, {free:.2f} free" if free > 0 else f"{used}, none free"
