"""`kctl chaos`: faults for a running cluster, and runs that judge it under them. `scripts/chaos` builds on this."""
