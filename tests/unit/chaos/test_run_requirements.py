"""What `chaos run` needs from its machine: ports, and the right to mount disk images."""

import os
import socket

import pytest
from typer.testing import CliRunner

from chaos.cli import app
from chaos.commands.matrix import cells_of
from chaos.run.schedule import not_injected
from chaos.testbed.disk_image import DISK_IMAGES, can_mount_images
from chaos.testbed.network import NetworkError, ProxyNetwork
from tests.support.ports import free_chaos_base_port


@pytest.mark.parametrize(
    ("options", "message"),
    [
        ("--nemesis fs-power-cut", "as root on Linux"),
        ("--base-port 65500", "--base-port"),
        ("--base-port 9000 --network netns", "--base-port needs --network proxy"),
    ],
)
def test_an_impossible_run_is_rejected(monkeypatch, options, message):
    monkeypatch.setattr(os, "geteuid", lambda: 1000)
    result = CliRunner().invoke(app, ["run", *options.split()])
    assert result.exit_code == 2
    assert message in result.output


@pytest.mark.skipif(not can_mount_images(), reason=f"needs {DISK_IMAGES}")
def test_disk_images_work_with_the_path_of_cron(monkeypatch):
    monkeypatch.setenv("PATH", "/usr/bin:/bin")
    assert can_mount_images()


def test_a_named_fault_that_never_happened_is_reported():
    happened = ["snapshots+kill:leader"]
    assert not_injected("kill,snapshots", happened) == []
    assert not_injected("kill:all,fs-power-cut+snapshots", happened) == ["fs-power-cut", "kill:all"]
    assert not_injected("all", happened) == not_injected("none", []) == []


def test_all_omits_disk_images_without_root(monkeypatch):
    monkeypatch.setattr(os, "geteuid", lambda: 1000)
    nemeses = {cell.nemesis for cell in cells_of("3", "set", "all", "proxy", 5)}
    assert nemeses & {"power-cut", "fs-power-cut"} == {"power-cut"}


@pytest.mark.parametrize("offset", [0, 10, 100, 110])
async def test_a_base_port_fixes_every_port_and_a_taken_one_is_named(offset):
    base = free_chaos_base_port()
    network = ProxyNetwork(["n1"], 0, base)
    try:
        with (
            socket.create_server(("127.0.0.1", base + offset)),
            pytest.raises(NetworkError, match=f"port {base + offset} is already in use"),
        ):
            await network.open(list)
        await network.close()
        await network.open(list)
        (member,) = network.members()
        assert (member.client_port, member.peer_port) == (base, base + 100)
    finally:
        await network.close()
