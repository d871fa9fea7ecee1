"""Faults that a node can only see by comparing itself with its peers: a slow disk, a blocked client
port and a wrong clock. No safety rule of Raft depends on these measurements."""
