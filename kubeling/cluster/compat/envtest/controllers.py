"""What `--with` adds to envtest's API server. It runs in the server's process, and so ends with it."""

import asyncio
from functools import partial
from pathlib import Path
from typing import Any

from kapi import addons, app
from kapi.config import ApiConfig
from kcontrol import manager
from kcontrol.config import ControlConfig
from kcore import tasks
from kcore.contracts.pace import KUBERNETES_PACE, NAMESPACE
from kcore.contracts.private import CLUSTER_CIDRS, default_ranges
from kcore.env import Env
from kcore.ip import families_of
from kcore.process import Ready
from knode.fleet import simulator
from knode.fleet.config import FleetConfig
from kubeling.cluster.pki.certificates import Authority
from kubeling.cluster.pki.credentials import Leaf, kubeconfig
from kubeling.cluster.plan import MANAGER, SCHEDULER, SIMULATOR
from kubeling.cluster.supervisor.hosting import ComponentTask, stop_in_stages

COLLECTORS = ('gc', 'namespace', 'pvcprotection', 'pvprotection', 'vacprotection')
"""The controllers of `gc`. The last three remove finalizers that admission adds, and that would keep a namespace."""
NODES = 3
PODS_PER_NODE = 250


class Controllers:
    """The controllers that `kctl envtest --with` runs beside the API server.

    Their certificates come from an authority of ours, because envtest does not share its key.
    """

    def __init__(self, switch: str, api: ApiConfig, folder: Path, env: Env) -> None:
        """Write the controllers' credentials to `folder`. Raises OSError."""
        authority = Authority(folder, env)
        trusted = folder / 'client-ca.crt'
        pods = switch == 'pods'
        env.disk.replace(trusted, env.disk.read(api.client_ca) + b'\n' + authority.certificate_pem, sync=False)

        def credentials(leaf: Leaf) -> Path:
            path = folder / f'{leaf.name}.kubeconfig'
            server = f'https://{api.listen}'
            text = kubeconfig([server], env.disk.read(api.tls_cert), *authority.issue(leaf), leaf.user)
            env.disk.replace(path, text, sync=False)
            return path

        changes: dict[str, Any] = {'client_ca': trusted}
        if pods:  # the default StorageClass; the CRDs of the other add-ons would collide with a suite's own
            changes |= {'addons': True, 'disable_addons': tuple(name for name in addons.names() if name != 'storage')}
        self.api = api.model_copy(update=changes)
        """The API server's settings, changed so that it trusts the controllers' certificates."""
        families = families_of(api.service_cidr)
        control: dict[str, Any] = {
            'kubeconfig': credentials(MANAGER),
            'scheduler_kubeconfig': credentials(SCHEDULER),
            'identity': 'envtest',
            'controllers': COLLECTORS if switch == 'gc' else ('*',),
            'scheduler': pods,
            'pace': api.pace,
            # Gomega's `Eventually` waits for only 1 s by default.
            'namespace_deletion_delay_s': NAMESPACE.seconds if api.pace == KUBERNETES_PACE else 0,
            'cluster_cidr': default_ranges(CLUSTER_CIDRS, families),
            'cluster_signing_cert_file': authority.file,
            'cluster_signing_key_file': folder / 'ca.key',
        }
        fleet: dict[str, Any] = {
            'kubeconfig': credentials(SIMULATOR),
            'nodes': NODES,
            'pods': PODS_PER_NODE,
            'ip_families': [family.name for family in families],
        }
        self._manager = ControlConfig(**control)
        self._fleet = FleetConfig(**fleet) if pods else None

    async def run_with_server(self, config: ApiConfig, env: Env, ready: Ready) -> None:
        """Run until cancelled. The controllers stop first, because they need the server to give up their leases."""
        server = ComponentTask('API server')
        clients = ComponentTask('controllers')
        runs = [
            server.start(partial(app.run, config, env, server.ready.set)),
            clients.start(partial(self._run, server.ready, env, ready)),
        ]
        try:
            await asyncio.wait(runs, return_when=asyncio.FIRST_COMPLETED)
        finally:
            await stop_in_stages([[clients], [server]])
            await tasks.stop(*runs)  # raises what they have failed with

    async def _run(self, serving: asyncio.Event, env: Env, ready: Ready) -> None:
        await serving.wait()
        async with asyncio.TaskGroup() as group:
            tasks.start_essential(group, 'manager', manager.run(self._manager, env, ready))
            if self._fleet is not None:
                tasks.start_essential(group, 'simulator', simulator.run(self._fleet, env, ready))
