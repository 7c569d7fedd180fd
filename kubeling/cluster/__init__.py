"""Clusters of real processes, on one machine and on several. This package is internal."""
