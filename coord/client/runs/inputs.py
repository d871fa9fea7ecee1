"""The stored form of the inputs of steps and effects.

An input is a JSON object of arguments by name. The first byte says how it is stored:

    {   as it is
    z   a zstd frame follows
    d   the ID of an earlier entry's input follows, and a frame with that input as its dictionary
    !   it was not recorded, and the reason follows
    0   (a zero byte) the cluster had no space for it

An ID is a hash of the stored form, so it stays valid in a fork, an export and the run history."""

from __future__ import annotations

import hashlib
import json
import re
from collections.abc import Iterable, Iterator
from typing import Any, Final, NamedTuple

# Most programs never need it.
lazy import zstandard

from coord.client.journal_types import JournalEntry, JournalState
from coord.common.journal_keys import identity_in

MAX_PLAIN_BYTES: Final = 8 << 20
MAX_STORED_BYTES: Final = 512 << 10
MAX_CHAIN_BYTES: Final = 512 << 20
"""The most that a reader decompresses for one input."""

MIN_COMPRESSED_BYTES: Final = 200
NO_SPACE: Final = b"\0"

_ID_END: Final = 17
_MAX_CACHED_BYTES: Final = 32 << 20
_USED_UP: Final = "the space for inputs was used up"
_DAMAGED: Final = "damaged, or written by a newer version"
_AFTER_A_NAME: Final = re.compile(r"(:[0-9a-f]{16}|(\[[0-9a-f]{16}\])?#\d+@[0-9a-f]{12})$")


class StepInput(NamedTuple):
    """The arguments of a call by name, or the `problem` that explains why they are missing."""

    value: Any
    problem: str = ""


class Base(NamedTuple):
    """An input that later ones can build on. `chain_bytes` includes those that it builds on."""

    id: bytes
    text: bytes
    chain_bytes: int


def missing(problem: str) -> bytes:
    """Return the stored form of an input that is not recorded."""
    return b"!" + problem.encode()


def compress(text: bytes, base: Base | None) -> tuple[bytes, Base]:
    """Return the stored form of a JSON text, and the text as a base."""
    if base is None or base.chain_bytes + len(text) > MAX_CHAIN_BYTES:
        stored = b"z" + zstandard.ZstdCompressor(level=1).compress(text)
        return stored, Base(_id_of(stored), text, len(text))
    # With the default window and table, zstd would miss most of a large dictionary.
    bits = max(12, (len(base.text) + len(text)).bit_length())
    options = zstandard.ZstdCompressionParameters(
        strategy=zstandard.STRATEGY_FAST, window_log=bits, hash_log=bits - 2, min_match=7
    )
    compressor = zstandard.ZstdCompressor(compression_params=options, dict_data=_dictionary(base))
    stored = b"d" + base.id + compressor.compress(text)
    return stored, Base(_id_of(stored), text, base.chain_bytes + len(text))


def _decompress(stored: bytes, base: Base | None) -> Base:
    frame = stored[1 if base is None else _ID_END :]
    try:
        size = zstandard.frame_content_size(frame)
        chain_bytes = size + (0 if base is None else base.chain_bytes)
        if not 0 < size <= MAX_PLAIN_BYTES or chain_bytes > MAX_CHAIN_BYTES:
            raise ValueError(f"invalid size {size}")
        text = zstandard.ZstdDecompressor(base and _dictionary(base)).decompress(frame)
    except zstandard.ZstdError as error:
        raise ValueError(str(error)) from None
    return Base(_id_of(stored), text, chain_bytes)


def _dictionary(base: Base) -> Any:
    return zstandard.ZstdCompressionDict(base.text, zstandard.DICT_TYPE_RAWCONTENT)


def _id_of(stored: bytes) -> bytes:
    return hashlib.blake2b(stored, digest_size=_ID_END - 1).digest()


class StepInputs:
    """Decodes the inputs of one journal on demand. It needs all entries up to the requested one."""

    def __init__(self, entries: Iterable[JournalEntry] = ()) -> None:
        self._by_number: dict[int, bytes] = {}
        self._by_id: dict[bytes, bytes] = {}
        self._cache: dict[bytes, Base] = {}
        self._cached_bytes = 0
        self.add(entries)

    def add(self, entries: Iterable[JournalEntry]) -> None:
        """Add the next page of the journal."""
        for entry in entries:
            if stored := entry.input:
                self._by_number[entry.number] = stored
                # An effect that has not happened may begin again, which replaces its input.
                is_final = entry.state in (JournalState.STEP, JournalState.EFFECT_DONE)
                if is_final and stored[:1] in b"zd":
                    self._by_id[_id_of(stored)] = stored

    def of(self, number: int) -> StepInput | None:
        """Return the input of an entry, or None if it has none."""
        stored = self._by_number.get(number)
        if stored is None:
            return None
        if stored[:1] in b"!\0":
            return StepInput(None, stored[1:].decode(errors="replace") or _USED_UP)
        try:
            text = self._expand(stored).text if stored[:1] in b"zd" else stored
            value = json.loads(text, parse_constant=str)
        except KeyError:
            return StepInput(None, "it builds on an input that is missing")
        except ValueError, RecursionError:
            return StepInput(None, _DAMAGED)
        return StepInput(value) if isinstance(value, dict) else StepInput(None, _DAMAGED)

    def latest(self) -> Iterator[Base]:
        """Yield the inputs that no other builds on, newest first, within bounded work."""
        used = {one[1:_ID_END] for one in self._by_id.values() if one[:1] == b"d"}
        left = MAX_CHAIN_BYTES
        for key, stored in reversed(self._by_id.items()):
            if left > 0 and key not in used:
                try:
                    found = self._expand(stored)
                except KeyError, ValueError:
                    return
                left -= found.chain_bytes
                yield found

    def _expand(self, stored: bytes) -> Base:
        chain, base = [stored], None
        while chain[-1][:1] == b"d":
            key = chain[-1][1:_ID_END]
            if (base := self._cache.get(key)) is not None:
                break
            chain.append(self._by_id[key])
        for link in reversed(chain):
            base = _decompress(link, base)
        assert base is not None
        if self._cache.setdefault(base.id, base) is base:
            self._cached_bytes += len(base.text)
        while self._cached_bytes > _MAX_CACHED_BYTES:
            self._cached_bytes -= len(self._cache.pop(next(iter(self._cache))).text)
        return base


def step_name(entry: JournalEntry) -> str:
    """Return the name of a call's function, or its key, without hashes, counts and notes."""
    return bare_name(identity_in(entry.key, entry.hint))


def bare_name(identity: str) -> str:
    """Return an identity without the hash of its arguments, or what an adapter has appended."""
    return _AFTER_A_NAME.sub("", identity)
