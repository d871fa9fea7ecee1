"""This build and the last release find shared objects at the places that the other has recorded."""

import asyncio
import json

import pytest

from coord.core.base.levels import HIGHEST_LEVEL, LOWEST_LEVEL
from tests.support.extras import needs_extra
from tests.support.old_build import NEW, ROOT
from tests.support.rpc import local_node

needs_extra("pydantic-ai")
pytestmark = pytest.mark.long
APP = str(ROOT / "tests/compat/tool_state_app.py")


@pytest.mark.parametrize("is_rollback", [False, True])
async def test_stored_objects_stay_shared(old, is_rollback):
    first, second = (NEW, old) if is_rollback else (old, NEW)
    async with local_node(level=LOWEST_LEVEL if is_rollback else HIGHEST_LEVEL) as node:
        task_id = (await asyncio.to_thread(first.run, APP, node.address)).splitlines()[-1]
        output = await asyncio.to_thread(second.run, APP, node.address, task_id)
    items, is_global, is_local, repeated = json.loads(output.splitlines()[-1])
    assert items == [{"sku": 2}, ["chosen"], {"new": True}]
    assert (is_global, is_local, repeated) == (True, True, [])
