"""The commands for detached locks and handles, run by a user other than their holder."""

from __future__ import annotations

import json
import os
from collections.abc import AsyncIterator
from typing import Any
from unittest.mock import patch

import pytest

from coord.cli.exits import LOST, REFUSED, CommandError
from coord.client import Client, PermissionDeniedError, Rule, TaskState
from coord.client.holdings.handles import Handle, Handles
from coord.client.holdings.listing import path_holders
from coord.client.holdings.sessions import HoldingSessions
from coord.testing import LocalCluster
from tests.support.pages import Shell


@pytest.fixture
async def admin() -> AsyncIterator[Client]:
    async with LocalCluster(roles=["worker"]) as cluster:
        auth = cluster.client.auth
        await auth.put_role("queues", Rule.parse("manage queue"))
        users = {"ann": [], "bob": [], "lead": ["queues"], "root": ["admin"]}
        for name, roles in users.items():
            await auth.put_user(name, ["worker", *roles])
        yield cluster.client


async def coord(admin: Client, user: str, command: str) -> Any:
    with patch.dict(os.environ, COORD_TOKEN=(await admin.auth.create_token(user)).text):
        return json.loads(await Shell(admin.endpoints).run(f"coord -o json {command}"))


async def anns_claim(admin: Client, *paths: str) -> Handle:
    await admin.tasks.submit("default")
    handle = Handle.parse((await coord(admin, "ann", "task claim --holder ann"))["handle"])
    if paths:
        async with Client(token=(await admin.auth.create_token("ann")).text) as ann:
            handles = Handles(HoldingSessions(ann, {}, attached=False))
            await handles.lock("ann", paths, "", 0, handle)
    return handle


@pytest.mark.parametrize("entitled", ["ann", "root"])
async def test_a_refused_release_is_an_error(admin: Client, entitled: str) -> None:
    await coord(admin, "ann", "lock acquire deploy --holder nightly --detach")
    release = "lock release deploy --holder nightly"
    with pytest.raises(PermissionDeniedError, match=r"'nightly'.* another user"):
        await coord(admin, "bob", release)
    assert (await admin.locks.get("deploy")).holder == "nightly"
    assert (await coord(admin, entitled, release))["released"]
    assert await admin.locks.get("deploy") is None
    with pytest.raises(CommandError) as again:
        await coord(admin, "bob", release)
    assert again.value.code == LOST


@pytest.mark.parametrize("also_detached", [False, True])
async def test_a_release_fails_if_a_process_of_the_holder_keeps_the_lock(
    admin: Client, also_detached: bool
) -> None:
    if also_detached:
        await coord(admin, "ann", "lock acquire deploy --shared --holder nightly --detach")
    async with admin.locks.lock("deploy", shared=True, holder="nightly"):
        with pytest.raises(CommandError, match="still holds") as refused:
            await coord(admin, "ann", "lock release deploy --holder nightly")
        assert refused.value.code == REFUSED
        assert (await admin.locks.get("deploy")).holder_count == 1


@pytest.mark.parametrize(
    ("user", "command"),
    [("root", "renew"), *(("bob", one) for one in ("renew", "complete", "fail", "release"))],
)
async def test_another_users_handle_is_not_reported_as_lost(
    admin: Client, user: str, command: str
) -> None:
    handle = await anns_claim(admin, "a.py")
    with pytest.raises(PermissionDeniedError, match="another user"):
        await coord(admin, user, f"task {command} {handle}")
    assert await path_holders(admin, ["a.py"])
    assert (await coord(admin, "ann", f"task complete {handle}"))["state"] == "completed"


async def test_the_manager_of_a_queue_learns_that_paths_stay_locked(admin: Client) -> None:
    plain = await anns_claim(admin)
    assert (await coord(admin, "lead", f"task complete {plain}"))["state"] == "completed"
    handle = await anns_claim(admin, "a.py")
    with pytest.raises(PermissionDeniedError, match="is ready, but its paths stay locked"):
        await coord(admin, "lead", f"task release {handle}")
    assert (await admin.tasks.get(handle.task_id)).state is TaskState.READY
    assert await path_holders(admin, ["a.py"])


async def test_a_role_for_one_queue_works_from_a_shell_and_sees_no_other_session(
    admin: Client,
) -> None:
    await admin.auth.put_role("payer", ["read,work queue:payments"])
    await admin.auth.put_user("cron", ["payer"])
    await admin.tasks.submit("payments")
    for end, state in ("release", "ready"), ("complete", "completed"):
        handle = (await coord(admin, "cron", "task claim -q payments --holder cron"))["handle"]
        await coord(admin, "cron", f"task renew {handle}")
        for _ in range(2):
            assert (await coord(admin, "cron", f"task {end} {handle}"))["state"] == state
    for command in ("session list", f"task renew {await anns_claim(admin)}"):
        with pytest.raises(PermissionDeniedError, match="may not read"):
            await coord(admin, "cron", command)
