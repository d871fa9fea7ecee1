"""The worker, which claims tasks, renews their leases and reports their results."""

from typing import TYPE_CHECKING

from coord.common.moved import former_names

if not TYPE_CHECKING:  # type checkers would accept every name
    __getattr__ = former_names(__name__)
