"""Other projects' tools against `coord web`: schemathesis, and the suites of tooz and etcd3gw.

They come with the extra `conformance`. CONFORMANCE_PYTHON names the interpreter of another
environment that has them."""

from __future__ import annotations

import asyncio
import os
import re
import subprocess
import sys
from contextlib import ExitStack
from pathlib import Path

import pytest

from coord.localcluster import LocalCluster, free_base_port
from tests.support.etcd import ETCD, etcd_server
from tests.support.rpc import local_node
from tests.support.web import served_web

pytestmark = [pytest.mark.long, pytest.mark.timeout(900)]

PYTHON = os.environ.get("CONFORMANCE_PYTHON", sys.executable)
CHECKS = "not_a_server_error,status_code_conformance,content_type_conformance"


def require(module: str) -> None:
    code = f"import importlib.util as u, sys; sys.exit(not u.find_spec({module!r}))"
    if subprocess.run([PYTHON, "-c", code], check=False).returncode:
        pytest.skip(f"needs {module}: pip install -e '.[conformance]'")


async def run(folder: Path, *arguments: str, **environment: str) -> tuple[int, str]:
    process = await asyncio.create_subprocess_exec(
        *(PYTHON, *arguments),
        cwd=folder,
        env={"PATH": os.environ["PATH"], "HOME": str(folder), **environment},
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
    )
    try:
        printed, _ = await process.communicate()
    finally:
        if process.returncode is None:
            process.kill()
    return await process.wait(), printed.decode(errors="replace")


async def test_schemathesis_finds_no_fault(tmp_path: Path) -> None:
    """Protobuf's JSON accepts more than a schema can say, and the cluster accepts less, so neither
    is checked. Left out are streams, and methods that take the address of another machine."""
    require("schemathesis")
    left_out = "^/events/|(AddMember|Auth/Join)$"
    async with local_node() as node, served_web(node.address, max_streams=0) as url:
        code, printed = await run(
            tmp_path,
            *("-c", "from schemathesis.cli import schemathesis; schemathesis()"),
            *("run", f"{url}/openapi.json", "--url", url, "--exclude-path-regex", left_out),
            *("--checks", f"{CHECKS},response_schema_conformance", "--phases", "fuzzing"),
            *("--max-examples", os.environ.get("FUZZ_EXAMPLES", "20"), "--max-redirects", "0"),
            *("--suppress-health-check", "all", "--no-shrink", "--no-color"),
        )
    print(printed)
    assert code == 0


async def passed(folder: Path, module: str, address: str) -> set[str]:
    """Run a suite against the gateway at this address, and return the tests that passed."""
    _, printed = await run(
        folder,
        *(
            "-m",
            "pytest",
            "-q",
            "-rA",
            "--tb=short",
            "--show-capture=no",
            "-p",
            "no:cacheprovider",
            "--pyargs",
            module,
        ),
        *("-k", "not connection_error"),  # which connects to a port that is not ours
        PYTEST_DISABLE_PLUGIN_AUTOLOAD="1",
        TOOZ_TEST_URL=f"etcd3+http://{address}",
        TOOZ_TEST_HTTP_URL=f"http://{address}",
        TOOZ_TEST_ETCD_PORT=address.rpartition(":")[2],
    )
    print(re.sub(r"(?m)^PASSED .*\n", "", printed)[-6_000:])
    return set(re.findall(r"^PASSED \S*?::(\S+)", printed, re.MULTILINE))


@pytest.mark.skipif(ETCD is None, reason="needs etcd")
@pytest.mark.parametrize(
    ("module", "at_least"),
    [("etcd3gw.tests.test_etcd3gw", 15), ("tooz.tests.test_coordination", 40)],
)
async def test_a_suite_passes_wherever_it_passes_on_etcd(tmp_path, module, at_least) -> None:
    require(module.partition(".")[0])
    cluster = LocalCluster(tmp_path / "cluster", 1, free_base_port(1))
    with etcd_server(tmp_path) as etcd, ExitStack() as stack:
        stack.callback(cluster.down)
        cluster.up()
        async with served_web(cluster.endpoints) as url:
            on_etcd, here = await asyncio.gather(
                passed(tmp_path, module, etcd),
                passed(tmp_path, module, url.removeprefix("http://")),
            )
    assert len(on_etcd) >= at_least
    assert on_etcd - here == set()
