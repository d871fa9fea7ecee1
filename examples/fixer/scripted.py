"""A small repository with a failing test, and a scripted model that fixes it."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

_FILES = {
    "CHANGELOG.md": "# Changes\n\n- Split a bill.\n",
    "bills.py": """\
def split(cents, people):
    share = cents // people
    return [share] * people
""",
    "tests/__init__.py": "",
    "tests/test_bills.py": """\
import unittest

from bills import split


class Split(unittest.TestCase):
    def test_no_cent_is_lost(self):
        self.assertEqual(split(100, 3), [34, 33, 33])
""",
}
_REPLIES = [
    {"tool": "shell", "command": "cat bills.py"},
    {
        "tool": "edit",
        "path": "bills.py",
        "old": "    share = cents // people\n",
        "new": "    share = cents // people\n    rest = cents % people\n",
    },
    {
        "tool": "edit",
        "path": "bills.py",
        "old": "[share] * people",
        "new": "[share + 1] * rest + [share] * (people - rest)",
    },
    {"tool": "shell", "command": "echo '- Lose no cents.' >> CHANGELOG.md && python -m unittest"},
    {"content": "split() dropped the remainder. The first people now pay one more cent each."},
]


def create_repository(folder: Path) -> None:
    for name, text in _FILES.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(text, "utf-8")


def ask_model(messages: list[dict[str, Any]]) -> dict[str, Any]:
    """Return a tool call or the final answer, in the format of OpenAI's chat completions."""
    turn = sum(one["role"] == "assistant" for one in messages)
    reply = dict(_REPLIES[turn])
    if "tool" not in reply:
        return {"role": "assistant", **reply}
    function = {"name": reply.pop("tool"), "arguments": json.dumps(reply)}
    call = {"id": f"call-{turn}", "type": "function", "function": function}
    return {"role": "assistant", "tool_calls": [call]}
