"""Convert docstrings to Markdown for the pages of docs/reference/."""

from __future__ import annotations

import re
import textwrap


def code(text: str) -> str:
    return f"```text\n{text}\n```"


def paragraphs(doc: str | None) -> str:
    """Unwrap paragraphs and list items, fence indented blocks, and link to named pages."""
    parts = []
    for part in (doc or "").split("\n\n"):
        if part.startswith("    "):
            parts.append(code(textwrap.dedent(part)))
        else:
            text = "\n".join(" ".join(item.split()) for item in re.split(r"\n(?=- )", part))
            parts.append(re.sub(r"\bdocs/([\w/-]+\.md(?:#[\w-]+)?)", r"[\g<0>](../\1)", text))
    return "\n\n".join(parts)
