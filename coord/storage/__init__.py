"""What is kept on disk: the write-ahead log, large values and backup files."""
