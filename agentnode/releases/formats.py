"""The two formats in which a release stores its files. A manifest names its format by number."""

from __future__ import annotations

import os
from collections.abc import Collection
from dataclasses import dataclass
from pathlib import Path
from typing import Any, ClassVar, Final

KEPT_FORMAT: Final = 1
PINNED_FORMAT: Final = 2
PURPOSE: Final = b"coord release\n"  # keeps signatures and ciphers apart from other uses of a key
BOM: Final = "\ufeff"
_NONCE_BYTES: Final = 12


@dataclass(frozen=True)
class PinnedFormat:
    """Format 2, in which workers store releases. The compressed files are encrypted: a nonce is
    followed by an AES-GCM ciphertext. File names are relative to the top of the project."""

    roots: list[str]
    executable: Collection[str]

    omitted_fields: ClassVar[tuple[str, ...]] = ()

    def encode(self, packed: bytes, key: str) -> bytes:
        nonce = os.urandom(_NONCE_BYTES)
        return nonce + bytes(_cipher(key).encrypt(nonce, packed, None))

    def decode(self, stored: bytes, key: str) -> bytes:
        return bytes(_cipher(key).decrypt(stored[:_NONCE_BYTES], stored[_NONCE_BYTES:], None))

    def import_roots(self) -> list[str]:
        return self.roots or ["."]

    def place_of(self, name: str) -> Path:
        return Path(name)

    def is_executable(self, name: str, data: bytes) -> bool:
        return name in self.executable


@dataclass(frozen=True)
class KeptFormat:
    """Format 1, which `--keep-releases` stored. Workers only read it, and sign it again when the
    key is rotated. It is not encrypted. File names are relative to the only import root, or begin
    with `__parent__/` if the file was in the folder above."""

    root: str

    # The name of a release is a hash of its manifest, which must therefore not gain these fields.
    omitted_fields: ClassVar[tuple[str, ...]] = ("roots", "executable", "origins")
    _ABOVE: ClassVar[str] = "__parent__/"

    @classmethod
    def of_files(cls, names: Collection[str]) -> KeptFormat:
        return cls("src" if any(one.startswith(cls._ABOVE) for one in names) else ".")

    def encode(self, packed: bytes, key: str) -> bytes:
        return packed

    def decode(self, stored: bytes, key: str) -> bytes:
        return stored

    def import_roots(self) -> list[str]:
        return [self.root]

    def place_of(self, name: str) -> Path:
        if name.startswith(self._ABOVE):
            return Path(name.removeprefix(self._ABOVE))
        return Path(self.root, name)

    def is_executable(self, name: str, data: bytes) -> bool:
        return data.startswith(b"#!")


def _cipher(key: str) -> Any:
    from cryptography.hazmat.primitives.ciphers.aead import AESGCM  # slow to import
    from cryptography.hazmat.primitives.hashes import SHA256
    from cryptography.hazmat.primitives.kdf.hkdf import HKDF

    secret = key.lstrip(BOM).encode(errors="surrogateescape")
    return AESGCM(HKDF(SHA256(), 32, salt=None, info=PURPOSE).derive(secret))
