"""A node's values in memory."""

import pytest

from coord.storage.values.errors import ValueUnavailableError
from coord.storage.values.front import Values


async def test_a_value_is_readable_once_put_and_a_missing_one_is_an_error() -> None:
    values = Values()
    values.put(b"a", b"one")
    assert values.cached(b"a") == b"one"
    assert await values.read([b"a", b"a"]) == [b"one", b"one"]
    with pytest.raises(ValueUnavailableError, match="no other node has a copy"):
        await values.read([b"a", b"b"])
