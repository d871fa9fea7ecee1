"""Backup keys, and the authenticated encryption of a backup's blocks.

This is the STREAM construction over AES-256-GCM. Each file has its own key, derived with HKDF from
the user's key, a random salt and the file's header. A block's nonce is its number and a flag for
the last block, so a block that is altered, moved, dropped or taken from another file fails to
decrypt, and so does a file with a changed manifest."""

from __future__ import annotations

import hashlib
import hmac
import os
import re
import secrets
from dataclasses import field
from typing import Final

from coord.common import textfiles
from coord.common.records import dataclass
from coord.security.private_files import PRIVATE, exposure_advice, is_exposed
from coord.storage.backup.errors import BackupError

_KEY_BYTES: Final = 32
_KEY_TEXT: Final = re.compile(r"[0-9a-fA-F]{64}")
_MAX_KEY_FILE_BYTES: Final = 4_096


@dataclass(frozen=True, slots=True)
class BackupKey:
    """A 256-bit key that encrypts backups."""

    secret: bytes = field(repr=False)

    @property
    def id(self) -> str:
        """A public name for the key. Backups record it, so that the right key can be found."""
        return hmac.new(self.secret, b"coord backup key id", hashlib.sha256).hexdigest()[:16]


def read_key(path: str | os.PathLike[str]) -> BackupKey:
    """Return the key in a key file: 64 hexadecimal digits. Raises BackupError."""
    name = os.fspath(path)
    try:
        text = textfiles.read_text(path, _MAX_KEY_FILE_BYTES).strip()
        exposed = is_exposed(os.stat(path))
    except OSError as error:
        raise BackupError(f"cannot read key file {name}: {error.strerror}") from None
    if not _KEY_TEXT.fullmatch(text):
        raise BackupError(
            f"{name} is not a backup key, which has 64 hexadecimal digits; create one with "
            "'coord backup keygen FILE'"
        )
    if exposed:
        raise BackupError(f"other users can access key file {name}; {exposure_advice(path)}")
    return BackupKey(bytes.fromhex(text))


def create_key(path: str | os.PathLike[str]) -> BackupKey:
    """Write a random key to a new file that only its owner can read. Raises BackupError."""
    key, name = BackupKey(secrets.token_bytes(_KEY_BYTES)), os.fspath(path)
    try:
        handle = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, PRIVATE)
        try:
            with open(handle, "w", encoding="ascii") as file:
                file.write(key.secret.hex() + "\n")
                file.flush()
                os.fsync(handle)
        except OSError:
            os.unlink(path)
            raise
    except FileExistsError:
        raise BackupError(
            f"{name} already exists, and backups may depend on it; choose another name"
        ) from None
    except OSError as error:
        raise BackupError(f"cannot write key file {name}: {error.strerror}") from None
    return key


class BlockCipher:
    """Encrypts or decrypts the blocks of one file, in order. `header` must hold a random salt."""

    def __init__(self, key: BackupKey, header: bytes) -> None:
        from cryptography.hazmat.primitives.ciphers.aead import AESGCM
        from cryptography.hazmat.primitives.hashes import SHA256
        from cryptography.hazmat.primitives.kdf.hkdf import HKDF

        salt = hashlib.sha256(header).digest()
        self._aead = AESGCM(HKDF(SHA256(), _KEY_BYTES, salt, b"coord backup 1").derive(key.secret))
        self._number = 0

    def encrypt(self, block: bytes, *, last: bool) -> bytes:
        return self._aead.encrypt(self._next_nonce(last), block, None)

    def decrypt(self, block: bytes, *, last: bool) -> bytes | None:
        """Return the plain block, or None if it is not authentic."""
        from cryptography.exceptions import InvalidTag

        try:
            return self._aead.decrypt(self._next_nonce(last), block, None)
        except InvalidTag:
            return None

    def _next_nonce(self, last: bool) -> bytes:
        self._number += 1
        return self._number.to_bytes(11, "big") + bytes([last])
