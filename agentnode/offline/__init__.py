"""Replay without a worker: `agentnode replay`, `agentnode check` and `coord.testing.replay`."""
