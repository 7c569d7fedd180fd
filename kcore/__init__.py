"""Foundation of Kubeling. It imports no component of the cluster.

- `env` gives a component its clock, randomness, disk, network and processes. `sim` simulates them.
- `network` has HTTP and TLS.
- `meta` is Kubernetes' API machinery, and `contracts` is what our components agree on.
- `features` says what holds in each release of Kubernetes.
- `settings` reads a process's flags and environment.
- `allocator` finds the devices for ResourceClaims.
- `cel` is the Common Expression Language, and `logql` is the query language of the log store.
- Each file beside them is one small tool, such as `tasks` or `log`.
"""

__version__ = '0.10.0.dev0'


def __getattr__(name: str) -> str:
    """Load `KUBERNETES`, the version of a new cluster, on first use.

    A pod's shim imports this file but never needs it.
    """
    if name != 'KUBERNETES':
        raise AttributeError(f'module {__name__!r} has no attribute {name!r}')
    from kcore.features.table import NEWEST, RELEASES  # noqa: PLC0415

    return RELEASES[NEWEST]
