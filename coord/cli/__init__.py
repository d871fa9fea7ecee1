"""The `coord` command.

This module comes first, because the way in which gRPC waits for the network, and what it logs, have
to be chosen before it is imported."""

from coord.common.grpc_io import disable_fork_support, keep_quiet, poll_in_place

poll_in_place()
keep_quiet()
disable_fork_support()
