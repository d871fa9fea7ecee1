"""The generator of the blocking client, coord/client/sync, from the async one.

A module of the async client whose class a `Client` has as an attribute becomes a module of the same
name. With --verify, it changes nothing, and the exit code says whether the committed files are up
to date.
"""

from __future__ import annotations

import argparse
import sys
from collections.abc import Mapping
from types import ModuleType

from coord.client.client import Client
from scripts.lib.formatting import ROOT, formatted
from scripts.lib.public_api.names import cached_attributes
from scripts.lib.sync_client.source import ByHand, CannotGenerateError, Source, by_hand
from scripts.lib.sync_client.writer import MARK, ModuleWriter

TARGET = ROOT / "coord" / "client" / "sync"
PACKAGE = "coord.client.sync"


def modules() -> dict[str, str]:
    """Return the text of every generated module by the name of its file."""
    return generate(Client, parts_of(Client("127.0.0.1:1")))


def parts_of(client: object) -> dict[str, type]:
    """Return the classes of a client's services, by the names of their attributes."""
    return {name: type(getattr(client, name)) for name in cached_attributes(type(client))}


def generate(client: type, parts: Mapping[str, type]) -> dict[str, str]:
    """Return the modules of a client with these parts."""
    kinds = [*parts.values(), client]
    hands = {kind: by_hand(TARGET / "by_hand", f"{PACKAGE}.by_hand", _stem(kind)) for kind in kinds}
    twins = {twin: line for kind in kinds for twin, line in _twins(kind, hands[kind]).items()}
    imports = {
        name: f"from {PACKAGE}.{_stem(kind)} import {kind.__name__}" for name, kind in parts.items()
    }
    made: dict[str, str] = {}
    for kind in kinds:
        source, hand = Source(_module(kind)), hands[kind]
        writer = ModuleWriter(source, kind, hand, twins, exports=_exports(hand))
        if kind is client:
            writer.parts = imports
            writer.exports = {
                n: line for one in hands.values() for n, line in _exports(one).items()
            }
        name = f"{_stem(kind)}.py"
        if name in made:
            raise CannotGenerateError(f"two modules of the client are called {name}")
        made[name] = formatted(TARGET / name, writer.text())
    return made


def committed() -> dict[str, str]:
    """Return the files in the folder that are marked as generated."""
    texts = {path.name: path.read_text(encoding="utf-8") for path in TARGET.glob("*.py")}
    return {name: text for name, text in texts.items() if MARK in text}


def _module(kind: type) -> ModuleType:
    return sys.modules[kind.__module__]


def _stem(kind: type) -> str:
    return kind.__module__.rpartition(".")[2]


def _twins(kind: type, hand: ByHand) -> dict[type, str]:
    module = _module(kind)
    found = {getattr(module, name, None): name for name in hand.names}
    return {
        one: f"from {hand.module} import {name}"
        for one, name in found.items()
        if isinstance(one, type)
    }


def _exports(hand: ByHand) -> dict[str, str]:
    """Return the names that users can import, without the bases of what is generated."""
    names = [name for name in hand.names if not name.startswith("Blocking")]
    return {name: f"from {hand.module} import {name}" for name in names}


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--verify", action="store_true", help="change nothing; exit 1 if stale")
    options = parser.parse_args()
    try:
        wanted = modules()
    except CannotGenerateError as error:
        sys.stderr.write(f"gen_sync_client: {error}\n")
        return 1
    current = committed()
    stale = sorted(n for n in {*wanted, *current} if wanted.get(n) != current.get(n))
    if options.verify:
        if stale:
            print(f"gen_sync_client: out of date: {', '.join(stale)}; run scripts/gen_sync_client")
        return 1 if stale else 0
    for name in stale:
        if name in wanted:
            (TARGET / name).write_text(wanted[name], encoding="utf-8")
        else:
            (TARGET / name).unlink()
    print(f"gen_sync_client: {len(stale)} file(s) changed")
    return 0


if __name__ == "__main__":
    sys.exit(main())
