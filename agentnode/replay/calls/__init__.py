"""One module for each kind of durable call. Each asks the run for its record, or makes one."""
