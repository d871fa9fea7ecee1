"""The conversion of large inline values to references."""
