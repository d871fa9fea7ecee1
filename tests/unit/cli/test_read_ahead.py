"""The reader of a bulk submit's lines."""

import os

from coord.cli.tasks.read_ahead import LineReader


async def test_a_pause_in_non_blocking_input_is_not_its_end():
    readable, writable = os.pipe()
    os.set_blocking(readable, False)
    reader = LineReader(readable)
    with open(writable, "wb", buffering=0) as pipe:  # noqa: ASYNC230
        for number in range(100):
            pipe.write(b"%d\n" % number)
            assert await reader.next() == str(number)
    assert await reader.next() is None
