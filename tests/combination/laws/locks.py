"""The law about `ctx.lock`."""

from itertools import pairwise


async def a_lock_protects_its_block(trial):
    """A step that was interrupted may repeat its write."""
    if not (feature := trial.features.get("lock")):
        return
    for tenant, writes in feature.writes.items():
        for earlier, later in pairwise(writes):
            is_repeat = later[:2] == earlier[:2]
            if not is_repeat and later.value != earlier.value + 1:
                yield f"{later.task_id} overwrote the update of {earlier.task_id} for {tenant}"
            if later.token <= earlier.token:
                yield f"the token of {later.task_id} is not above that of {earlier.task_id}"
    for earlier, later in feature.overlaps:
        yield f"{later} got the lock while a step of {earlier} was still stopping"
    for lock in await trial.client.locks.list():
        yield f"{lock.holder} still holds lock {lock.name}"
