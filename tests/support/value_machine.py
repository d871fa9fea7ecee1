"""A toy state machine with values: a set of keys that entries add to and remove from."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from hashlib import sha256

from chaos.sim.nodes.machine import FrozenCommands, LogMachine
from coord.replication.port import OnKeys
from coord.storage.values.front import Values
from coord.storage.values.writer import ValueLimits

QUICK = ValueLimits(cache_bytes=0, flush_s=0.01, repair_s=0.05, garbage_bytes=1, collect_s=0.05)
DROP = b"-"


def key_of(value: bytes) -> bytes:
    return sha256(value).digest()


def value_of(number: int, size: int = 2_000) -> bytes:
    return (b"value %d;" % number * size)[:size]


class ValueMachine(LogMachine):
    """An entry is a value to keep, or DROP and the value to drop. `commands` has (size, key)."""

    def __init__(self, limits: ValueLimits = QUICK) -> None:
        super().__init__()
        self.values = Values(limits)

    def apply(self, index: int, term: int, data: bytes) -> object:
        key = key_of(data.removeprefix(DROP))
        self.digest = key_of(self.digest + data)
        self.commands = [kept for kept in self.commands if kept[1] != key]
        if not data.startswith(DROP):
            self.commands.append((len(data), key))
            self.values.put(key, data)
        self.values.note_referenced(sum(size for size, _ in self.commands))
        return index

    def begin_snapshot(self, on_keys: OnKeys | None = None) -> FrozenCommands:
        if on_keys is not None:
            on_keys([key for _, key in self.commands])
        return super().begin_snapshot()

    def load(self, chunks: Iterable[bytes], on_keys: OnKeys | None = None) -> Callable[[], None]:
        loaded = ValueMachine()
        loaded.restore(chunks)
        loaded.begin_snapshot(on_keys)

        def put_in_place() -> None:
            self.digest, self.commands = loaded.digest, loaded.commands

        return put_in_place
