"""The profile `raft`: elections, membership changes and rebuilds, without workloads."""
