"""The client that a node's backups share, with a store and credentials that fail."""

from __future__ import annotations

import gc
import json
import shlex
import tracemalloc
from collections.abc import Iterator
from contextlib import closing, suppress
from pathlib import Path

import pytest

from coord.node.backup_settings import check_backup_settings, describe_backup_settings, store_of
from coord.node.config import ServerConfig
from coord.storage.backup.deleting import delete_each
from coord.storage.backup.errors import AccessRefusedError, BackupError, UnreachableError
from coord.storage.backup.locations import open_destination
from coord.storage.backup.series import Series
from coord.storage.backup.store import BackupStore
from tests.support.fake_s3 import FakeS3, fake_s3

CONFIG = ServerConfig(in_memory=True, backup_destination="s3://bucket")


@pytest.fixture
def s3(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> Iterator[FakeS3]:
    """A store whose clients take their keys from the files `credentials` and `config`."""
    with fake_s3(monkeypatch) as server:
        monkeypatch.delenv("AWS_ACCESS_KEY_ID")
        monkeypatch.delenv("AWS_SECRET_ACCESS_KEY")
        monkeypatch.setenv("AWS_SHARED_CREDENTIALS_FILE", str(tmp_path / "credentials"))
        monkeypatch.setenv("AWS_CONFIG_FILE", str(tmp_path / "config"))
        yield server


@pytest.fixture
def store(s3: FakeS3) -> Iterator[BackupStore]:
    with closing(store_of(CONFIG)) as store:
        yield store


def write_key(file: Path, key: str) -> None:
    file.write_text(f"[default]\naws_access_key_id = {key}\naws_secret_access_key = made-up\n")


def provide_key(folder: Path, key: str | None) -> None:
    """Have a program provide this key, or fail. boto3's own files do not change."""
    answer, config = folder / "answer", folder / "config"
    if not config.exists():
        config.write_text(f"[default]\ncredential_process = cat {shlex.quote(str(answer))}\n")
    if key is not None:
        answer.write_text(json.dumps({"Version": 1, "AccessKeyId": key, "SecretAccessKey": "x"}))


async def listing(store: BackupStore) -> None:
    await store.run(lambda place: place.files())


@pytest.mark.parametrize("file", ["credentials", "config"])
async def test_a_changed_key_is_used_before_the_old_one_is_revoked(s3, store, tmp_path, file):
    s3.keys = {"old", "newer"}
    for key in ("old", "newer"):
        write_key(tmp_path / file, key)
        await listing(store)
    assert s3.signers == ["old", "newer"]


@pytest.mark.parametrize(
    "refusal", [(403, "InvalidAccessKeyId"), (400, "ExpiredToken"), (401, "Unauthorized")]
)
async def test_a_refused_key_is_read_again_within_the_call(s3, store, tmp_path, refusal):
    for key in ("old", "new"):
        provide_key(tmp_path, key)
        s3.keys, s3.refusal = {key}, refusal
        await listing(store)
    assert s3.signers == ["old", "old", "new"]


async def test_an_expired_token_is_recognized_without_a_body(s3, store, tmp_path):
    for key in ("old", "new"):
        provide_key(tmp_path, key)
        s3.keys, s3.refusal = {key}, (400, "ExpiredToken")
        assert not await store.run(lambda place: place.exists("x.backup"))


@pytest.mark.parametrize("user_info", ["id:hunter2", "id:hun/ter2", "hunter2"])
async def test_credentials_in_a_url_are_never_shown(s3, user_info):
    config = ServerConfig(in_memory=True, backup_destination=f"s3://{user_info}@bucket/a/")
    assert describe_backup_settings(config).destination == "s3://bucket/a"
    with pytest.raises(BackupError, match="cannot hold credentials") as raised:
        await listing(store_of(config))
    assert "ter2" not in str(raised.value)


async def test_a_key_is_read_again_after_an_unknown_error(s3, store, tmp_path):
    provide_key(tmp_path, "test")
    await listing(store)
    provide_key(tmp_path, "new")
    s3.keys, s3.refusal = {"new"}, (400, "BadKey")
    with pytest.raises(BackupError, match="BadKey"):
        await listing(store)
    await listing(store)


async def test_a_key_that_was_just_read_is_tried_once(s3, store, tmp_path):
    write_key(tmp_path / "credentials", "wrong")
    for _ in range(2):
        with pytest.raises(AccessRefusedError, match="InvalidAccessKeyId"):
            await listing(store)
    assert s3.signers == ["wrong", "wrong"]


async def test_the_source_of_credentials_may_be_down_at_the_start(s3, store, tmp_path):
    provide_key(tmp_path, None)
    check_backup_settings(CONFIG)
    with pytest.raises(UnreachableError, match="check the service or program"):
        await listing(store)
    provide_key(tmp_path, "test")
    await listing(store)


@pytest.mark.parametrize(("profile", "cause"), [("", "no credentials"), ("default", "profile")])
async def test_the_file_may_appear_after_the_start(store, tmp_path, monkeypatch, profile, cause):
    if profile:
        monkeypatch.setenv("AWS_PROFILE", profile)
    check_backup_settings(CONFIG)
    with pytest.raises(UnreachableError, match=cause):
        await listing(store)
    write_key(tmp_path / "credentials", "test")
    await listing(store)


@pytest.mark.slow
async def test_retries_leave_no_clients_for_the_collector(s3, store, tmp_path):
    """A node freezes its objects from time to time, and never frees their cycles afterwards."""
    write_key(tmp_path / "credentials", "wrong")

    async def fail(times: int) -> int:
        for _ in range(times):
            with suppress(AccessRefusedError):
                await listing(store)
        return tracemalloc.get_traced_memory()[0]

    await fail(2)
    gc.disable()
    tracemalloc.start()
    try:
        grown = await fail(10)
    finally:
        tracemalloc.stop()
        gc.enable()
    assert grown < 10 * 50_000


def test_pruning_continues_past_locked_files_and_uploads(s3: FakeS3, tmp_path: Path) -> None:
    write_key(tmp_path / "credentials", "test")
    with closing(open_destination("s3://bucket")) as place:
        series = Series(place, "c", "aa")
        names = [series.name_of(slot * 1_000) for slot in range(4)]
        s3.objects, s3.uploads = dict.fromkeys(names, b""), {name: [] for name in names}
        s3.locked = {names[0]}
        assert series.prune(names[3], keep=1) == names[1:3]
        assert f"cannot delete s3://bucket/{names[0]}" in series.prune_error
        with pytest.raises(BackupError, match="AccessDenied"):
            series.discard_unfinished(names[3])
    assert list(s3.uploads) == names[:1]


@pytest.mark.parametrize(
    ("count", "locked"),
    [(500, range(0, 500, 2)), (300_000, range(360, 300_000)), (11_000, range(10_000))],
    ids=["scattered", "retention-lock", "legal-hold"],
)
def test_locked_files_cost_few_requests_and_protect_no_others(count: int, locked: range) -> None:
    refused = []

    def delete(file: int) -> None:
        if file in locked:
            refused.append(file)
            raise BackupError(f"{file} is locked")

    deleted, error = delete_each(delete, range(count))
    assert sorted(deleted) == [file for file in range(count) if file not in locked]
    assert str(error) == f"{locked[0]} is locked"
    assert len(refused) < 1_000


def test_pruning_ends_when_the_store_is_unreachable() -> None:
    def delete(file: int) -> None:
        raise UnreachableError(f"timed out at {file}")

    with pytest.raises(UnreachableError, match="at 0"):
        delete_each(delete, range(3))
