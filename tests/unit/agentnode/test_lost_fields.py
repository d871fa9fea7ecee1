"""Which fields of a recorded outcome its return annotation would lose."""

from typing import Any

import pytest
from pydantic import BaseModel

from agentnode.replay.journal.call import Call, Kind
from agentnode.replay.journal.outcomes import lost_fields


class Quote(BaseModel):
    price: int
    rebate: int = 0


@pytest.mark.parametrize(
    ("data", "returns", "lost", "renamed"),
    [
        (b'{"price":9,"rebate":1}', Quote, [], []),
        (b'{"price":9}', Quote, [], []),
        (b'{"price":9,"rebate":1,"note":""}', Quote, ["note"], []),
        (b'[{"price":9,"discount":1}]', list[Quote], ["discount"], ["discount"]),
        (b'{"price":9,"discount":1}', Any, [], []),
        (b'\0{"price":9,"discount":1}', Quote | bytes, [], []),
    ],
)
def test_lost_fields(data, returns, lost, renamed):
    assert lost_fields(data, returns) == lost
    assert lost_fields(data, returns, only_renamed=True) == renamed


def test_the_annotation_that_has_recorded_a_dict_with_extra_keys_loses_nothing():
    call = Call(Kind.STEP, "quote", True, list[Quote])
    data, seen = call.round_trip([{"price": 9, "request_id": "r1"}])
    assert seen == call.decode(data) == [Quote(price=9)]
    assert lost_fields(data, call.returns) == []
