"""Numbers that pass through JSON."""

import json
from decimal import Decimal

import pytest
from hypothesis import given
from hypothesis import strategies as st

from coord.common.exact_json import Number, dumps, float_if_exact

NUMBERS = st.from_regex(
    r"-?(0|[1-9][0-9]{0,20})\.[0-9]{1,25}([eE][-+]?[0-9]{1,2})?", fullmatch=True
)


def test_a_text_is_written_as_it_was_read():
    text = '{"a": [1.10, "1.10", 1E+400, 7], "\\"": {"b": -0.123456789012345678901}, "c": null}'
    assert dumps(json.loads(text, parse_float=Number)) == text


@pytest.mark.slow
@given(NUMBERS)
def test_a_float_is_used_exactly_if_it_keeps_the_value(text):
    is_kept = Decimal(repr(float(text))) == Decimal(text)
    assert isinstance(float_if_exact(text), float) == is_kept
    assert Decimal(dumps(float_if_exact(text))) == Decimal(text)


def test_other_objects_are_rejected():
    with pytest.raises(TypeError, match="set is not JSON serializable"):
        dumps([Number("1.0"), set()])
