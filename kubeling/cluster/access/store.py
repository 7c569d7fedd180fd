"""A client of the built-in store of a cluster on this machine, for a user's program."""

import os
from pathlib import Path

from kcore.env import Env
from kcore.network.tls import BadCertificate, Identity
from kstore.client import StoreClient
from kstore.errors import Unreachable
from kubeling.cluster.directory import projects
from kubeling.cluster.errors import ClusterError
from kubeling.cluster.plan import STORE_CLIENT
from kubeling.cluster.settings.layout import Layout


def connect_to_cluster(data_dir: str | os.PathLike[str], *, deadline_s: float = 5.0) -> StoreClient:
    """A client for `async with`, with the addresses and certificates of the cluster in `data_dir`. Raises Unreachable.

    It only reads that directory.
    """
    env = Env.real()
    data = projects.data_of(Path(data_dir), env).absolute()
    try:
        layout = Layout.load(data, env)
    except (ClusterError, OSError) as e:
        raise Unreachable(f'the cluster in {data} cannot be read: {e}') from None
    if layout is None:
        raise Unreachable(f'there is no cluster in {data}: name the --data-dir of one, such as .kubeling')
    if layout.settings.storage or not layout.settings.stores:
        raise Unreachable(f'{data} has no member of the built-in store')
    pair = (layout.pki / f'{STORE_CLIENT.name}.crt', layout.pki / f'{STORE_CLIENT.name}.key')
    identity = Identity(env, pair, (layout.pki / 'store-ca.crt',))
    try:
        identity.client()
    except BadCertificate as e:
        raise Unreachable(f"the store wants a client certificate, and the cluster's cannot be used: {e}") from None
    endpoints = [layout.address('store', n) for n in range(1, layout.settings.stores + 1)]
    return StoreClient(endpoints, env, tls=identity.client, deadline_s=deadline_s, discover=layout.has_peers)
