"""Upgrades the add-ons of a running API server."""

from kapi.loops.addons import AddonInstaller
from kcore.meta.gvk import CONFIGMAPS


async def start_again(plane):
    """Do what the API server of another release does at its start."""
    server = plane.server
    record = await plane.admin.get(CONFIGMAPS, 'kubeling-addons', 'kube-system')
    await plane.admin.update(CONFIGMAPS, record | {'data': {k: f'old{v}' for k, v in record['data'].items()}})
    await AddonInstaller(
        server.own.of_additions(), server.catalog, server.custom, ['gateway', 'ingress', 'storage']
    ).install()
    await server.bootstrap()
