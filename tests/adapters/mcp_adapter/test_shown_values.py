"""How the MCP tools show a stored value."""

import json

from tests.support.extras import needs_extra

needs_extra("mcp")

from coord.integrations.mcp.tools import shown_value
from coord.integrations.mcp.worker import _shown


def test_a_long_number_is_also_shown_as_text():
    assert shown_value("result", b"[19.90]") == {"result": [19.9]}
    long = "[1.123456789012345678]"
    assert shown_value("result", long.encode()) == {"result": json.loads(long), "result_text": long}


def test_an_mcp_claim_has_a_long_number_in_its_object_and_in_its_text() -> None:
    text = '{"price": 0.10000000000000001}'
    assert _shown("payload", text.encode()) == {"payload": {"price": 0.1}, "payload_text": text}
    assert _shown("payload", b"plain") == {"payload": "plain"}
