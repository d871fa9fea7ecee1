"""The packages that scripts/setup-real-tools has downloaded, for pip, uv and npm."""

from __future__ import annotations

import hashlib
import json
import tarfile
import threading
from collections import defaultdict
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

from tests.support.repositories import ROOT

DOWNLOADS = ROOT / ".venv/real-tools"


class _Files(SimpleHTTPRequestHandler):
    def log_message(self, *_: object) -> None:
        """An installation makes hundreds of requests."""


class _Server(ThreadingHTTPServer):
    request_queue_size = 128


@contextmanager
def local_registries(folder: Path) -> Iterator[dict[str, str]]:
    """Yield the variables that limit pip and uv to the wheels, and npm to a loopback registry."""
    with _Server(("127.0.0.1", 0), partial(_Files, directory=folder)) as server:
        url = f"http://127.0.0.1:{server.server_port}"
        _write_npm_index(folder, url)
        threading.Thread(target=server.serve_forever).start()
        wheels = (DOWNLOADS / "wheels").as_uri()
        try:
            yield {
                "PIP_CONFIG_FILE": "/dev/null",
                "PIP_DISABLE_PIP_VERSION_CHECK": "1",
                "PIP_FIND_LINKS": wheels,
                "PIP_NO_INDEX": "1",
                "UV_FIND_LINKS": wheels,
                "UV_NO_CONFIG": "1",
                "UV_OFFLINE": "1",
                "npm_config_audit": "false",
                "npm_config_fund": "false",
                "npm_config_globalconfig": "/dev/null",
                "npm_config_ignore_scripts": "true",
                "npm_config_registry": url,
                "npm_config_update_notifier": "false",
            }
        finally:
            server.shutdown()


def _write_npm_index(folder: Path, url: str) -> None:
    versions = defaultdict(dict)
    for path in (DOWNLOADS / "npm").iterdir():
        with tarfile.open(path) as archive:
            manifest = json.load(archive.extractfile("package/package.json"))
        digest = hashlib.sha1(path.read_bytes()).hexdigest()
        manifest["dist"] = {"tarball": f"{url}/-/{path.name}", "shasum": digest}
        versions[manifest["name"]][manifest["version"]] = manifest
    for name, manifests in versions.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(json.dumps({"name": name, "versions": manifests}))
    (folder / "-").symlink_to(DOWNLOADS / "npm")
