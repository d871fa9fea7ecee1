"""What a strict run notices about the threads of a plain handler."""
