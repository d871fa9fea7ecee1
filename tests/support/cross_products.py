"""Cross products of parameters that are too expensive to run in full for every commit."""

import itertools

import pytest


def sampled(*axes: pytest.MarkDecorator) -> pytest.MarkDecorator:
    """Combine `parametrize` marks, as stacking them would. The fewest combinations that contain
    every value of every axis run always, and the others only with `--long`.

    Use it only for independent axes: one particular combination may not run in CI."""
    names = [[one.args[0]] if isinstance(one.args[0], str) else one.args[0] for one in axes]
    assert not any(hasattr(one, "marks") for axis in axes for one in axis.args[1]), "use no param()"
    rows = [
        [value if len(own) > 1 else (value,) for value in axis.args[1]]
        for own, axis in zip(names, axes, strict=True)
    ]
    sizes = [len(one) for one in rows]
    # Every second axis shifts by one after each round, so that axes of equal size get out of step.
    sample = {
        tuple((n + n // size * (place % 2)) % size for place, size in enumerate(sizes))
        for n in range(max(sizes))
    }
    cases = [
        pytest.param(
            *(value for own, index in zip(rows, indices, strict=True) for value in own[index]),
            marks=() if indices in sample else pytest.mark.long,
        )
        for indices in itertools.product(*map(range, sizes))
    ]
    indirect = [axis.args[0] for axis in axes if axis.kwargs.get("indirect")]
    return pytest.mark.parametrize(list(itertools.chain(*names)), cases, indirect=indirect)
