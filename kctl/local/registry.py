"""Announces the cluster's own registry (`kctl.registry`) where tools such as Tilt look for one. Source: KEP-1755."""

from __future__ import annotations

from contextlib import suppress

from kclient.api import Client
from kclient.errors import NotFound
from kcore.contracts.registry import FOLDER, KEY, NAME, NAMESPACE
from kcore.env import Env
from kcore.meta.gvk import CONFIGMAPS
from kcore.meta.objects import labels_of
from kctl.local.layout import Layout

MANAGED_BY = 'app.kubernetes.io/managed-by', 'kubeling'


async def announce(layout: Layout, client: Client, env: Env) -> None:
    """Write the ConfigMap, or delete the one that an earlier start has written. Raises ClientError."""
    if layout.registry:
        metadata = {'name': NAME, 'namespace': NAMESPACE, 'labels': dict([MANAGED_BY])}
        data = {KEY: f'host: "{layout.registry_host}"\n'}
        wanted = {'apiVersion': 'v1', 'kind': 'ConfigMap', 'metadata': metadata, 'data': data}
        await client.patch(CONFIGMAPS, NAME, wanted, NAMESPACE, kind='apply', field_manager='kctl', force=True)
    elif env.disk.exists(layout.data / 'images' / FOLDER):
        with suppress(NotFound):
            if MANAGED_BY in labels_of(await client.get(CONFIGMAPS, NAME, NAMESPACE)).items():
                await client.delete(CONFIGMAPS, NAME, NAMESPACE)
