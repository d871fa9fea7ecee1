"""`coord backup create --from`, on the files that a real node has left."""

from __future__ import annotations

import asyncio
import io
import os
import shutil
from pathlib import Path
from random import Random

import pytest

from coord.core.machine import Machine
from coord.node.recovery.moments import iso_time
from coord.storage.backup.encryption import create_key
from coord.storage.backup.format import BackupWriter, read_header
from coord.storage.backup.listing import list_backups
from tests.support.backups import reader_of, verified
from tests.support.cli import Cli
from tests.support.continuous_backups import BackedUpNodes
from tests.support.history import finish

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def stopped(tmp_path_factory):
    """A node that has stored two backups, and several pieces after each."""

    async def run():
        async with BackedUpNodes(tmp_path_factory.mktemp("node")) as nodes:
            await nodes.serving()
            await nodes.stored()
            nodes.record_states()
            config = nodes.nodes["n1"].config
            async with nodes.client() as client:
                for number in range(10):
                    await asyncio.gather(*[client.kv.put(key, os.urandom(3_000)) for key in "abc"])
                    await finish(client, payload=os.urandom(3_000))
                    await nodes.stored()
                    if number == 4:
                        usual_ms, config.backup_interval_ms = config.backup_interval_ms, 1_000
                        while len(list(nodes.place.glob("*.backup"))) < 2:
                            await nodes.stored()
                        config.backup_interval_ms = usual_ms
        return nodes

    return asyncio.run(run())


@pytest.fixture
def cli(monkeypatch, capsys, stopped, tmp_path):
    shutil.copytree(stopped.place, tmp_path / "place")
    monkeypatch.chdir(tmp_path)
    return Cli(monkeypatch, capsys)


def create(cli, *words):
    return cli("backup", "create", "out", "--from", "place", *map(str, words))


def digest(cli, *words):
    result = create(cli, *words, "-o", "json")
    assert result.code == 0, result.err
    return verified(result.json["path"]).digest


def period():
    ((only,),) = list_backups("place").periods.values()
    return only


def last_state(stopped, condition=lambda _: True):
    return max(filter(condition, stopped.seen.values()))


def flip_a_byte(path):
    with open(path, "r+b") as file:
        file.seek(-40, os.SEEK_END)
        byte = file.read(1)[0]
        file.seek(-40, os.SEEK_END)
        file.write(bytes([byte ^ 1]))


@pytest.mark.parametrize("seed", range(6))
def test_random_moments_have_the_digest_that_the_node_had(cli, stopped, seed):
    at = Random(seed).choice(sorted(stopped.seen.values())[5:])
    for words, condition in (
        (("--until", iso_time(at.wall_ms)), lambda one: one.wall_ms <= at.wall_ms),
        (("--before-revision", at.revision), lambda one: one.revision < at.revision),
        (("--before-index", at.index), lambda one: one.index < at.index),
    ):
        assert digest(cli, *words) == last_state(stopped, condition).digest, words


def test_the_listed_period_can_be_restored_to_the_millisecond(cli, stopped):
    words = cli("backup", "list", "place").out.splitlines()[-1].split()
    assert words[0] == "restorable:"
    assert f"reached {words[1]}" in create(cli, "--until", words[1]).out
    assert f"reached {words[3]}" in create(cli).out
    spelled = words[3].replace("T", " ").replace("Z", " UTC")
    assert digest(cli) == digest(cli, "--until", spelled) == last_state(stopped).digest


def test_a_moment_outside_the_period_names_its_ends(cli, stopped):
    last, end_ms = last_state(stopped), period().until_ms
    for words in (
        ("--until", end_ms + 1),
        ("--before-revision", last.revision + 1),
        ("--before-index", last.index + 2),
    ):
        result = create(cli, *words)
        assert result.code == 1
        assert "past the end" in result.err
        assert result.err.split()[-1] == iso_time(end_ms)
    assert iso_time(period().from_ms) in create(cli, "--until", "1d").err
    assert not os.listdir("out")


@pytest.mark.parametrize("fault", ["missing", "flipped", "empty", "swapped"])
def test_a_bad_piece_is_an_error_whose_advice_works(cli, stopped, fault):
    pieces = [one for one in period().pieces if one.last > one.after]
    path = f"place/{pieces[-3].name}"
    {
        "missing": os.unlink,
        "flipped": flip_a_byte,
        "empty": lambda path: os.truncate(path, 0),
        "swapped": lambda path: shutil.copy(f"place/{pieces[-4].name}", path),
    }[fault](path)
    result = create(cli)
    assert result.code == 1
    assert ("gap" if fault == "missing" else "is damaged") in result.err
    assert digest(cli, *result.err.split()[-2:]) == stopped.seen[pieces[-3].after].digest


def test_an_older_backup_stands_in_for_a_damaged_one(cli, stopped):
    oldest, *newer = period().backups.values()
    for info in newer:
        flip_a_byte(info.path)
    assert f"warning: backup {newer[0].path} is damaged" in create(cli).err
    assert digest(cli) == last_state(stopped).digest
    flip_a_byte(oldest.path)
    assert "the backup that it needs is damaged" in create(cli).err


def test_a_build_that_replays_differently_writes_nothing(cli, monkeypatch):
    apply = Machine.apply

    def skipping(machine, batch):
        return apply(machine, type(batch)(batch.now_ms, batch.wall_ms, batch.requests[1:]))

    monkeypatch.setattr(Machine, "apply", skipping)
    assert "here, but led to" in create(cli).err
    monkeypatch.setattr(Machine, "apply", lambda *_: {}["secret"])
    failed = create(cli).err
    assert "raised KeyError" in failed
    assert "secret" not in failed
    assert not os.listdir("out")


@pytest.mark.parametrize("source", ["--from", "--data-dir"])
def test_before_index_says_how_many_entries_it_drops(cli, stopped, source):
    index, path = last_state(stopped).index - 2, "place" if source == "--from" else stopped.data()
    result = cli("backup", "create", "out", source, str(path), "--before-index", str(index))
    assert f"at log entry {index - 1}; the backup drops 3 later entries" in result.out
    assert verified(result.out.split()[-1]).digest == stopped.seen[index - 1].digest


@pytest.mark.parametrize(
    ("words", "code", "error"),
    [
        ("--until 1min", 2, "needs --from"),
        ("--data-dir d --before-revision 5", 2, "needs --from"),
        ("--from place --data-dir d", 2, "cannot be combined"),
        ("--from place --until 1min --before-index 5", 2, "only one of"),
        ("--from place --until 2027-01-01T10:00", 2, "with a time zone"),
        ("--from place --until=", 2, "--until"),
        ("--from=", 2, "--from must not be empty"),
        ("--from .", 1, "no complete scheduled backup"),
        ("--from place --key-file key", 1, "is not encrypted"),
    ],
)
def test_wrong_arguments(cli, words, code, error):
    create_key("key")
    result = cli("backup", "create", "out", *words.split())
    assert (result.code, error in result.err) == (code, True), result.err


def test_a_later_cluster_whose_backup_is_missing_is_not_ignored(cli):
    last = period().pieces[-1]
    later = last._replace(chain=last.chain.replace("ed-", "ed-0"), until_ms=last.until_ms + 1)
    shutil.copy(f"place/{last.name}", f"place/{later.name}")
    assert "but not its backup" in create(cli).err


def test_the_companion_files_of_macos_change_nothing(cli, stopped):
    listed = cli("backup", "list", "place")
    for name in os.listdir("place"):
        shutil.copy(__file__, f"place/._{name}")
    assert cli("backup", "list", "place") == listed
    assert digest(cli) == last_state(stopped).digest


def test_a_chosen_file_may_have_been_pruned(cli):
    assert "pruned this file" in cli("backup", "create", "out", "--from", "place/old.backup").err


def test_a_piece_is_no_backup(cli):
    assert "--from" in cli("backup", "verify", f"place/{period().pieces[0].name}").err


def encrypt(path, key):
    data = path.read_bytes()
    reader, ancestry = reader_of(data), read_header(io.BytesIO(data).read, "b").ancestry
    with path.open("wb") as file:
        writer = BackupWriter(file.write, reader.manifest, key, ancestry)
        for chunk in reader.chunks():
            writer.add_chunk(chunk)
        for value in reader.values():
            writer.add_value(*value)
        for item in reader.history():
            writer.add_history(item)
        writer.finish(reader.finish().digest)


def test_the_last_backup_has_a_newer_key_than_the_log_after_it(cli, stopped):
    old, new = create_key("old"), create_key("new")
    *earlier, last = period().backups
    for path in list(Path("place").iterdir()):
        encrypt(path, new if path.name == last else old)
    result = create(cli, "--key-file", "old", "-o", "json")
    assert verified(result.json["path"], old).digest == last_state(stopped).digest
    for name in earlier:
        Path("place", name).unlink()
    result = create(cli, "--key-file", "new")
    assert result.code == 1
    assert f"encrypted with key {old.id}" in result.err
    until = result.err.split("pass --until ")[1].split()[0]
    result = create(cli, "--key-file", "new", "--until", until, "-o", "json")
    assert result.json["applied_index"] >= period().backups[last].manifest.applied_index
