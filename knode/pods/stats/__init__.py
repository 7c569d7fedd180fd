"""Samples the resource usage of the node, its pods and their containers, and serves it, as cAdvisor does."""
