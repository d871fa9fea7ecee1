"""Steps that the tests of the recovery runbooks share."""

from __future__ import annotations

import json
import re
import textwrap
from collections.abc import Mapping, Sequence
from pathlib import Path

from tests.support.pages import Page


def blocks_of(page: str) -> list[str]:
    """Return the shell blocks of a runbook, including those in its numbered steps."""
    found = re.findall(r"```bash\n(.*?) *```", Page(page).text, re.DOTALL)
    return [textwrap.dedent(block) for block in found]


def update_members(folder: Path, addresses: Mapping[str, Sequence[str]]) -> None:
    """Give these nodes, each with a peer and a client address, the same `members` setting."""
    listed = json.dumps([f"{one}={','.join(pair)}" for one, pair in addresses.items()])
    for file in (folder / one / "coord.toml" for one in addresses):
        file.write_text(re.sub(r"(?s)members = \[.*?\]", f"members = {listed}", file.read_text()))
