"""The images and PDFs of a conversation.

Each is a message in the conversation's own topic, which the cluster keeps as a blob on disk. So
whatever removes the conversation removes them too. A file's ID is its offset and its digest."""

from __future__ import annotations

import re
from base64 import b64decode, b64encode
from collections.abc import Mapping, Sequence
from hashlib import sha256
from typing import Final, NamedTuple

from coord.client import Client
from coord.integrations.chat.parts import ChatError, Exchange, File
from coord.integrations.chat.records import FILE_KEY, read_message

MAX_FILE_BYTES: Final = 5 * 1024 * 1024
MAX_FILES: Final = 10  # of a message
_MAX_NAME_CHARS: Final = 200
_PROMPT_BYTES: Final = 20 * 1024 * 1024  # of the files that a handler gets
_CACHE_BYTES: Final = 32 * 1024 * 1024
_ID: Final = re.compile(r"([1-9][0-9]{0,17})-([0-9a-f]{32})")
_SIGNATURES: Final = {
    "image/png": rb"\x89PNG\r\n\x1a\n",
    "image/jpeg": rb"\xff\xd8\xff",
    "image/gif": rb"GIF8[79]a",
    "image/webp": rb"RIFF....WEBP",
    "application/pdf": rb"(?:.{0,1024}?[\r\n])?[^!-~]{0,16}%PDF-",
}

_cache: Final[dict[tuple[str, str], bytes]] = {}  # by topic and ID, least recently used first


class Upload(NamedTuple):
    """A file that a request brings."""

    media_type: str
    data: bytes
    name: str = ""

    def checked(self) -> Upload:
        """Return the file as it is stored. A provider rejects data that is not of its declared
        type, which would fail every later turn too, so the data decides the type."""
        name = "".join(filter(str.isprintable, self.name[:_MAX_NAME_CHARS]))
        which = f"The attachment {name!r}" if name else "An attachment"
        if len(self.data) > MAX_FILE_BYTES:
            raise ChatError(413, f"{which} exceeds {MAX_FILE_BYTES >> 20} MiB.")
        for media_type, signature in _SIGNATURES.items():
            if re.match(signature, self.data, re.DOTALL):
                return Upload(media_type, self.data, name)
        raise ChatError(415, f"{which} is not a PDF, or a PNG, JPEG, GIF or WebP image.")


def digest_of(file: Upload | File) -> str:
    if isinstance(file, File):
        return file.id.partition("-")[2]
    return sha256(file.data).hexdigest()[:32]


async def store_file(
    client: Client, topic: str, upload: Upload, turn: Exchange, labels: Mapping[str, str] | None
) -> File:
    digest = digest_of(upload)
    value = {**turn.record(), "file": {**upload._asdict(), "data": b64encode(upload.data).decode()}}
    stored = await client.topics.publish(
        topic, value, key=FILE_KEY + digest, headers=labels, create=False
    )
    return File(f"{stored.offset}-{digest}", upload.media_type, upload.name, len(upload.data))


async def read_file(client: Client, topic: str, file_id: str) -> File:
    match = _ID.fullmatch(file_id)
    message = match and await read_message(client, topic, int(match[1]), FILE_KEY + match[2])
    if not message:
        raise ChatError(404, "This conversation has no such attachment.")
    file = message.json()["file"]
    data = b64decode(file["data"])
    return File(file_id, file["media_type"], file["name"], len(data), data)


async def with_data(client: Client, topic: str, turns: Sequence[Exchange]) -> list[Exchange]:
    """Return turns as their handler gets them. The last has all its files, and the others have the
    newest files that fit into a prompt, and a note in place of each older one. A turn that
    failed without an answer also gets notes, because its file may be what the provider refuses."""
    found: list[Exchange] = []
    left = _PROMPT_BYTES
    for turn in reversed(turns):
        files, texts = [], [turn.text]
        has_answer = any(one.kind != "data" for one in turn.parts)
        is_suspect = turn.status == "failed" and not has_answer
        for file in turn.files:
            left -= 0 if is_suspect else file.size
            if not found or (left >= 0 and not is_suspect):
                files.append(file._replace(data=await _cached(client, topic, file.id)))
            else:
                texts.append(f"[Attachment omitted: {file.name or file.media_type}]")
        found.append(turn._replace(text="\n\n".join(filter(None, texts)), files=tuple(files)))
    return found[::-1]


async def _cached(client: Client, topic: str, file_id: str) -> bytes:
    """The journal has no data, so later turns and replays would download a file again."""
    data = _cache.pop((topic, file_id), None) or (await read_file(client, topic, file_id)).data
    _cache[topic, file_id] = data
    while len(_cache) > 1_000 or sum(map(len, [*_cache.values()])) > _CACHE_BYTES:
        _cache.pop(next(iter(_cache)), None)
    return data
