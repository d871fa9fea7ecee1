"""The worker, which claims tasks, renews their leases and reports their results."""
