"""The removal of queues that nothing uses any more."""
