"""Announces the cluster's own registry where tools such as Tilt look for one. Source: KEP-1755."""

from collections.abc import Callable

from kclient.api import Client
from kclient.errors import ClientError, NotFound
from kcore.contracts.registry import FOLDER, HOSTING_CONFIGMAP, HOSTING_KEY, HOSTING_NAMESPACE
from kcore.env import Env
from kcore.meta.gvk import CONFIGMAPS
from kcore.meta.objects import labels_of
from kubeling.cluster.settings.layout import Layout

MANAGED_BY = 'app.kubernetes.io/managed-by', 'kubeling'


async def announce(layout: Layout, client: Client, env: Env, say: Callable[[str], None]) -> None:
    """Write the ConfigMap, or delete the one that an earlier start has written.

    A failure is only reported: a webhook whose pod has not started yet may refuse the write.
    """
    if layout.settings.registry or env.disk.exists(layout.data / 'images' / FOLDER):
        try:
            await publish(client, layout.registry_host if layout.settings.registry else '')
        except ClientError as e:
            say(f'! The ConfigMap {HOSTING_NAMESPACE}/{HOSTING_CONFIGMAP} was not updated: {e}')


async def publish(client: Client, host: str) -> None:
    """Make the ConfigMap name this host. Without a host, delete it unless it is the user's. Raises ClientError."""
    data = {HOSTING_KEY: f'host: "{host}"\n'}
    try:
        found = await client.get(CONFIGMAPS, HOSTING_CONFIGMAP, HOSTING_NAMESPACE)
    except NotFound:
        found = {'metadata': {}}
    if not host:
        if MANAGED_BY in labels_of(found).items():
            await client.delete(CONFIGMAPS, HOSTING_CONFIGMAP, HOSTING_NAMESPACE)
    elif found.get('data') != data:
        metadata = {'name': HOSTING_CONFIGMAP, 'namespace': HOSTING_NAMESPACE, 'labels': dict([MANAGED_BY])}
        wanted = {'apiVersion': 'v1', 'kind': 'ConfigMap', 'metadata': metadata, 'data': data}
        await client.patch(
            CONFIGMAPS, HOSTING_CONFIGMAP, wanted, HOSTING_NAMESPACE, kind='apply', field_manager='kctl', force=True
        )
