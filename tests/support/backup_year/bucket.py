"""S3 in memory, at the level of boto3's client. It records who wrote and deleted each file."""

from __future__ import annotations

import asyncio
import io
import itertools
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

from botocore.exceptions import ClientError, EndpointConnectionError

from coord.storage.backup.format import read_header
from coord.storage.backup.pieces import pieces_among
from tests.support.backup_year.world import MINUTE_MS, World, current_node

if TYPE_CHECKING:
    from tests.support.backup_year.cluster import Cluster

MAX_SKEW_MS = 15 * MINUTE_MS
_PREFIX = "prod/"


@dataclass(eq=False)
class File:
    """`revision` is one that the file certainly reaches, or 0. `stored_ms` is the true time."""

    name: str
    data: bytes
    writer: Cluster
    stored_ms: int
    locked_until_ms: int
    revision: int
    has_wrong_date: bool
    key_id: str
    last_index: int

    @property
    def is_full_backup(self) -> bool:
        return self.name.endswith(".backup")


class Bucket:
    """`failure_rate` is the share of the nodes' requests that fail, before or after their effect.
    The operator's commands always get through."""

    def __init__(self, world: World) -> None:
        self.world = world
        self.files: dict[str, File] = {}
        self.full_backups: list[File] = []  # including the deleted ones
        self.uploads: dict[str, tuple[str, bytearray]] = {}
        self.outputs: dict[str, bytes] = {}  # what the operator's commands wrote
        self.on_delete: Callable[[File, Cluster], None] = lambda *_: None
        self.has_new_file = asyncio.Event()
        self.failure_rate = 0.0
        self.lock_ms = 0  # for new files
        self.accepted_secrets = {0}
        self.current_secret = 0  # in the credentials file of every node
        self.upload_ids = map(str, itertools.count())

    def new_client(self) -> tuple[Client, Client]:
        """Stands for the function that opens boto3's client and its credentials."""
        client = Client(self)
        return client, client

    def files_of(self, cluster: Cluster) -> list[File]:
        """Return the files that a cluster wrote, in that order."""
        return [one for one in self.files.values() if one.writer is cluster]

    def store(self, name: str, data: bytes, writer: Cluster) -> None:
        world, header = self.world, read_header(io.BytesIO(data).read, name)
        now_ms, manifest = world.now_ms, header.manifest
        if (old := self.files.pop(name, None)) and old.writer is not writer:
            world.report("overwritten", f"{writer} replaced {name} of {old.writer}")
        if not header.key_id:
            world.report("unencrypted", f"{writer}/{current_node.get()} stored {name}")
        revision = manifest.revision if manifest.applied_index else 0
        last_index = manifest.applied_index or pieces_among([name])[0].last
        is_wrong = writer.clock_was_wrong_ms > now_ms - 2 * world.settings.interval_ms
        file = File(
            name,
            data,
            writer,
            now_ms,
            now_ms + self.lock_ms,
            revision,
            is_wrong,
            header.key_id,
            last_index,
        )
        self.files[name] = file
        self.has_new_file.set()
        writer.stored(file)
        if file.is_full_backup:
            self.full_backups.append(file)
        world.note(f"  {writer}/{current_node.get()} stores {name} (revision {revision})")

    def delete(self, name: str, deleter: Cluster) -> None:
        world = self.world
        if (file := self.files.get(name)) is None:
            return
        if file.locked_until_ms > world.now_ms:
            world.reached["a lock refuses a deletion"] += 1
            raise _error(403, "AccessDenied")
        self.on_delete(file, deleter)
        world.note(f"  {deleter} deletes {name}")
        del self.files[name]


def _error(status: int, code: str) -> ClientError:
    return ClientError(
        {"Error": {"Code": code}, "ResponseMetadata": {"HTTPStatusCode": status}}, "request"
    )


class Client:
    """Both a boto3 client and its credentials, which it reads once and then after `expire`."""

    def __init__(self, bucket: Bucket) -> None:
        self._bucket = bucket
        self._world = bucket.world
        self._node = current_node.get()
        self._secret: int | None = None

    def expire(self) -> None:
        self._secret = None

    def close(self) -> None:
        pass

    @contextmanager
    def _request(self) -> Iterator[None]:
        bucket, world, node = self._bucket, self._world, self._node
        if node is None:
            yield
            return
        node.before_request()
        fails = bucket.failure_rate and world.chance(bucket.failure_rate)
        if node.is_dead or (fails and (bucket.failure_rate == 1 or world.chance(0.5))):
            raise EndpointConnectionError(endpoint_url="the simulated store")
        if self._secret is None:
            self._secret = bucket.current_secret
        if self._secret not in bucket.accepted_secrets:
            world.reached["the store refuses old credentials"] += 1
            raise _error(403, "InvalidAccessKeyId")
        signed_ms = node.clock.machine_ms()
        if world.settings.checks_request_time and abs(signed_ms - world.now_ms) > MAX_SKEW_MS:
            world.reached["the store refuses a request's time"] += 1
            raise _error(403, "RequestTimeTooSkewed")
        yield
        if fails:
            world.reached["the store's reply is lost"] += 1
            raise _error(503, "ServiceUnavailable")

    def _data(self, key: str) -> bytes:
        file = self._bucket.files.get(key.removeprefix(_PREFIX))
        if (data := file.data if file else self._bucket.outputs.get(key)) is None:
            raise _error(404, "NoSuchKey")
        return data

    def get_paginator(self, operation: str) -> Client:
        return self

    def paginate(self, **_: Any) -> list[dict[str, Any]]:
        """Answer a listing of objects or of uploads."""
        files, uploads = sorted(self._bucket.files.items()), self._bucket.uploads.items()
        if self._node and (since_ms := self._node.cluster.unlisted_since_ms):
            own = self._node.cluster
            files = [
                row for row in files if row[1].writer is not own or row[1].stored_ms < since_ms
            ]
        with self._request():
            objects = [{"Key": _PREFIX + name, "Size": len(one.data)} for name, one in files]
            unfinished = [{"Key": key, "UploadId": number} for number, (key, _) in uploads]
            return [{"Contents": objects, "Uploads": unfinished}]

    def head_object(self, **request: Any) -> None:
        with self._request():
            self._data(request["Key"])

    def get_object(self, **request: Any) -> dict[str, Any]:
        start = int(request.get("Range", "bytes=0-").removeprefix("bytes=").rstrip("-"))
        with self._request():
            return {"Body": io.BytesIO(self._data(request["Key"])[start:])}

    def delete_object(self, **request: Any) -> None:
        with self._request():
            self._bucket.delete(request["Key"].removeprefix(_PREFIX), self._node.cluster)

    def create_multipart_upload(self, **request: Any) -> dict[str, str]:
        with self._request():
            number = next(self._bucket.upload_ids)
            self._bucket.uploads[number] = request["Key"], bytearray()
            return {"UploadId": number}

    def upload_part(self, **request: Any) -> dict[str, str]:
        with self._request():
            self._upload(request).extend(request["Body"])
            return {"ETag": "etag"}

    def complete_multipart_upload(self, **request: Any) -> None:
        bucket, key = self._bucket, request["Key"]
        with self._request():
            data, name = bytes(self._upload(request)), key.removeprefix(_PREFIX)
            if "IfNoneMatch" in request and not self._world.settings.has_conditional_writes:
                raise _error(501, "NotImplemented")
            if "IfNoneMatch" in request and name in bucket.files:
                raise _error(412, "PreconditionFailed")
            del bucket.uploads[request["UploadId"]]
            if self._node is None:
                bucket.outputs[key] = data
            else:
                bucket.store(name, data, self._node.cluster)

    def abort_multipart_upload(self, **request: Any) -> None:
        with self._request():
            self._upload(request)
            del self._bucket.uploads[request["UploadId"]]

    def _upload(self, request: dict[str, Any]) -> bytearray:
        if request["UploadId"] not in self._bucket.uploads:
            raise _error(404, "NoSuchUpload")
        return self._bucket.uploads[request["UploadId"]][1]
