"""Extended retention: failed runs and idempotency keys stay for as long as there is room."""
