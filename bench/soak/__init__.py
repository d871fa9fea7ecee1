"""A soak test: a small deployment does varied work for an hour, and must leave nothing behind.

`run` starts the processes, restarts the nodes once and samples memory. `load` is the client
process. It repeats the `activities` under new names, and uses locks across the restart (`outage`).
The workers run `bench.apps.soak_app`. `verdict` decides whether the run has passed.
"""
