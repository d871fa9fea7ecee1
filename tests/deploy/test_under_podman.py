"""The deployment guide's own commands build the image and run the Compose stack under Podman."""

from __future__ import annotations

import re
import sys
from collections.abc import Iterator

import pytest

from tests.support.bash import last_backup
from tests.support.containers import tool
from tests.support.debian import BASE_IMAGE, unpack
from tests.support.pages import Page
from tests.support.sandbox import PATH, Terminal, sandbox

pytestmark = [pytest.mark.long, pytest.mark.timeout(2_400)]

PAGE = Page("operations/deploy.md", "Docker Compose")
UP, GREET, _ = PAGE.block("task submit").splitlines()
COORD = "docker compose run --rm cli coord"

# Podman's default limits may exceed the machine's.
_SETUP = r"""
cat >containers.conf <<END
[containers]
default_ulimits = ["nofile=$(ulimit -Hn):$(ulimit -Hn)", "nproc=4096:4096"]
[network]
network_backend = "netavark"
network_config_dir = "/run/networks"
[engine]
runtime = "runc"
cgroup_manager = "cgroupfs"
events_logger = "file"
helper_binaries_dir = ["$PWD/bin", "/usr/lib/podman"]
END
cat >storage.conf <<END
[storage]
driver = "overlay"
graphroot = "$PWD/storage"
runroot = "/run/storage"
END
mkdir bin
cat >bin/docker <<'END'
#!/bin/sh
[ "$1" = compose ] || exec podman "$@"
shift
exec "$COMPOSE" "$@"
END
# Give the bridge a static MAC address, as Netavark does from 1.9 on. Otherwise it changes as
# containers start and stop, and the others lose DNS until their ARP entries expire.
cat >bin/netavark <<'END'
#!/bin/sh -e
/usr/lib/podman/netavark "$@"
ip -brief link show type bridge | while read -r bridge _; do
  ip link set "$bridge" address 02:00:00:00:00:01
done
END
chmod +x bin/*
podman system service --time 0 "$DOCKER_HOST" &>service.log &
# Podman schedules health checks only under systemd.
while sleep 5; do
  podman ps --quiet --filter health=starting | xargs -rn1 podman healthcheck run || true
done &>/dev/null &
"""


@pytest.fixture
def host() -> Iterator[Terminal]:
    """A machine with Podman and the base image. The terminal is in a clone's deploy/."""
    for name in "podman", "runc", "iptables", "curl":
        tool(name)
    with sandbox() as host:
        host.variables |= {
            "PATH": f"{host.folder}/bin:{PATH}",
            "COMPOSE": tool("docker-compose"),
            "CONTAINERS_CONF": f"{host.folder}/containers.conf",
            "CONTAINERS_STORAGE_CONF": f"{host.folder}/storage.conf",
            "DOCKER_HOST": "unix:///run/podman.sock",
            "DOCKER_BUILDKIT": "0",
        }
        unpack(host.folder / "base")
        host.run(_SETUP)
        host.until("[ -S /run/podman.sock ]")
        host.run(f"tar -cC base . | podman import --quiet -c 'ENV PATH={PATH}' - {BASE_IMAGE}")
        host.folder /= "clone/deploy"
        yield host
        host.run("podman ps --all --quiet | xargs -rn1 podman logs --names --tail 30")


def test_the_guide(host: Terminal) -> None:
    """One test, because each stage needs the cluster that the previous one leaves."""
    start(host)
    kill_the_leader(host)
    stop_without_dns(host)
    recreate_the_containers(host)
    upgrade(host)
    restore(host)
    use_a_workspace(host)


def start(host: Terminal) -> None:
    """The first `up` builds the image."""
    printed = host.run(PAGE.block("task submit"))
    assert "Hello, Ada!" in printed
    assert "ok       quorum" in printed
    from_the_host = f"{PAGE.block('compose cp')}'{sys.prefix}/bin/coord' whoami"
    assert "admin" in host.run(from_the_host)
    for port in 7600, 7601, 7602, 7700:
        host.until(f"curl --fail --silent 127.0.0.1:{port}/readyz")
    metrics = "from urllib.request import urlopen; urlopen('http://127.0.0.1:7800/metrics')"
    host.run(f'podman exec coord-worker-1 python -c "{metrics}"')


def kill_the_leader(host: Terminal) -> None:
    host.run(f"{COORD} kv put first precious")
    leader = re.findall(r"leader (n\d)", host.run(f"{COORD} status"))[0]
    host.run(f"docker compose kill {leader}")
    assert "Hello, Ada!" in host.run(GREET)


def stop_without_dns(host: Terminal) -> None:
    """The nodes keep looking up the killed leader while Podman's DNS server is frozen."""
    running = host.run("podman ps --format '{{.Names}}'").split()
    assert len(running) == 5
    dns = int(host.run("pgrep --exact aardvark-dns"))
    host.run(f"kill -STOP {dns}")
    host.run("podman exec coord-worker-1 getent ahostsv4 web", fails=True)
    host.run(f"docker compose stop; kill -CONT {dns}")
    codes = host.run("podman inspect --format '{{.State.ExitCode}}' " + " ".join(running)).split()
    assert dict(zip(running, codes, strict=True)) == dict.fromkeys(running, "0")


def recreate_the_containers(host: Terminal) -> None:
    host.run("docker compose rm --force --stop --volumes worker; docker compose down")
    assert not host.run("podman ps --all --quiet")
    (host.folder / "node.env").write_text(PAGE.block("LOG_INTERVAL"))
    (host.folder / ".env").write_text("BACKUP_INTERVAL_MS=20000\n")
    host.run(f"{UP} --no-build")
    assert "precious" in host.run(f"{COORD} kv get first")
    assert "Hello, Ada!" in host.run(GREET)


def upgrade(host: Terminal) -> None:
    assert host.run(PAGE.block("/readyz")).splitlines().count("ok") == 3
    assert "Hello, Ada!" in host.run(GREET)


def restore(host: Terminal) -> None:
    host.run(f"{COORD} kv put second recent")
    backups = host.run("podman volume inspect --format '{{.Mountpoint}}' coord_backups").strip()
    host.run("touch written")  # the next backup may have begun before this, so wait for two
    host.until(f"(($(find {backups} -name '[!.]*.backup' -newer written | wc -l) >= 2))")
    stop, replace = PAGE.block("backup list"), PAGE.block("backup restore")
    listing = host.run(stop)
    assert "history 2" not in listing  # new containers on the same volumes have not moved
    listed = last_backup(listing)
    host.run(f"file={listed}\n{replace}", fails=True)  # a name without its destination
    verify = f'{COORD} backup verify "$file"'
    assert "ok: cluster" in host.run(PAGE.block("file=").replace("NAME", listed) + verify)
    destination = stop.splitlines(keepends=True)[0]  # a real terminal would keep this variable
    built = last_backup(host.run(destination + PAGE.block("--from")))
    host.run("docker compose rm --force n2; podman volume rm coord_n2")
    assert "ON HOLD" in host.run(f"file={built}\n{replace}")
    host.run("podman exec coord-n1-1 sh -c 'ls /var/lib/coord/data.old-*/IDENTITY'")
    assert "recent" in host.run(f"{COORD} kv get second")
    host.run(PAGE.block("cluster resume"))
    assert "Hello, Ada!" in host.run(GREET)


def use_a_workspace(host: Terminal) -> None:
    host.run("install -D -m 644 ../tests/support/workspace_agent.py agent/tasks.py")
    host.run(f"AGENT_DIR=./agent {UP} --no-build --no-deps worker")
    assert "built in tmp" in host.run(f"{COORD} task submit --queue build --wait")
