"""PySyncObj as published, in real processes.

Each node has the library's own TCP transport, journal and vote file, and a small key-value service
in front of it, as a user would write one. None of the product's fixes is here. `chaos selftest`
runs it under faults and expects the checkers to find violations. `chaos.sim.nodes.stock` does the
same in virtual time.
"""
