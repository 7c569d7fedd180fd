"""Free ports for a test's servers, and for a whole cluster."""

import contextlib
import sys
from collections.abc import Iterator
from pathlib import Path

from kcore.env import Env
from kubeling.cluster.directory.claims import claims
from kubeling.cluster.settings.layout import Layout
from kubeling.cluster.settings.model import ClusterSettings
from kubeling.localstore.ports import free_port, free_ports, is_unused, reserve

__all__ = ['free_port', 'free_ports', 'port_base']
PORT_BASES = range(25_500, 22_400, -100)
"""A port base for each block of addresses but the default one. Clusters that choose for themselves count upwards."""


def _has_no_cluster(base: int) -> bool:
    layout = Layout(Path(), ClusterSettings(port_base=base))
    if layout.block in {claim.block for claim in claims(Env.real())}:
        return False
    owners = ('api', 'store', 'node') if sys.platform == 'linux' else ('api', 'store')
    return all(is_unused(layout.address(owner, 1)) for owner in owners)


@contextlib.contextmanager
def port_base() -> Iterator[int]:
    """A `--port-base` for a whole cluster: a hundred ports and a block of addresses, reserved inside the `with`."""
    for base in PORT_BASES:
        lock = reserve(f'base-{base}', base)
        if lock:
            with lock:
                if _has_no_cluster(base):
                    yield base
                    return
    raise AssertionError('all blocks of addresses are in use')
