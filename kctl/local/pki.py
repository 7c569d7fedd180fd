"""A supervisor of release 0.2.1 with a single process imports this to restart a store member or renew certificates."""

from kubeling.cluster.pki.certificates import Authority

__all__ = ['Authority']
