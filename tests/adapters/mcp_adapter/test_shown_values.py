"""How the MCP tools show a stored value."""

import json

import pytest

pytest.importorskip("mcp")

from coord.integrations.mcp.tools import shown_value


def test_a_long_number_is_also_shown_as_text():
    assert shown_value("result", b"[19.90]") == {"result": [19.9]}
    long = "[1.123456789012345678]"
    assert shown_value("result", long.encode()) == {"result": json.loads(long), "result_text": long}
