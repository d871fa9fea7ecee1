"""What a leader does for schedules outside the state machine."""
