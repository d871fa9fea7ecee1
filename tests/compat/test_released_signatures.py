"""The signatures that a release has stored with an application's code stay valid."""

from agentnode.releases.archive import is_signed

# What 0.6.0 stored for this body, with the key "key" from a file with a byte order mark.
WITH_A_MARKED_KEY = b'["002646d4f1eba18dd1ed98eaa54474ee48bbab3c0609285effbd984614f851f2"]\nbody'


def test_a_key_with_a_byte_order_mark_has_signed_in_both_spellings() -> None:
    assert is_signed(WITH_A_MARKED_KEY, "key")
    assert is_signed(WITH_A_MARKED_KEY, "\ufeffkey")
    assert not is_signed(WITH_A_MARKED_KEY, "other")
