"""What a leader does for workflows outside the state machine."""
