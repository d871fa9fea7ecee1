"""This build rebuilds a state from the continuous backup of a release, and continues that backup.

`in_flight.py` recorded it along with the data directory."""

from __future__ import annotations

from pathlib import Path

import pytest

from coord.client import Client
from coord.core.base.levels import HIGHEST_LEVEL
from coord.node.recovery.stopped import open_stopped
from coord.storage.backup.listing import list_backups
from coord.storage.backup.locations import open_backup
from tests.compat.in_flight import continuous_backup, serving, until
from tests.compat.test_released_data import Clocks, check_stored_data, unpack, upgraded
from tests.support.backups import verified
from tests.support.old_build import LAST_RELEASE, NEW, Build
from tests.support.waiting import eventually

RELEASES = ("0.8.0", "0.9.0")


def rebuild(build: Build, folder: Path) -> Path:
    """Let a build replace the backup in `folder` with the latest state of the continuous one.
    Return the new file."""
    for file in folder.glob("backup/*"):
        file.unlink()
    arguments = "create", str(folder / "backup"), "--from", str(folder / "continuous")
    build.run("-m", "coord.cli", "backup", *arguments)
    (file,) = folder.glob("backup/*")
    return file


async def until_stored(client: Client, wall_ns: int) -> None:
    """Wait until the leader reports that this moment can be restored."""

    async def is_stored() -> bool:
        return (await client.cluster.status()).backup.restorable_until_unix_ms > wall_ns // 10**6

    await until(is_stored)


@pytest.mark.long
@pytest.mark.parametrize("release", RELEASES)
async def test_the_log_restores_the_state_and_the_history(tmp_path: Path, release: str) -> None:
    facts = unpack(release, tmp_path)
    assert verified(rebuild(NEW, tmp_path)).digest == facts["digest"]
    async with upgraded(facts, tmp_path, "backup", raise_level=True) as (client, *_):
        await check_stored_data(client, facts)
        assert (await client.history.get(facts["completed"])).result == b"out"


@pytest.mark.parametrize(
    ("release", "ending"),
    [
        *(pytest.param(one, "raise", marks=pytest.mark.long) for one in RELEASES[:-1]),
        pytest.param(LAST_RELEASE, "raise", marks=pytest.mark.slow),
        pytest.param(LAST_RELEASE, "rollback", marks=pytest.mark.long),
    ],
)
async def test_the_backup_continues_without_a_gap(
    request: pytest.FixtureRequest, tmp_path: Path, release: str, ending: str
) -> None:
    """After a rollback, the release reads the log files that this build has added."""
    facts = unpack(release, tmp_path)
    hardware = Clocks(facts["wall_ns"]).hardware
    async with (
        serving(tmp_path, hardware, **continuous_backup(tmp_path)) as (_, connect),
        connect(facts["admin"]) as client,
    ):
        if ending == "raise":
            assert (await client.cluster.raise_level()).level == HIGHEST_LEVEL
        await client.kv.put("upgraded", b"")
        await until_stored(client, hardware.wall_ns())
    ((period,),) = list_backups(tmp_path / "continuous").periods.values()
    assert len(period.backups) == 1
    build = NEW if ending == "raise" else request.getfixturevalue("old")
    with open_stopped(tmp_path / "n1") as node:
        assert verified(rebuild(build, tmp_path)).digest == node.machine.digest()
    if (release, ending) == (LAST_RELEASE, "raise"):
        # The release must not stop at its own files without saying so.
        old = request.getfixturevalue("old")
        with pytest.raises(AssertionError, match="newer rules"):
            rebuild(old, tmp_path)


@pytest.mark.slow
async def test_the_release_restores_our_backups_and_its_own_are_pruned(
    old: Build, tmp_path: Path
) -> None:
    facts, place = unpack(LAST_RELEASE, tmp_path), tmp_path / "continuous"
    recorded = set(place.iterdir())
    settings = continuous_backup(tmp_path) | {"backup_interval_ms": 1_000, "backup_keep": 1}
    hardware = Clocks(facts["wall_ns"]).hardware
    async with (
        serving(tmp_path, hardware, **settings) as (_, connect),
        connect(facts["admin"]) as client,
    ):
        revision = await client.kv.put("upgraded", b"")
        await until_stored(client, hardware.wall_ns())
        await eventually(lambda: recorded.isdisjoint(place.iterdir()))
    with open_backup(rebuild(old, tmp_path)) as backup:
        assert backup.manifest.revision >= revision
    below_level = set(place.iterdir())
    async with (
        serving(tmp_path, hardware, **settings) as (_, connect),
        connect(facts["admin"]) as client,
    ):
        await client.cluster.raise_level()
        await eventually(lambda: below_level.isdisjoint(place.iterdir()))
    assert len(list_backups(place).histories) == 1
