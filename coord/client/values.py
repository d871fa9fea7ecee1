"""Values as bytes."""

from __future__ import annotations

import json


def data_of(value: object) -> bytes:
    """Return bytes as they are, and anything else as JSON. Raises TypeError or ValueError if it has
    no JSON, or if a model or dataclass in it would not arrive equal."""
    return value if isinstance(value, bytes) else json_of(value, exact=True)


def json_of(value: object, *, exact: bool) -> bytes:
    """Return a value as JSON. Unless it has to be `exact`, models have their usual JSON form, in
    which secrets are masked."""
    try:
        return json.dumps(value, allow_nan=False).encode()
    except TypeError:
        # Imported here because they load pydantic, which plain data does not need.
        from coord.client.serializer import plain, typed

    try:
        return typed.write_by_class(value) if exact else plain.plain_json(value)
    except plain.FieldError as error:
        raise TypeError(str(error)) from None
