"""A Raft-replicated coordination store for agents. Programs start with `coord.client`."""

import sys

from coord.common.moved import MovedModules

# It goes first: the path finder would load `coord.rpc.gen.task_pb2` as a second copy.
sys.meta_path.insert(0, MovedModules())
