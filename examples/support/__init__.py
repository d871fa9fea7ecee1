"""Customer support that survives killed processes: `scripts/example support`.

`agents` defines the tasks and the workflow. `customers` generates the load and the failures.
"""
