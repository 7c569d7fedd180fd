"""The error of all operations on a cluster."""


class ClusterError(Exception):
    """A cluster command failed. The message is one sentence for the user."""

    exit_code = 1
