"""Removes the worker's secrets from the exception of a call, and from its record.

A replay raises what was recorded. So the first execution must see the masked exception too, or a
handler that passes its text on would make another call in a replay."""

from __future__ import annotations

import base64
import os
from contextlib import suppress
from typing import Any

from agentnode.base.masking import Masks
from agentnode.replay.journal import inert
from agentnode.replay.journal.exception_data import as_data, restore
from agentnode.replay.journal.exceptions import attributes_of, chain_of


def mask_in_place(error: BaseException, masks: Masks) -> None:
    """Replace the arguments and attributes of an exception and its causes with masked copies, as
    far as they are plain data. Other objects, such as a client, may still be in use."""
    for one in chain_of(error):
        with suppress(Exception):  # it is any exception of the user
            for name, value in {**attributes_of(one), "args": one.args}.items():
                if (copy := _masked_value(value, masks)) is not value:
                    with suppress(AttributeError):  # it is read-only
                        inert.store(one, name, copy)


def _masked_value(value: Any, masks: Masks) -> Any:
    kind = type(value)
    if kind is list or kind is tuple:
        items = [_masked_value(one, masks) for one in value]
        is_same = all(one is other for one, other in zip(items, value, strict=True))
        return value if is_same else kind(items)
    with suppress(TypeError, ValueError, RuntimeError):  # it is not plain data
        if (data := masked_record(found := as_data(value), masks)) != found:
            return restore(data, "", _unreadable)
    return value


def _unreadable(name: str) -> Any:
    raise ValueError(name)


def masked_record(data: Any, masks: Masks) -> Any:
    """Return a masked copy of an exception's record, or of a part of it."""
    match data:
        case str():
            return masks.apply(data)
        case list():
            return [masked_record(one, masks) for one in data]
        case dict():
            found = {masks.apply(key): masked_record(one, masks) for key, one in data.items()}
            with suppress(KeyError, TypeError, ValueError):  # these are not encoded bytes
                text = os.fsdecode(base64.b64decode(data["bytes"], validate=True))
                if masks.names_in(text):
                    found["bytes"] = base64.b64encode(os.fsencode(masks.apply(text))).decode()
            return found
    return data
