"""Reads what a search is given: the manifests, the samples and the scenario."""
