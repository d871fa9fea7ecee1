"""The conformance suite, which judges a worker in any language: docs/reference/conformance.md.

The worker's handlers report to a `Ledger` and wait for its answer, so a check knows exactly where a
handler is when it injects a fault. `Trial` has the operations from which checks are written, and
`run_suite` runs them.
"""
