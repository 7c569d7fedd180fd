"""The errors of operations on a cluster."""


class ClusterError(Exception):
    """A cluster command failed. The message is one sentence for the user."""

    exit_code = 1


class LeftRunning(ClusterError):
    """A start failed for a cause that can only be removed through the API, so the cluster keeps running."""
