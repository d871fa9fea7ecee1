"""A node's Prometheus metrics.

`node`, `requests` and `cluster` declare the metrics that need no user-chosen names, and `named`
those of queues, workflows and limits. `exporter` collects them for a scrape."""
