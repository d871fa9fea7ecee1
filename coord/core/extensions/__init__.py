"""Extended retention: failed runs stay retryable for as long as there is room for them."""
