"""The twin of the controllers on generated cases. docs/evidence/twin.md has the method."""
