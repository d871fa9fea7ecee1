"""A prefix in an S3 bucket as a destination. It needs the extra `s3`.

Credentials, region and endpoint come from boto3's usual sources, such as AWS_ENDPOINT_URL. An
object appears only when its upload completes, and `If-None-Match` keeps it from replacing one."""

from __future__ import annotations

import base64
import hashlib
import re
import threading
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager, suppress
from typing import Any, Final

import boto3
import botocore.session
from botocore.config import Config
from botocore.exceptions import (
    BotoCoreError,
    ClientError,
    CredentialRetrievalError,
    NoCredentialsError,
)

from coord.storage.backup.deleting import delete_each
from coord.storage.backup.destination import PIECE_SUFFIX, SUFFIX, StoredFile
from coord.storage.backup.errors import (
    AccessRefusedError,
    BackupError,
    BackupExistsError,
    UnreachableError,
)
from coord.storage.backup.format import Read
from coord.storage.backup.s3_credentials import CurrentCredentials

# R2 requires parts of equal size, and S3 allows 10,000. This size is enough for 460 GB.
PART_BYTES = 44 * 1024 * 1024
_NOT_IMPLEMENTED: Final = 501
_CREDENTIALS: Final = "check AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY"
_REFUSED_STATUSES: Final = (401, 403)
# These have status 400. The reply to a HEAD request has no body, so its code is only the status.
_REFUSED_TOKENS: Final = ("ExpiredToken", "InvalidToken", "TokenRefreshRequired", "400")
# KEY@ or KEY:SECRET@ before the bucket. A secret can contain slashes, and an ARN has colons.
_USER_INFO: Final = re.compile(r"[^/]*@|(?!arn:)[^/]*:.*@", re.S)
_REMEDIES: Final = {
    "NoSuchBucket": "create the bucket first",
    "NoSuchKey": "'coord backup list' shows the backups in a destination",
    "AccessDenied": "check the credentials and the bucket's policy",
    "InvalidAccessKeyId": _CREDENTIALS,
    "SignatureDoesNotMatch": _CREDENTIALS,
}


class Bucket:
    """See `Destination`. `prefix` is empty or ends with a slash. Nothing is read or contacted
    before the first request."""

    def __init__(self, bucket: str, prefix: str) -> None:
        self._bucket = bucket
        self._prefix = prefix
        self._has_user_info = bool(_USER_INFO.match(f"{bucket}/{prefix}"))
        self._opening = threading.Lock()
        self._opened: tuple[Any, CurrentCredentials] | None = None

    @property
    def _client(self) -> Any:
        if self._has_user_info:
            raise BackupError(
                "an s3:// URL cannot hold credentials; remove them, and set AWS_ACCESS_KEY_ID and "
                "AWS_SECRET_ACCESS_KEY"
            )
        with self._opening, _reporting("open", self.path("")):
            self._opened = self._opened or _new_client()
        return self._opened[0]

    def path(self, name: str) -> str:
        folder = f"{self._bucket}/{self._prefix}"
        return f"s3://{folder.rpartition('@')[2] if self._has_user_info else folder}{name}"

    def files(self) -> list[StoredFile]:
        with _reporting("list", self.path("")):
            return [
                StoredFile(one["Key"].removeprefix(self._prefix), one["Size"])
                for one in self._listed("list_objects_v2", "Contents")
                if one["Key"].endswith((SUFFIX, PIECE_SUFFIX))
            ]

    def exists(self, name: str) -> bool:
        return _exists(self._client, self._object(name), self.path(name))

    def upload(self, name: str) -> _ObjectUpload:
        return _ObjectUpload(self._client, self._object(name), self.path(name))

    @contextmanager
    def reading(self, name: str, start: int = 0) -> Iterator[Read]:
        part = {"Range": f"bytes={start}-"} if start else {}
        with _reporting("read", self.path(name)):
            body = self._client.get_object(**self._object(name), **part)["Body"]

        def read(count: int) -> bytes:
            with _reporting("read", self.path(name)):
                return bytes(body.read(count))

        with closing(body):
            yield read

    def delete(self, name: str) -> None:
        with _reporting("delete", self.path(name)):
            self._client.delete_object(**self._object(name))

    def discard_unfinished(self, is_ours: Callable[[str], bool]) -> None:
        def abort(upload: dict[str, str]) -> None:
            with _reporting("discard unfinished uploads in", self.path("")):
                self._client.abort_multipart_upload(
                    Bucket=self._bucket, Key=upload["Key"], UploadId=upload["UploadId"]
                )

        with _reporting("list unfinished uploads in", self.path("")):
            uploads = list(self._listed("list_multipart_uploads", "Uploads"))
        ours = [one for one in uploads if is_ours(one["Key"].removeprefix(self._prefix))]
        if error := delete_each(abort, ours)[1]:
            raise BackupError(str(error))

    def close(self) -> None:
        if self._opened is not None:
            client, credentials = self._opened
            client.close()
            credentials.expire()

    def _listed(self, operation: str, field: str) -> Iterator[Any]:
        paginator = self._client.get_paginator(operation)
        for page in paginator.paginate(Bucket=self._bucket, Prefix=self._prefix, Delimiter="/"):
            yield from page.get(field, ())

    def _object(self, name: str) -> dict[str, str]:
        return {"Bucket": self._bucket, "Key": self._prefix + name}


class _ObjectUpload:
    """A multipart upload. It starts immediately, so that a wrong bucket fails before any work."""

    def __init__(self, client: Any, target: dict[str, str], url: str) -> None:
        self._client = client
        self._target = target
        self._url = url
        self._buffer = bytearray()
        self._parts: list[dict[str, Any]] = []
        with _reporting("write", url):
            upload_id = client.create_multipart_upload(**target)["UploadId"]
        self._upload: dict[str, str] = {**target, "UploadId": upload_id}

    def write(self, data: bytes) -> None:
        self._buffer += data
        while len(self._buffer) > PART_BYTES:
            self._send(PART_BYTES)

    def commit(self) -> None:
        self._send(len(self._buffer))
        if _exists(self._client, self._target, self._url):  # not every store has If-None-Match
            raise BackupExistsError(self._url)
        request = {**self._upload, "MultipartUpload": {"Parts": self._parts}}
        with _reporting("write", self._url):
            try:
                self._client.complete_multipart_upload(**request, IfNoneMatch="*")
            except ClientError as error:
                status = error.response["ResponseMetadata"]["HTTPStatusCode"]
                code = error.response.get("Error", {}).get("Code")  # GCS sends it with status 400
                if status != _NOT_IMPLEMENTED and code != "NotImplemented":
                    raise
                self._client.complete_multipart_upload(**request)
        self._upload = {}

    def abort(self) -> None:
        upload, self._upload = self._upload, {}
        if upload:
            with suppress(BotoCoreError, ClientError):
                self._client.abort_multipart_upload(**upload)

    def _send(self, size: int) -> None:
        number, body = len(self._parts) + 1, bytes(memoryview(self._buffer)[:size])
        del self._buffer[:size]
        md5 = base64.b64encode(hashlib.md5(body, usedforsecurity=False).digest()).decode()
        with _reporting("write", self._url):
            part = self._client.upload_part(
                **self._upload, PartNumber=number, Body=body, ContentMD5=md5
            )
        self._parts.append({"PartNumber": number, "ETag": part["ETag"]})


def _new_client() -> tuple[Any, CurrentCredentials]:
    # Many S3-compatible stores reject the checksum trailers that boto3 sends by default.
    config = Config(
        connect_timeout=10,
        retries={"mode": "standard"},
        request_checksum_calculation="when_required",
        response_checksum_validation="when_required",
    )
    session = botocore.session.get_session()
    credentials = CurrentCredentials(session)
    return boto3.session.Session(botocore_session=session).client("s3", config=config), credentials


def _exists(client: Any, target: dict[str, str], url: str) -> bool:
    with _reporting("look up", url):
        try:
            client.head_object(**target)
        except ClientError as error:
            # S3 answers 403 for a missing object if the credentials may not list the bucket.
            if error.response["ResponseMetadata"]["HTTPStatusCode"] in (403, 404):
                return False
            raise
    return True


@contextmanager
def _reporting(action: str, url: str) -> Iterator[None]:
    try:
        yield
    except ClientError as error:
        details = error.response.get("Error", {})
        code = str(details.get("Code"))
        if code == "PreconditionFailed":
            raise BackupExistsError(url) from error
        remedy = _REMEDIES.get(code, "check the store and try again")
        message = str(details.get("Message") or "no message").rstrip(".")
        status = error.response.get("ResponseMetadata", {}).get("HTTPStatusCode")
        is_refused = status in _REFUSED_STATUSES or code in _REFUSED_TOKENS
        raise (AccessRefusedError if is_refused else BackupError)(
            f"cannot {action} {url}: S3 reported {code} ({message}); {remedy}"
        ) from error
    except NoCredentialsError as error:
        raise UnreachableError(f"cannot {action} {url}: no credentials; {_CREDENTIALS}") from error
    except (BotoCoreError, OSError, ValueError) as error:
        cause = " ".join(str(error).split())
        suspects = (
            "the service or program that provides the credentials"
            if isinstance(error, CredentialRetrievalError)
            else "the URL, AWS_ENDPOINT_URL and the network"
        )
        raise UnreachableError(f"cannot {action} {url}: {cause}; check {suspects}") from error
