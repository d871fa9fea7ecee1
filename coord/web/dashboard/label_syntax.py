"""Labels and attributes as one line of text: `tenant="CN=bob, O=corp", region=eu`.

A name or value in double quotes is a JSON string, so any label can be written."""

from __future__ import annotations

import json
import re
from collections.abc import Mapping
from typing import Final

from coord.client.workflow_types import FactValue
from coord.web.dashboard.visit import BadInput

_QUOTED: Final = r'"(?:[^"\\]|\\.)*+"'
# Without quotes, a comma belongs to the value unless another name follows it.
_PAIR: Final = re.compile(
    rf'\s*+(?P<name>{_QUOTED}\s*+|[^",=][^,=]*+)='
    rf'\s*+(?P<value>{_QUOTED}\s*+|(?!")(?:[^,]|,(?![^,=]++=))*+)(?:,|\Z)',
    re.DOTALL,
)
_PLAIN: Final = re.compile(r"[\w./:@+-]+")
_HOW: Final = (
    "Write labels as name=value, and separate several with commas. Put a value in double quotes "
    'if it contains a comma, as in tenant="CN=bob, O=corp".'
)


def labels_text(labels: Mapping[str, str]) -> str:
    """Return the text that selects these labels, or attributes with these strings as values."""
    return ", ".join(f"{_written(name)}={_written(value)}" for name, value in labels.items())


def parse_labels(text: str) -> tuple[dict[str, str], dict[str, FactValue]]:
    """Return the pairs of a text as labels, and as attributes. An attribute without quotes may be
    an integer or a boolean, as on the command line. Raises BadInput."""
    labels, attributes = dict[str, str](), dict[str, FactValue]()
    text, at = text.strip(), 0
    while at < len(text):
        if (pair := _PAIR.match(text, at)) is None:
            raise BadInput(_HOW)
        name, value, at = _unquoted(pair["name"].strip()), pair["value"].strip(), pair.end()
        is_quoted = value.startswith('"')
        if "=" in value and not is_quoted and at < len(text):
            whole = labels_text({name: text[pair.start("value") :]})
            raise BadInput(
                f"It is unclear where the value of “{name}” ends. Put it in double quotes, as in "
                f"{whole}."
            )
        if name in labels:
            raise BadInput("Each label may appear only once in a filter.")
        labels[name] = _unquoted(value)
        attributes[name] = labels[name] if is_quoted else _attribute(value)
    return labels, attributes


def _written(text: str) -> str:
    is_plain = _PLAIN.fullmatch(text) and _attribute(text) == text
    return text if is_plain else json.dumps(text, ensure_ascii=False)


def _unquoted(text: str) -> str:
    if not text.startswith('"'):
        return text
    try:
        found: str = json.loads(text)
        found.encode()  # an escape may stand for half of a surrogate pair
    except ValueError:
        raise BadInput(f"{text} is not a JSON string. Write a backslash as \\\\.") from None
    return found


def _attribute(text: str) -> FactValue:
    try:
        value = json.loads(text)
    except ValueError, RecursionError:
        return text
    return value if isinstance(value, int) and value.bit_length() < 64 else text
