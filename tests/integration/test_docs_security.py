"""The snippets of the pages on security and certificates run in order, with nodes in this process.

Each machine is a directory with a loopback address of its own. `ssh` and `scp` are stand-ins that
go there. tests/security/test_external_authority.py runs the snippets for other CAs."""

from __future__ import annotations

import asyncio
import io
import json
import os
import random
import re
import shlex
import shutil
import sys
import textwrap
from contextlib import AsyncExitStack, chdir, redirect_stdout
from functools import partial
from pathlib import Path
from typing import Any

import pytest
from structlog.testing import capture_logs

from coord.cli.exits import CommandError
from coord.client import Client, CoordError
from coord.core.auth.queries import guarded
from coord.node.config import load_config
from coord.node.join import Newcomer, join
from coord.node.node import Node
from coord.security.credentials import load_credentials
from tests.support.pages import Page, Shell
from tests.support.waiting import eventually

SECURITY, CERTIFICATES = Page("operations/security.md"), Page("operations/certificates.md")

pytestmark = [
    pytest.mark.integration,
    pytest.mark.skipif(sys.platform != "linux", reason="needs all addresses of 127.0.0.0/8"),
]


class Workstation(Shell):
    """A shell with `export`, `echo TEXT |`, `${name#prefix}`, and access to the machines."""

    def __init__(self, stack: AsyncExitStack, monkeypatch: pytest.MonkeyPatch) -> None:
        external = {name: partial(_run, name) for name in ("etcdctl", "grpcurl", "openssl")}
        super().__init__((), ssh=self.ssh, scp=self.scp, export=self.export, echo=self.echo)
        self.programs.update(external)
        self.variables["PWD"] = os.getcwd()
        unseeded = random.SystemRandom()  # two suites may run at once
        self.network = f"127.{unseeded.randrange(1, 255)}.{unseeded.randrange(255)}."
        self.nodes: list[Node] = []
        self._stack, self._monkeypatch = stack, monkeypatch

    async def paste(self, block: str) -> str:
        return await self.run(block.replace("10.0.0.", self.network))

    async def export(self, assignment: str) -> None:
        self._monkeypatch.setenv(*assignment.split("=", 1))

    async def echo(self, text: str, pipe: str, program: str, *arguments: str) -> None:
        assert pipe == "|"
        self._monkeypatch.setattr(sys, "stdin", io.TextIOWrapper(io.BytesIO(f"{text}\n".encode())))
        await self.programs[program](*arguments)

    async def scp(self, flags: str, source: str, target: str) -> None:
        assert flags == "-rp"
        into = Path(source).name if target.endswith("/") else ""
        destination = Path(*target.split(":"), into)
        try:
            shutil.copytree(source, destination, dirs_exist_ok=True)
        except NotADirectoryError:
            shutil.copy(source, destination)

    async def ssh(self, host: str, command: str) -> None:
        home = Path(self.variables["PWD"], host)
        os.makedirs(home, exist_ok=True)
        match shlex.split(command.removesuffix(">coord.log 2>&1 &")):
            case ["nohup", "coord", "serve", "--config", configuration]:
                await self._serve(home / configuration)
            case ["nohup", "coord", "serve", "--join", token, "--data-dir", directory, *rest]:
                # On one machine, a new node cannot see which of the addresses it should take.
                given = dict(zip(rest[::2], rest[1::2], strict=True))
                listens = given.pop("--listen", f"{host}:7400"), given.pop("--peer-listen", "")
                assert not given
                newcomer = Newcomer(home / directory, "", *listens)
                await self._serve(await asyncio.to_thread(join, token, newcomer))
            case _:
                with chdir(home):
                    print(await self.run(command))

    async def _serve(self, configuration: Path) -> None:
        settings = {"shutdown_grace_ms": 100, "bootstrap_wait_ms": 0, "reflection": True}
        node = Node(load_config(settings, configuration))
        await node.start()
        self._stack.push_async_callback(node.stop)
        self.nodes.append(node)

    def _expand(self, word: str) -> str:
        if found := re.fullmatch(r"\$\{(\w+)#(.*)\}", word):
            return self.variables[found[1]].removeprefix(found[2])
        return super()._expand(word)


async def _run(program: str, *arguments: str) -> None:
    """Run a program if it is installed."""
    if shutil.which(program):
        process = await asyncio.create_subprocess_exec(
            program, *arguments, stdout=asyncio.subprocess.PIPE
        )
        out, _ = await process.communicate()
        assert process.returncode == 0
        print(out.decode())


@pytest.mark.slow
async def test_the_snippets_run(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    async with AsyncExitStack() as stack:
        shell, printed = Workstation(stack, monkeypatch), ""
        for block in SECURITY.blocks("bash"):
            printed += await shell.paste(block)
            await eventually(
                lambda: all(guarded(node.server.state_machine.state) for node in shell.nodes), 30
            )
            if "--out reports.credentials" in block:
                token = shell.variables["REPORTS_TOKEN"] = load_credentials(
                    "reports.credentials"
                ).token
                monkeypatch.setenv("REPORTS_TOKEN", token)
                await _run_python(SECURITY.block("Client(").replace("10.0.0.", shell.network))
        assert re.search(r"user +admin", printed)
        assert re.search(r"user +ann", printed)
        assert ("OK\n" in printed) or not shutil.which("etcdctl")
        assert ('"user": "reports"' in printed) or not shutil.which("grpcurl")
        assert load_credentials("red.credentials").namespace == "red"
        assert load_credentials(f"{shell.network}1/new-admin.credentials").token
        async with Client(credentials="reports.credentials") as client:
            assert len(await client.tasks.list("reports")) == 2
            members = await client.cluster.members()
        assert [one.id for one in members if not one.learner] == ["n1", "n2", "n3", "n4"]
        if shutil.which("openssl"):
            await _revoke_n4(shell)


@pytest.mark.slow
async def test_the_advice_for_a_lost_host_works(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    async with AsyncExitStack() as stack:
        shell = Workstation(stack, monkeypatch)
        await shell.paste(SECURITY.block("--nodes n1="))
        await shell.paste(SECURITY.block("export COORD_CREDENTIALS").splitlines()[0])
        await eventually(
            lambda: all(guarded(node.server.state_machine.state) for node in shell.nodes), 30
        )
        await shell.paste("coord leader transfer n1")
        await shell.nodes[2].stop()
        findings = json.loads(await _output_of_failure(shell, "doctor -o json"))["findings"]
        (advice,) = (f["advice"] for f in findings if (f["check"], f["node"]) == ("quorum", "n3"))
        await _follow(shell, advice.replace("NEW", "n4"), "10.0.0.4")

        await shell.paste("coord leader transfer n4")
        with pytest.raises(CoordError, match="n4 has no matching CA key"):
            await shell.paste("coord token create --node n5")
        (copy,) = re.findall(r"`(scp .*?ca\.key .*?)`", SECURITY.text)
        await shell.paste(copy)

        await shell.nodes[1].stop()
        places = f"--address {shell.network}5:7401 --peer-address {shell.network}5:7402"
        printed = await _output_of_failure(shell, f"member replace n2 n5 {places} --wait-ms 100")
        await _follow(shell, " ".join(printed.split()), "10.0.0.5")
        members = json.loads(await shell.paste("coord member list -o json"))["members"]
        assert [one["id"] for one in members if not one["learner"]] == ["n1", "n4", "n5"]


async def _output_of_failure(shell: Workstation, arguments: str) -> str:
    with (
        redirect_stdout(io.TextIOWrapper(io.BytesIO())) as out,
        capture_logs(),
        pytest.raises((AssertionError, CommandError, CoordError)),
    ):
        await shell.coord(*arguments.split())
    out.seek(0)
    return out.read()


async def _follow(shell: Workstation, advice: str, host: str) -> None:
    """Run the commands in this advice, except the one for clusters without join tokens."""
    for command in re.findall(r"`(coord (?!init).*?)`", advice):
        line = command.replace("TOKEN", "$token").replace("DIR", f"coord-n{host[-1]}")
        if "token create" in line:
            line = f"token=$({line})"
        elif "coord serve" in line:
            line = f'ssh {host} "nohup {line}"'
        await shell.paste(line)


async def _run_python(block: str) -> None:
    scope: dict[str, Any] = {"Client": Client, "os": os}
    exec(f"async def main():\n{textwrap.indent(block, '    ')}", scope)
    await scope["main"]()


async def _revoke_n4(shell: Workstation) -> None:
    first, last = shell.nodes[0].security, shell.nodes[3].security
    assert first is not None
    assert last is not None
    with chdir(f"{shell.network}4"):
        await shell.paste(CERTIFICATES.block("certificate revoke"))
    await eventually(lambda: first.certificates.is_revoked(last.certificates.files.serial))
