"""The supervisors, which start a cluster's components and keep them running."""
