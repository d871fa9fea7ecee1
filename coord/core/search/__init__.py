"""Finding tasks and workflows by a filter, for listings and bulk actions."""
