"""The commands of the workflow domain."""
