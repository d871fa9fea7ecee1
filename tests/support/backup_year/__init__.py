"""A seeded year of backups on virtual time: `python -m tests.support.backup_year 0:20`.

The backup jobs, the S3 destination, the state machine and `backup create --from` are the product's.
Raft (`cluster`) and S3 (`bucket`) are simulated. `year` draws the events, and `judge` compares what
a restore gives with a ledger of what each cluster did."""
