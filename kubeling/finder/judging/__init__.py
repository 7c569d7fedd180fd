"""Plans faults, and judges recorded runs. Pure."""
