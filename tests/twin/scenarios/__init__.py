"""Scenarios for the controllers and the scheduler, played on two control planes that have no real nodes."""
