"""What happens while a worker runs a task: leases, retries, suspension and spending."""
