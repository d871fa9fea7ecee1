"""The Raft replica. It performs no I/O, so the simulator runs it unchanged."""
