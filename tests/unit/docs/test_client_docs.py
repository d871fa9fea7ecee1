"""docs/reference/client.md describes the client there is."""

from __future__ import annotations

import inspect

import pytest

import coord.client
from coord.client.transport.errors import CoordError
from scripts.lib.gen_client_docs import SERVICES, methods_of, page


@pytest.mark.parametrize("kind", SERVICES.values(), ids=lambda kind: kind.__name__)
def test_every_method_says_what_it_does(kind: type) -> None:
    found = list(methods_of(kind))
    assert found
    for name, function, _ in found:
        assert inspect.getdoc(function), f"{kind.__name__}.{name}"


@pytest.mark.slow
def test_every_value_and_error_is_described() -> None:
    text = page()
    for name in coord.client.__all__:
        kind = getattr(coord.client, name)
        if inspect.isclass(kind) and kind is not CoordError:
            assert f"`{name}`" in text, name
            assert inspect.getdoc(kind), name
