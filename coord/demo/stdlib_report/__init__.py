"""A report with figures about the Python standard library, which a fleet of agents computes.

For each module, one task parses it and computes its figures. For each package, one task adds them
up. One task writes the report. `single_process` computes the same report without a cluster, so that
the two can be compared byte by byte."""
