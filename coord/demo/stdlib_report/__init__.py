"""A report of code metrics for the Python standard library, computed by a fleet of workers.

One task per module computes its metrics, one task per package sums them, and a final task writes
the report. `single_process` computes the same report without a cluster, so that the two can be
compared byte for byte."""
