"""The upgrades of the deployment guide wait for each node, and stop at a failure.

test_under_podman.py and test_under_systemd.py run them on real nodes."""

import subprocess

import pytest

from tests.support.pages import Page

# Each node is ready at its second probe. The command that contains $failing fails.
_PROGRAMS = """
note() { echo "$*"; [[ "$*" != *"$failing"* ]]; }
docker() { note "${@:2:1} ${@: -1}"; }
systemctl() { note "$1"; }
pip() { note pip "$2"; }
cp() { :; }
sleep() { :; }
curl() { echo "${@: -1}"; ((++probes % 2 == 0)); }
"""


def commands_of(section, failing="nothing"):
    block = Page("operations/deploy.md", section).block("/readyz").replace("/opt/coord/bin/", "")
    script = f"failing='{failing}'{_PROGRAMS}{block}"
    done = subprocess.run(["bash", "-c", script], capture_output=True, text=True, check=False)
    assert bool(done.returncode) == (failing != "nothing"), done.stderr
    return done.stdout.splitlines()


def test_compose_replaces_a_node_only_when_the_previous_one_is_ready():
    nodes = [[f"up n{n + 1}", *[f"127.0.0.1:760{n}/readyz"] * 2] for n in range(3)]
    assert commands_of("Docker Compose") == [
        "build init",
        *nodes[0],
        *nodes[1],
        *nodes[2],
        "up web",
        "run init",
        "run worker-credentials",
        "up worker",
    ]


def test_systemd_installs_while_the_node_is_stopped_and_waits_for_it():
    probes = ["127.0.0.1:7600/readyz"] * 2
    install = ["pip --dry-run", "stop", "pip --upgrade"]
    assert commands_of("systemd") == [*install, "daemon-reload", "start", *probes]


@pytest.mark.parametrize(
    ("section", "failing"),
    [
        ("Docker Compose", "build init"),
        ("Docker Compose", "up n2"),
        ("systemd", "pip --dry-run"),
        ("systemd", "pip --upgrade"),
    ],
)
def test_nothing_runs_after_a_failure(section, failing):
    assert commands_of(section, failing)[-1] == failing
