"""Kubeling in the place of other programs: kind, and the programs of envtest."""
