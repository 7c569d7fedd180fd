"""The configuration that every pod has: its ServiceAccount's token and the API server's address.

Source: client-go rest/config.go, InClusterConfig.
"""

import os
from pathlib import Path

from kclient.kubeconfig import ClientConfig, Origin
from kcore.env import Env
from kcore.ip import join_address

ACCOUNT = Path('/var/run/secrets/kubernetes.io/serviceaccount')


def in_cluster(env: Env, account: Path = ACCOUNT) -> ClientConfig | None:
    """The configuration of the pod's ServiceAccount; None outside of pods. The token is read anew when it changes."""
    host = os.environ.get('KUBERNETES_SERVICE_HOST')
    port = os.environ.get('KUBERNETES_SERVICE_PORT')
    files = {name: account / name for name in ('token', 'ca.crt', 'namespace')}
    if not host or not port or not env.disk.exists(files['token']):
        return None
    held = {file: env.disk.read(file) for file in files.values() if env.disk.exists(file)}
    return ClientConfig(
        servers=(f'https://{join_address(host, port)}',),
        ca_data=held.get(files['ca.crt']),
        token=held[files['token']].decode().strip(),
        namespace=held.get(files['namespace'], b'').decode().strip() or 'default',
        origin=Origin(account, tuple(held.items()), lambda: in_cluster(env, account), token_file=files['token']),
    )
