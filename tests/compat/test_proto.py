"""proto/ builds for other languages, and breaks no stub of the last release."""

from __future__ import annotations

import json
import os
import shutil
import subprocess
import tarfile
from io import BytesIO
from pathlib import Path

import pytest

from scripts.lib.gen_proto import PROTO, ROOT
from tests.support.nodejs import NODE_DIR, needs_node
from tests.support.old_build import LAST_COMMIT, why_missing

PROGRAMS = NODE_DIR / "node_modules" / ".bin"
# Debian's packages supply the plugins and the runtime libraries.
PLUGINS = {
    "go": {"go": "protoc-gen-go", "go-grpc": "protoc-gen-go-grpc"},
    "java": {"java": "", "grpc-java": "grpc_java_plugin"},  # protoc itself generates the messages
    "typescript": {"es": "protoc-gen-es"},
}
GO_LIBRARIES = Path("/usr/share/gocode")
JARS = [
    Path(f"/usr/share/java/{name}.jar")
    for name in (
        "protobuf",
        "grpc-api",
        "grpc-stub",
        "grpc-protobuf",
        "guava",
        "geronimo-annotation-1.3-spec",
    )
]


def search_path() -> str:
    return os.pathsep.join([str(Path(needs_node()).parent), str(PROGRAMS), os.environ["PATH"]])


def program(name: str) -> str:
    """Return the path of a program, or skip the test."""
    found = shutil.which(name, path=search_path())
    return found or pytest.skip(
        f"{name} is not installed: see install_programs in .ci/run, and scripts/setup-node"
    )


def run(name: str, *arguments: str | Path, cwd: Path, **variables: str) -> tuple[int, str]:
    own = {"PATH": search_path(), "BUF_CACHE_DIR": str(cwd / "cache"), **variables}
    ended = subprocess.run(
        [program(name), *arguments],
        cwd=cwd,
        env={**os.environ, **own},
        capture_output=True,
        text=True,
        check=False,
    )
    return ended.returncode, ended.stdout + ended.stderr


def generate(tool: str, language: str, folder: Path, source: Path = PROTO) -> set[str]:
    """Generate stubs with local plugins, and return the paths of their files within the folder."""
    folder.mkdir()
    paths = {name: program(one or "protoc") for name, one in PLUGINS[language].items()}
    options = ["target=ts"] if language == "typescript" else []
    if tool == "buf":
        plugins = [
            {
                **({"protoc_builtin": name} if name == "java" else {"local": path}),
                "out": ".",
                "opt": options,
            }
            for name, path in paths.items()
        ]
        template = json.dumps({"version": "v2", "plugins": plugins})
        arguments = ["generate", source, "--template", template]
    else:
        arguments = [f"-I{source}", *sorted(source.rglob("*.proto"))]
        for name, path in paths.items():
            arguments += [f"--{name}_out=.", *[f"--{name}_opt={one}" for one in options]]
            arguments += [] if name == "java" else [f"--plugin=protoc-gen-{name}={path}"]
    code, said = run(tool, *arguments, cwd=folder)
    assert code == 0, said
    return {one.relative_to(folder).as_posix() for one in folder.rglob("*.*")}


@pytest.fixture
def released(tmp_path: Path) -> Path:
    if why := why_missing(LAST_COMMIT):
        pytest.skip(why)
    command = ["git", "-C", str(ROOT), "archive", f"{LAST_COMMIT}:proto"]
    data = subprocess.run(command, capture_output=True, check=True).stdout
    with tarfile.open(fileobj=BytesIO(data)) as archive:
        archive.extractall(tmp_path / "released", filter="data")
    return tmp_path / "released"


@pytest.mark.slow
def test_nothing_breaks_the_last_release(released: Path, tmp_path: Path) -> None:
    assert run("buf", "lint", PROTO, cwd=tmp_path) == (0, "")
    assert run("buf", "breaking", PROTO, "--against", released, cwd=tmp_path) == (0, "")


@pytest.mark.slow
def test_planted_breaks_are_caught(released: Path, tmp_path: Path) -> None:
    breaks = {
        "uint32 max_tasks = 3;": ("uint32 task_count = 3;", "changed name"),
        "uint64 lease_ttl_ms = 4;": ("string lease_ttl_ms = 4;", "changed type"),
        "rpc Redrive(RedriveRequest) returns (RedriveResponse);": ("", 'RPC "Redrive"'),
        "TASK_STATE_SUSPENDED = 7;": ("TASK_STATE_SUSPENDED = 8;", 'enum value "7"'),
    }
    file = shutil.copytree(PROTO, tmp_path / "edited") / "coord/v1/task.proto"
    for old, (new, _) in breaks.items():
        file.write_text(file.read_text().replace(old, new))
    code, said = run("buf", "breaking", "edited", "--against", released, cwd=tmp_path)
    assert code == 100, said
    assert [words for _, words in breaks.values() if words not in said] == []


@pytest.mark.slow
@pytest.mark.parametrize(
    ("language", "file"),
    [
        ("go", "coordpb/coord/v1/task_grpc.pb.go"),
        ("java", "coord/v1/TasksGrpc.java"),
        pytest.param("typescript", "coord/v1/task_pb.ts", marks=pytest.mark.long),
    ],
)
def test_buf_and_protoc_generate_the_same_files(language: str, file: str, tmp_path: Path) -> None:
    files = generate("buf", language, tmp_path / "buf")
    assert file in files
    assert files == generate("protoc", language, tmp_path / "protoc")


@pytest.mark.long
def test_the_go_stubs_compile(tmp_path: Path) -> None:
    if not (GO_LIBRARIES / "src/google.golang.org/grpc").exists():
        pytest.skip("needs golang-google-grpc-dev")
    generate("buf", "go", tmp_path / "src")
    offline = {"GO111MODULE": "off", "GOPROXY": "off", "GOTOOLCHAIN": "local", "GOFLAGS": "-p=1"}
    folders = {"GOPATH": f"{tmp_path}:{GO_LIBRARIES}", "GOCACHE": str(tmp_path / "cache")}
    assert run("go", "build", "./...", cwd=tmp_path / "src/coordpb", **offline, **folders) == (
        0,
        "",
    )


@pytest.mark.long
def test_the_java_stubs_compile(tmp_path: Path) -> None:
    if not all(one.exists() for one in JARS):
        pytest.skip("needs libgrpc-java and libgeronimo-annotation-1.3-spec-java")
    files = generate("buf", "java", tmp_path / "src")
    libraries = os.pathsep.join(map(str, JARS))
    code, said = run(
        "javac", "-proc:none", "-cp", libraries, "-d", tmp_path, *files, cwd=tmp_path / "src"
    )
    assert code == 0, said


@pytest.mark.long
def test_the_typescript_stubs_compile(tmp_path: Path) -> None:
    files = generate("buf", "typescript", tmp_path / "src")
    (tmp_path / "node_modules").symlink_to(NODE_DIR / "node_modules")
    options = ["--noEmit", "--strict", "--skipLibCheck", "--target", "es2022"]
    options += ["--module", "preserve"]
    assert run("tsc", *options, *files, cwd=tmp_path / "src") == (0, "")
