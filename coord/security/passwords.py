"""Passwords: Argon2id hashes in PHC form, which clients make and nodes compare.

The parameters of a hash stand in its text. A node therefore checks them before it computes: a hash
must not cost it more memory or time than our own hashes do."""

from __future__ import annotations

import os
import re
import unicodedata
from typing import Final

MIN_PASSWORD_CHARS: Final = 8
MAX_PASSWORD_CHARS: Final = 1_024

# The first choice of OWASP's cheat sheet for password storage: some 50 ms and 19 MiB.
_MEMORY_KIB: Final = 19_456
_ITERATIONS: Final = 2
_LANES: Final = 1
_SALT_BYTES: Final = 16
_HASH_BYTES: Final = 32

_MAX_MEMORY_KIB: Final = 65_536
_MAX_ITERATIONS: Final = 4
_MAX_LANES: Final = 4
_PHC: Final = re.compile(
    r"\$argon2id\$v=19\$m=(\d{1,9}),t=(\d{1,9}),p=(\d{1,9})"
    r"\$[A-Za-z0-9+/]{11,86}\$[A-Za-z0-9+/]{22,86}"
)


def hash_password(password: str) -> str:
    """Return the hash of a new password, with a random salt. This takes some 50 ms. Raises
    ValueError if the password is too short or too long."""
    if not MIN_PASSWORD_CHARS <= len(password) <= MAX_PASSWORD_CHARS:
        raise ValueError(
            f"the password has {len(password)} characters; it must have {MIN_PASSWORD_CHARS} to "
            f"{MAX_PASSWORD_CHARS}"
        )
    from cryptography.hazmat.primitives.kdf.argon2 import Argon2id  # slow to import

    derivation = Argon2id(
        salt=os.urandom(_SALT_BYTES),
        length=_HASH_BYTES,
        iterations=_ITERATIONS,
        lanes=_LANES,
        memory_cost=_MEMORY_KIB,
    )
    return derivation.derive_phc_encoded(_bytes_of(password))


def check_hash(text: str) -> None:
    """Raise ValueError if a text is not a hash that a node would compute. The message does not show
    the text."""
    found = _PHC.fullmatch(text)
    if found is None:
        raise ValueError("the password hash is not Argon2id in PHC form: $argon2id$v=19$m=...")
    memory_kib, iterations, lanes = map(int, found.groups())
    allowed = (
        8 * lanes <= memory_kib <= _MAX_MEMORY_KIB
        and 1 <= iterations <= _MAX_ITERATIONS
        and 1 <= lanes <= _MAX_LANES
    )
    if not allowed:
        raise ValueError(
            f"the password hash has m={memory_kib}, t={iterations}, p={lanes}; the maximum is "
            f"m={_MAX_MEMORY_KIB}, t={_MAX_ITERATIONS}, p={_MAX_LANES}"
        )


def is_password(password: str, text: str) -> bool:
    """Return whether the hash `text` is that of a password. This takes as long as making it. A text
    that `check_hash` refuses belongs to no password."""
    from cryptography.exceptions import InvalidKey
    from cryptography.hazmat.primitives.kdf.argon2 import Argon2id

    try:
        check_hash(text)
        if len(password) > MAX_PASSWORD_CHARS:
            return False
        Argon2id.verify_phc_encoded(_bytes_of(password), text)
    except InvalidKey, ValueError:
        return False
    return True


def nobodys_hash() -> str:
    """Return the hash of a password that nobody knows. A login of an unknown user is compared with
    it, so that it takes as long as any other."""
    return hash_password(os.urandom(32).hex())


def _bytes_of(password: str) -> bytes:
    """Return the bytes that are hashed. Keyboards differ in how they compose letters."""
    return unicodedata.normalize("NFC", password).encode(errors="surrogatepass")
