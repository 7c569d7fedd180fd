"""Long runs on real processes: `soak`, `churn`, `everyday` and `lease_load`. tests/README.md has their commands."""
