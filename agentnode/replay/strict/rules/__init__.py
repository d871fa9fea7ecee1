"""The parts of `StrictRun`, each with the rules of one subject."""
