"""Default values distinguish step functions that share their code."""

from agentnode.replay.default.hints import Describer


def state_of(function):
    return Describer().function(function, ())[1]


def test_cached_descriptions_equal_those_computed_for_each_call():
    values = [1, True, 1.0, "1", b"1", None, [1]]
    cached = [state_of(lambda x=value: x) for value in values]
    assert cached == [state_of(lambda *, x=value: x) for value in values]
    assert len(set(cached)) == len(values)


def test_a_mutable_default_is_described_again_in_each_run():
    items = []

    def step(given=items):
        return given

    before = state_of(step)
    items.append(1)
    assert state_of(step) != before
