"""Two published projects as git repositories, and what the scripted agent does to them."""

from __future__ import annotations

import hashlib
import json
import shlex
import subprocess
from dataclasses import dataclass, replace
from pathlib import Path

from tests.e2e.real_tools.registry import DOWNLOADS
from tests.support.repositories import git_environment

COMMITS = 2_000
BRANCH = "build/fix"  # `build/` in a .gitignore must not match .git/refs/heads/build
TRACKED_BUT_IGNORED = ("fixtures/expected.log", "fixtures/lib/a.txt", "fixtures/node_modules/a.js")
FAILING_STEP = "break"


@dataclass(frozen=True)
class Project:
    """All fields from `install` on are shell commands."""

    archive: str
    version: str
    source_file: str
    use_exec: bool
    """Whether steps use `ctx.exec` or `subprocess`."""
    install: str
    test: str
    add_dependency: str
    serve: str
    """Uses the new dependency, prints its port, and then logs for as long as it lives."""
    setup: str = ""
    """If given, the workspace has this `setup`, and ignores the lines of the .gitignore."""


_PYTHON_SERVER = """
import http.server, pluggy, six
server = http.server.HTTPServer(("127.0.0.1", 0), http.server.SimpleHTTPRequestHandler)
print(server.server_port)
server.service_actions = lambda: print("idle")
server.serve_forever(0.02)
"""
_NODE_SERVER = """
const ms = require("ms");
const server = http.createServer((request, reply) => reply.end(fs.readFileSync("." + request.url)));
server.listen(0, "127.0.0.1", () => {
  console.log(server.address().port);
  setInterval(() => console.log("idle"), ms("20ms"));
});
"""
PLUGGY = Project(
    archive="pluggy-1.7.0.tar.gz",
    version="1.7.0",
    source_file="src/pluggy/_tracing.py",
    use_exec=False,
    install="uv venv; uv pip install pip; .venv/bin/pip install --no-compile -e . pytest",
    test=".venv/bin/pytest -q",
    add_dependency="uv add --frozen six; uv pip install -e .",
    serve=f".venv/bin/python -uc '{_PYTHON_SERVER}'",
)
# pluggy's .gitignore lists env/, and not .venv/. An isolated build would take seconds per restore.
_UV_INSTALL = f"""
uv venv --allow-existing env
export PYTHONPATH={shlex.quote(str(DOWNLOADS / "build-tools"))}
uv pip install --python env/bin/python --no-build-isolation -e . pytest
"""
PLUGGY_WITH_SETUP = replace(
    PLUGGY,
    use_exec=True,
    install=_UV_INSTALL,
    test="env/bin/pytest -q",
    add_dependency=f"uv add --frozen six; {_UV_INSTALL}",
    serve=f"env/bin/python -uc '{_PYTHON_SERVER}'",
    setup=_UV_INSTALL,
)
MINIMIST = Project(
    archive="npm/minimist-1.2.8.tgz",
    version="1.2.8",
    source_file="index.js",
    use_exec=True,
    install="npm install",
    test="npm test",
    add_dependency="npm install ms",
    serve=f"node -e '{_NODE_SERVER}'",
)


def script(project: Project) -> dict[str, str]:
    """Return each step's commands for `sh -e`. Only `FAILING_STEP` should fail."""
    source = project.source_file
    check_log = "" if project.setup else "grep -q idle server.log"  # `ignore` has *.log
    return {
        "clone": f'git clone "file://$ORIGIN" .; git switch -c {BRANCH} origin/main~5',
        # Unlike `git status`, diff-files trusts the file status in the index.
        "install": f"git diff-files --exit-code; {project.install}",
        "test": project.test,
        "add-dependency": project.add_dependency,
        "serve": f"""
            {project.serve} > server.log 2>&1 &
            until grep -q idle server.log; do kill -0 $!; sleep 0.05; done
            curl -sS "http://127.0.0.1:$(head -n 1 server.log)/LICENSE" | cmp - LICENSE
        """,
        "generate": f"""
            mkdir cases; for n in $(seq 200) {_repack_triggers()}; do echo $n > cases/$n; done
            git add cases; git commit -qm 'Add cases'
        """,
        FAILING_STEP: f"echo '(1 +' >> {source}; {project.test}",
        "stash": f"git stash --include-untracked; {check_log}",
        "rebase": "git fetch; git rebase origin/main; git stash pop",
        "commit": f"echo '1)' >> {source}; {project.test}"
        "; git add --all; git commit -m 'Add a dependency'",
        # fsck must not race with a repack. A lock file that was restored would stay forever.
        "push": f"""
            timeout 60 sh -c 'while find .git -name "*.lock" | grep -q .; do sleep 0.1; done'
            git fsck --full; git diff-files --exit-code
            git push origin {BRANCH}
        """,
    }


def _repack_triggers() -> str:
    """Return the contents of files whose commit makes git repack, with its default settings. Git
    estimates the number of loose objects from those whose IDs begin with 17."""
    blobs = {n: f"blob 6\0{n}\n".encode() for n in range(10_000, 20_000)}
    return " ".join(str(n) for n, blob in blobs.items() if hashlib.sha1(blob).digest()[0] == 0x17)


def git(folder: Path, *arguments: str, stdin: str = "") -> str:
    dates = {f"GIT_{role}_DATE": "1700000000 +0000" for role in ("AUTHOR", "COMMITTER")}
    command = ["git", "-c", "maintenance.auto=false", *arguments]
    environment = git_environment() | dates
    return subprocess.check_output(command, cwd=folder, env=environment, input=stdin, text=True)


def create_repository(project: Project, folder: Path) -> None:
    """Commit the project's published files, and add a generated history."""
    folder.mkdir()
    unpack = ["tar", "xf", DOWNLOADS / project.archive, "--strip-components=1", "--no-same-owner"]
    subprocess.run(unpack, cwd=folder, check=True)
    if (folder / "package.json").exists():
        _prepare_npm_package(folder)
    (folder / "PKG-INFO").unlink(missing_ok=True)  # setuptools-scm must get the version from git
    for name in TRACKED_BUT_IGNORED:
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(name)
    git(folder, "init", "--quiet", "--initial-branch=main")
    git(folder, "add", "--all")
    git(folder, "add", "--force", *TRACKED_BUT_IGNORED)
    git(folder, "commit", "--message=Import the release")
    git(folder, "tag", project.version)
    history = f"reset refs/heads/main\nfrom refs/tags/{project.version}\n"
    git(folder, "fast-import", "--quiet", stdin=history + "".join(map(_commit, range(1, COMMITS))))


def _prepare_npm_package(folder: Path) -> None:
    """npm publishes no .gitignore. The linters would add hundreds of packages."""
    manifest = json.loads((folder / "package.json").read_text())
    manifest["devDependencies"] = {"tape": manifest["devDependencies"]["tape"]}
    manifest["scripts"] = {"test": "tape 'test/**/*.js'"}
    (folder / "package.json").write_text(json.dumps(manifest, indent="\t"))
    (folder / ".gitignore").write_text("node_modules/\nlib/\n*.log\n")


def _commit(number: int) -> str:
    return (
        "commit refs/heads/main\n"
        f"committer Test <test@example.org> {1_700_000_000 + number} +0000\n"
        f"data <<END\nUpdate note {number}\nEND\n"
        f"M 644 inline notes/{number % 40}.txt\ndata <<END\nNote {number}\nEND\n"
    )
