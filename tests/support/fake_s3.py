"""A small S3 server on loopback, with one bucket and injectable errors."""

from __future__ import annotations

import os
import re
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from functools import cache
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any
from urllib.parse import parse_qs, unquote, urlsplit

import pytest


def use_s3_at(monkeypatch: pytest.MonkeyPatch, port: int) -> None:
    """Point boto3 at loopback, and at none of the user's settings."""
    for name in [name for name in os.environ if name.startswith("AWS_")]:
        monkeypatch.delenv(name)
    for name, value in {
        "AWS_ENDPOINT_URL": f"http://127.0.0.1:{port}",
        "AWS_ACCESS_KEY_ID": "test",
        "AWS_SECRET_ACCESS_KEY": "test-secret",
        "AWS_DEFAULT_REGION": "us-east-1",
        "AWS_EC2_METADATA_DISABLED": "true",
        "AWS_CONFIG_FILE": os.devnull,
        "AWS_SHARED_CREDENTIALS_FILE": os.devnull,
        "BOTO_CONFIG": os.devnull,
        "AWS_MAX_ATTEMPTS": "1",
        "no_proxy": "127.0.0.1",
    }.items():
        monkeypatch.setenv(name, value)


class FakeS3(ThreadingHTTPServer):
    """`failing_part` gets an error. With `cuts_reads`, a download ends halfway. With
    `hides_objects`, HEAD is denied, as for credentials that may only write. Without
    `has_conditions`, If-None-Match is rejected with `unsupported_status`. Like R2, it requires
    parts of equal size. It accepts the access keys in `keys`, and refuses to delete the objects in
    `locked`. `signers` has the key of each request."""

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), _Handler)
        self.bucket = "bucket"
        self.objects: dict[str, bytes] = {}
        self.uploads: dict[str, list[bytes]] = {}
        self.failing_part = 0
        self.cuts_reads = False
        self.hides_objects = False
        self.has_conditions = True
        self.unsupported_status = 501
        self.keys = {"test"}
        self.refusal = (403, "InvalidAccessKeyId")
        self.signers: list[str] = []
        self.locked: set[str] = set()


class _Handler(BaseHTTPRequestHandler):
    server: FakeS3
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def _serve(self) -> None:
        url = urlsplit(self.path)
        bucket, _, key = unquote(url.path)[1:].partition("/")
        query = {name: one[0] for name, one in parse_qs(url.query, keep_blank_values=True).items()}
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        signer = re.findall(r"Credential=(\w+)", self.headers["Authorization"])[0]
        self.server.signers.append(signer)
        if signer not in self.server.keys:
            self._error(*self.server.refusal)
        elif self.command == "DELETE" and key in self.server.locked:
            self._error(403, "AccessDenied")
        elif bucket != self.server.bucket:
            self._error(404, "NoSuchBucket")
        elif not key:
            self._list(query)
        elif "uploads" in query or "uploadId" in query:
            self._upload(key, query, body)
        else:
            self._object(key)

    do_GET = do_HEAD = do_PUT = do_POST = do_DELETE = _serve  # noqa: N815

    def _list(self, query: dict[str, str]) -> None:
        prefix, s3 = query.get("prefix", ""), self.server
        items = [
            f"<Upload><Key>{key}</Key><UploadId>1</UploadId></Upload>"
            if "uploads" in query
            else f"<Contents><Key>{key}</Key><Size>{len(s3.objects[key])}</Size></Contents>"
            for key in list(s3.uploads if "uploads" in query else s3.objects)
            if key.startswith(prefix) and "/" not in key.removeprefix(prefix)
        ]
        self._send(200, f"<Result>{''.join(items)}</Result>".encode())

    def _upload(self, key: str, query: dict[str, str], body: bytes) -> None:
        s3 = self.server
        if "uploads" in query:
            s3.uploads[key] = []
        elif self.command == "DELETE":
            del s3.uploads[key]
        elif self.command == "PUT":
            if int(query["partNumber"]) == s3.failing_part:
                return self._error(500, "InternalError")
            s3.uploads[key].append(body)
        elif "If-None-Match" in self.headers and not s3.has_conditions:
            return self._error(s3.unsupported_status, "NotImplemented")
        elif len({len(part) for part in s3.uploads[key][:-1]}) > 1:
            return self._error(400, "InvalidPart")
        elif key in s3.objects and self.headers["If-None-Match"] == "*":
            return self._error(412, "PreconditionFailed")
        else:
            s3.objects[key] = b"".join(s3.uploads.pop(key))
        return self._send(
            200, b"<Result><UploadId>1</UploadId></Result>" * (self.command == "POST")
        )

    def _object(self, key: str) -> None:
        s3 = self.server
        if self.command == "HEAD" and s3.hides_objects:
            self._error(403, "AccessDenied")
        elif key not in s3.objects:
            self._error(404, "NoSuchKey")
        elif self.command == "DELETE":
            del s3.objects[key]
            self._send(204, b"")
        else:
            start = int(self.headers.get("Range", "bytes=0-")[6:-1])
            self._send(200, s3.objects[key][start:], cut=s3.cuts_reads)

    def _error(self, status: int, code: str) -> None:
        self._send(status, f"<Error><Code>{code}</Code><Message>no</Message></Error>".encode())

    def _send(self, status: int, body: bytes, *, cut: bool = False) -> None:
        self.send_response(status)
        self.send_header("Content-Length", str(len(body)))
        self.send_header("ETag", '"tag"')
        self.send_header("Connection", "close")
        self.end_headers()
        if self.command != "HEAD":
            self.wfile.write(body[: len(body) // 2] if cut else body)

    def log_message(self, *_: Any) -> None:
        pass


@cache
def _loader(path: str | None) -> Any:
    from botocore.loaders import create_loader

    return create_loader(path)


@contextmanager
def fake_s3(monkeypatch: pytest.MonkeyPatch) -> Iterator[FakeS3]:
    # A new loader parses the description of S3 again, which takes longer than most tests.
    monkeypatch.setattr("botocore.session.create_loader", _loader)
    with FakeS3() as server:
        thread = threading.Thread(target=server.serve_forever, args=(0.01,))
        thread.start()
        use_s3_at(monkeypatch, server.server_port)
        try:
            yield server
        finally:
            server.shutdown()
            thread.join()
