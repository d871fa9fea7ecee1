"""The deployment guide's own commands set up a server that systemd-nspawn has booted."""

from __future__ import annotations

import re
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.bash import last_backup
from tests.support.containers import tool
from tests.support.debian import unpack
from tests.support.pages import Page
from tests.support.sandbox import Terminal, sandbox

pytestmark = [pytest.mark.long, pytest.mark.timeout(1_800)]

PAGE = Page("operations/deploy.md", "systemd")
COORD = "COORD_CREDENTIALS=cluster/admin.credentials /opt/coord/bin/coord"
BUILD = f"{COORD} task submit --queue build --wait"
UNITS = "coord-worker@reports", "coord-web", "coord"

# The server's systemd supports only version 2 of control groups.
_BOOT = """
ln -s /dev/null server/etc/systemd/system/systemd-sysctl.service
mv clone server/root/
umount --recursive /sys/fs/cgroup && mount -t cgroup2 none /sys/fs/cgroup
SYSTEMD_NSPAWN_UNIFIED_HIERARCHY=1 systemd-nspawn --boot --directory server --register=no \
  --keep-unit --private-network --link-journal=no --console=read-only &>console.log &
echo $!
"""


@pytest.fixture
def server() -> Iterator[Terminal]:
    """Root's terminal, in a clone."""
    tool("systemd-nspawn")
    with sandbox() as host:
        unpack(host.folder / "server")
        nspawn = int(host.run(_BOOT))
        try:
            systemd = int(host.until(f"pgrep --parent {nspawn} --exact systemd"))
        finally:
            host.run("cat console.log")
        enter = [*host.prefix, "nsenter", f"--target={systemd}", "--all"]
        server = Terminal(enter, Path("/root/clone"), {"HOME": "/root"})
        server.until("systemctl is-active multi-user.target")
        yield server
        server.run("journalctl --unit 'coord*' --lines 150")


def test_the_guide(server: Terminal) -> None:
    """One test, because each stage needs the server that the previous one leaves."""
    start_the_node(server)
    start_the_worker_and_the_dashboard(server)
    kill_the_node(server)
    upgrade(server)
    replace_the_environment(server)
    restore(server)
    for unit in UNITS:
        assert show(server, unit, "NRestarts") == "0"
        server.run(f"systemctl is-active {unit}; systemctl stop {unit}")
        assert show(server, unit, "Result") == "success"


def show(server: Terminal, unit: str, name: str) -> str:
    return server.run(f"systemctl show --value --property {name} {unit}").strip()


def start_the_node(server: Terminal) -> None:
    install, rest = PAGE.block("useradd").split("\n", 1)
    server.run(install)
    server.run("/opt/coord/bin/coord init --offline-authority --dir cluster --nodes n1=127.0.0.1")
    server.run(rest)
    server.until(f"{COORD} kv put kept precious")


def start_the_worker_and_the_dashboard(server: Terminal) -> None:
    server.run(f"""
        apt-get update -qq && apt-get install -qq git >/dev/null
        install -D -m 644 tests/support/workspace_agent.py /opt/agents/reports/agent.py
        {COORD} user create reports --role worker
        {COORD} token create --user reports --out /etc/coord/reports.credentials
        echo COORD_RELEASE_KEY=$(cat cluster/release.key) >/etc/coord/reports.env
        cp cluster/n1/tls/ca.crt /etc/coord/ca.crt
        echo COORD_ENDPOINTS=127.0.0.1:7400 >/etc/coord/web.env
    """)
    server.run("\n".join(re.findall(r"`(systemctl enable --now .*?)`", PAGE.text)))
    probe = "from urllib.request import urlopen; urlopen('http://127.0.0.1:7700/readyz')"
    server.until(f'python3 -c "{probe}" 2>/dev/null')
    assert "built in var tmp" in server.run(BUILD)


def kill_the_node(server: Terminal) -> None:
    server.run("systemctl kill --signal KILL --kill-whom main coord")
    assert "precious" in server.until(f"{COORD} kv get kept")
    assert show(server, "coord", "NRestarts") == "1"


def upgrade(server: Terminal) -> None:
    (setting,) = re.findall(r"`(http_listen = .*?)`", PAGE.text)
    server.run(f"apt-get install -qq curl >/dev/null; echo '{setting}' >>/var/lib/coord/coord.toml")
    assert server.run(PAGE.block("/readyz")).endswith("ok\n")
    assert "precious" in server.run(f"{COORD} kv get kept")


def replace_the_environment(server: Terminal) -> None:
    others = "coord-worker@reports coord-web"
    server.run(f"systemctl stop {others}\n{PAGE.block('/opt/coord.old')}")
    assert server.run(PAGE.block("/readyz")).endswith("ok\n")
    server.run(f"systemctl start {others}")
    assert "precious" in server.run(f"{COORD} kv get kept")


def restore(server: Terminal) -> None:
    server.variables["destination"] = "/var/backups/coord"
    server.run(re.findall(r"`(install -d .*?)`", PAGE.text)[0])
    server.run(f"echo '{PAGE.block('backup_log_interval_ms')}' >>/var/lib/coord/coord.toml")
    server.run("systemctl restart coord")
    server.until("compgen -G $destination/*.backup")
    server.run("systemctl stop coord")
    server.variables["file"] = last_backup(server.run(PAGE.block("--from")))
    server.run(PAGE.block("backup restore"))
    server.run("ls /var/lib/coord/data.old-*/IDENTITY")
    server.until(f"{COORD} status | grep 'ON HOLD'")
    assert "precious" in server.run(f"{COORD} kv get kept")
    server.run(f"{COORD} cluster resume")
    assert "built in var tmp" in server.run(BUILD)
