"""The package: its own tests, its messages, and the guide's programs after `npm pack`."""

import asyncio
import graphlib
import importlib
import json
import os
import re
import shlex
import shutil
import subprocess
from pathlib import Path

import pytest
from google.protobuf import descriptor_pool
from google.protobuf.descriptor_pb2 import FileDescriptorProto

from tests.support.nodejs import NODE_DIR
from tests.support.pages import Page
from tests.support.typescript import NODE, SDK, TSC, needs_typescript
from tests.support.waiting import once_accepted

pytestmark = needs_typescript

LIST_FILES = """
import { toBinary } from "@bufbuild/protobuf";
import { FileDescriptorProtoSchema } from "@bufbuild/protobuf/wkt";
import * as pb from "./dist/protocol.js";
const files = new Set(Object.values(pb).flatMap((one) => one.file ?? []));
for (const file of files) {
  for (const one of file.dependencies) files.add(one);
  console.log(Buffer.from(toBinary(FileDescriptorProtoSchema, file.proto)).toString("hex"));
}
"""
SLOW_FILES = "control", "features", "handover", "locks", "mistakes", "outage", "process", "retrying"


def run(*command, cwd=SDK, **env):
    """Run a program with the tests' Node.js, and return its output."""
    path = f"{Path(NODE).parent}{os.pathsep}{os.environ['PATH']}"
    env = {**os.environ, "PATH": path, "npm_config_update_notifier": "false", **env}
    done = subprocess.run(command, cwd=cwd, env=env, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def definitions(proto, path=""):
    """Return each field, enum value and method in a descriptor, with what the wire depends on."""
    found = set()
    for part, members in proto.ListFields():
        if part.name in ("message_type", "nested_type", "enum_type", "service"):
            for one in members:
                found |= definitions(one, f"{path}.{one.name}")
        elif part.name in ("field", "value", "method"):
            facts = "name", "number", "type", "type_name", "label", "input_type", "output_type"
            found |= {(path, *[getattr(one, fact, "") for fact in facts]) for one in members}
    return found


def test_the_generated_messages_agree_with_the_proto_files():
    """They may lack later additions, so a change to proto/ does not need Node.js."""
    for module in (SDK.parents[1] / "coord" / "pb").glob("*_pb2.py"):
        importlib.import_module(f"coord.pb.{module.stem}")
    generated, current = set(), set()
    for line in run(NODE, "--input-type=module", "-e", LIST_FILES).split():
        file = FileDescriptorProto.FromString(bytes.fromhex(line))
        if not file.name.startswith("google/"):
            source = descriptor_pool.Default().FindFileByName(file.name).serialized_pb
            generated |= definitions(file)
            current |= definitions(FileDescriptorProto.FromString(source))
    assert len(generated) > 500
    assert not generated - current, "run `npm run generate` in clients/typescript"


def test_no_modules_import_each_other():
    imports = {
        source.stem: re.findall(r'from "\./(\w+)\.js"', source.read_text())
        for source in (SDK / "src").glob("*.ts")
    }
    assert "context" in imports["task"]
    graphlib.TopologicalSorter(imports).prepare()  # raises CycleError


@pytest.mark.slow
@pytest.mark.parametrize("module_url", ["import.meta.url", "undefined"])
def test_a_bundled_worker_names_the_remedy(tmp_path, module_url):
    """A bundler leaves out keeper.js, and in CommonJS also the URL of the module."""
    shutil.copytree(SDK / "dist", tmp_path / "dist", ignore=shutil.ignore_patterns("keeper.js"))
    (tmp_path / "node_modules").symlink_to(SDK / "node_modules")
    (tmp_path / "package.json").write_text('{"type": "module"}')
    worker = tmp_path / "dist/worker.js"
    worker.write_text(worker.read_text().replace("import.meta.url", module_url))
    program = """
    import { Client, Worker, task } from "./dist/index.js";
    const tasks = [task({ name: "one" }, () => 1)];
    const worker = new Worker(new Client({ endpoints: "localhost:1" }), { tasks });
    await worker.run().catch((error) => console.log(error.message));
    """
    printed = run(NODE, "--input-type=module", "-e", program, cwd=tmp_path)
    assert "Mark coord-sdk as external" in printed


def test_an_older_node_is_told_to_upgrade():
    program = """
    Object.defineProperty(process.versions, "node", { value: "24.1.0" });
    await import("coord-sdk").catch((error) => console.log(error.message));
    """
    printed = run(NODE, "--input-type=module", "-e", program)
    assert printed == "coord-sdk needs Node.js 26 or newer, but this is 24.1.0: upgrade Node.js\n"


@pytest.mark.parametrize("folder", [SDK, NODE_DIR], ids=["sdk", "tests"])
def test_the_lock_file_names_no_registry(folder):
    assert '"resolved"' not in (folder / "package-lock.json").read_text()


@pytest.mark.parametrize(
    "name", ["replay", *[pytest.param(one, marks=pytest.mark.slow) for one in SLOW_FILES]]
)
def test_the_tests_in_javascript_pass(address, name):
    report = run(NODE, "--test-reporter=tap", f"test/{name}.test.mjs", COORD_ENDPOINTS=address)
    assert re.search(r"^# pass [1-9]\d*$", report, re.MULTILINE), report


@pytest.mark.slow
async def test_the_guide_runs_outside_the_checkout(address, client, tmp_path):
    page = Page("guides/typescript.md")
    # The SDK is already built, and other tests are using its files.
    run("npm", "pack", "--ignore-scripts", "--pack-destination", tmp_path)
    (tmp_path / "package.json").write_text('{"type": "module"}')
    names = *json.loads((SDK / "package.json").read_text())["dependencies"], "@types/node"
    local = [SDK / "node_modules" / name for name in names]
    install = "npm", "install", "--offline", "--ignore-scripts", "--no-audit", "--no-fund"
    run(*install, *tmp_path.glob("coord-sdk-*.tgz"), *local, cwd=tmp_path)
    for block in page.blocks("ts"):
        (tmp_path / block.split()[1]).write_text(block)
    compiling = shlex.split(page.block("npx tsc").splitlines()[0], comments=True)
    sources = "plan.ts", "refund.ts", "order.ts", "deposit.ts"
    # The option skips only the compiler's own declarations. Those of the SDK are still checked.
    run(NODE, TSC, "--skipDefaultLibCheck", *compiling[2:], *sources, cwd=tmp_path)
    assert run(NODE, "-p", "typeof require('coord-sdk').Worker", cwd=tmp_path) == "function\n"

    env = {**os.environ, "COORD_ENDPOINTS": address}
    worker, caller = [
        await asyncio.create_subprocess_exec(
            NODE, name, cwd=tmp_path, env=env, stdout=subprocess.PIPE
        )
        for name in ("worker.ts", "submit.ts")
    ]
    try:
        task_id = (await caller.stdout.readline()).decode().strip()
        await once_accepted(lambda: client.tasks.decide(task_id, "review", approve=True), "", 60)
        assert (await caller.communicate())[0] == b"published 3 words\n"
        worker.terminate()
        assert (await worker.communicate())[0] == b"posting: Notes on Raft\n"
        assert (worker.returncode, caller.returncode) == (0, 0)
    finally:
        for process in worker, caller:
            if process.returncode is None:
                process.kill()
                await process.communicate()
