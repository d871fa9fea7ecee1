"""The work of an agent run, which is the same on every system."""

from __future__ import annotations

import asyncio
import functools
import itertools
import random
import zlib

STEPS = 10
RUNS_IN_FLIGHT = 64
QUEUE = "agent-run"

_VOCABULARY = 20_000
_CORPUS_WORDS = 200_000
# The letters of English, repeated in proportion to their frequency.
_LETTERS = "eeeeeeeeeeeetttttttttaaaaaaaaoooooooiiiiiiinnnnnnnsssssshhhhhhrrrrrrddddllllcccuuummwwffggyyppbvk"  # noqa: E501


@functools.cache
def corpus() -> str:
    """Return about a megabyte of words whose frequencies follow Zipf's law. Short words are the
    frequent ones, and the text compresses to 46 %, a little less well than English prose."""
    source = random.Random(1)
    words = [
        "".join(source.choices(_LETTERS, k=1 + (rank + 2).bit_length() // 2 + source.randrange(2)))
        for rank in range(_VOCABULARY)
    ]
    weights = list(itertools.accumulate(1 / rank for rank in range(1, _VOCABULARY + 1)))
    return " ".join(source.choices(words, cum_weights=weights, k=_CORPUS_WORDS))


def reply(run: str, step: int, size: int) -> str:
    """Return the text of one step. No two steps have the same text, so no system gains from
    deduplication."""
    head = f"{run} {step} "
    text = corpus()
    start = zlib.crc32(head.encode()) % (len(text) - size)
    return (head + text[start : start + size])[:size]


async def think(run: str, step: int, size: int, call_s: float = 0.0) -> str:
    """Simulate a model call that takes `call_s`."""
    if call_s:
        await asyncio.sleep(call_s)
    return reply(run, step, size)
