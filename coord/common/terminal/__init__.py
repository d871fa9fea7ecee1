"""The parts that all commands of this project share at a terminal: errors, numbers, tables and
words.

The package is a leaf, and knows nothing of clusters."""
