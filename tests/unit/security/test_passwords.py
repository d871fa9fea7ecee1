"""Hashes of passwords, and what a node refuses to compute."""

from __future__ import annotations

import pytest

from coord.security.passwords import (
    MAX_PASSWORD_CHARS,
    check_hash,
    hash_password,
    is_password,
    nobodys_hash,
)

SALT_AND_HASH = "$xUxi20Skh7VbabvxtPctfw$SGMRr1BZQY2f3zJQsZyww0vyrBmp+NGneE2aUbxk36g"


def test_a_hash_belongs_to_its_password_only() -> None:
    text = hash_password("correct horse")
    check_hash(text)
    assert is_password("correct horse", text)
    assert not is_password("correct horsf", text)
    assert "correct" not in text
    assert hash_password("correct horse") != text, "each has a salt of its own"


def test_composed_and_decomposed_letters_are_equal() -> None:
    assert is_password("cafe\u0301 cafe\u0301", hash_password("caf\u00e9 caf\u00e9"))


@pytest.mark.parametrize("password", ["", "1234567", "x" * (MAX_PASSWORD_CHARS + 1)])
def test_short_and_long_passwords_are_refused(password: str) -> None:
    with pytest.raises(ValueError, match="it must have 8 to 1024") as refused:
        hash_password(password)
    assert not password or password not in str(refused.value)


@pytest.mark.parametrize(
    "text",
    [
        "",
        "plain text",
        "$argon2i$v=19$m=19456,t=2,p=1" + SALT_AND_HASH,
        "$argon2id$v=19$m=4194304,t=2,p=1" + SALT_AND_HASH,
        "$argon2id$v=19$m=19456,t=1000000,p=1" + SALT_AND_HASH,
        "$argon2id$v=19$m=19456,t=2,p=64" + SALT_AND_HASH,
        "$argon2id$v=19$m=19456,t=2,p=1" + SALT_AND_HASH + "\n",
    ],
)
def test_a_hash_that_costs_too_much_is_nobodys(text: str) -> None:
    with pytest.raises(ValueError, match="the password hash"):
        check_hash(text)
    assert not is_password("correct horse", text)


def test_nobody_knows_the_password_of_an_unknown_user() -> None:
    text = nobodys_hash()
    check_hash(text)
    assert not is_password("", text)
