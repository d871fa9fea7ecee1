"""The subcommands of `chaos`: one module each, with `register(app)`.

gRPC logs the connections that faults break. It has to be silenced before it is imported.
"""

from coord.common.grpc_io import keep_quiet

keep_quiet()
