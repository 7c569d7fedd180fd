"""The objects that scripts expect in a cluster of kind. They are created once, and belong to the user afterwards.

The workloads are real, so they can be awaited and restarted. Their pods have no process: each shows the status and the
log of the component that does its work. See `kcore.contracts.components.package_behind`.
"""

from collections.abc import Collection
from typing import NamedTuple

from kclient.api import Client
from kclient.blocking.grants import PUBLIC_INFO
from kclient.blocking.jointokens import public_kubeconfig
from kclient.errors import NotFound
from kcontrol.kinds import DAEMONSETS, STORAGECLASSES
from kcore.contracts.clusterdns import CLUSTER_DOMAIN
from kcore.contracts.components import BUILT_IN_IMAGE, STORAGE_NAMESPACE
from kcore.contracts.localvolumes import LOCAL_PATH
from kcore.contracts.programs import ENFORCE_LABEL
from kcore.meta.gvk import CONFIGMAPS, DEPLOYMENTS, NAMESPACES, SERVICEACCOUNTS, Resource
from kcore.meta.objects import Obj, annotations_of, name_of, status_of
from kubeling.cluster.compat.kind.kubeconfig import internal_url
from kubeling.cluster.reports.waiting import Watcher
from kubeling.cluster.settings.layout import Layout

SYSTEM = 'kube-system'


class Workload(NamedTuple):
    resource: Resource
    namespace: str
    labels: dict[str, str]
    package: str
    """The package of the component that does the work."""


WORKLOADS = {
    'coredns': Workload(DEPLOYMENTS, SYSTEM, {'k8s-app': 'kube-dns'}, 'knode'),
    'kube-proxy': Workload(DAEMONSETS, SYSTEM, {'k8s-app': 'kube-proxy'}, 'knode'),
    'kindnet': Workload(DAEMONSETS, SYSTEM, {'app': 'kindnet', 'k8s-app': 'kindnet'}, 'knode'),
    'local-path-provisioner': Workload(DEPLOYMENTS, STORAGE_NAMESPACE, {'app': 'local-path-provisioner'}, 'kcontrol'),
}


async def install(watcher: Watcher, layout: Layout, without: Collection[str]) -> None:
    """Create the objects, and wait for their pods. Raises ClusterError, ClientError."""
    client = watcher.client
    # Unlike kind's provisioner, ours has the host's network, which a cluster-wide Pod Security level would refuse.
    await client.create(NAMESPACES, {'metadata': {'name': STORAGE_NAMESPACE, 'labels': {ENFORCE_LABEL: 'privileged'}}})
    await _publish_cluster_info(client, layout)
    await _rename_provisioner(client)
    await _name_domain(client, layout.settings.cluster_domain)
    for name, workload in WORKLOADS.items():
        if name not in without:
            await client.create(SERVICEACCOUNTS, {'metadata': {'name': name, 'namespace': workload.namespace}})
            await client.create(workload.resource, _manifest(name, workload, layout.node_name(1)))
    hint = f'see the logs; a default level of Pod Security must exempt {SYSTEM}'
    for resource in (DEPLOYMENTS, DAEMONSETS):
        await watcher.until(
            f"kind's {resource.kind}s", resource, lambda found: all(map(_is_available, found)), hint=hint
        )


def _is_available(workload: Obj) -> bool:
    status = status_of(workload)
    return bool(
        status.get('availableReplicas') or (status.get('numberAvailable') and not status.get('numberUnavailable'))
    )


def _manifest(name: str, workload: Workload, first_node: str) -> Obj:
    pod: Obj = {
        'containers': [{'name': name, 'image': BUILT_IN_IMAGE + workload.package}],
        'hostNetwork': True,
        'serviceAccountName': name,
        'priorityClassName': 'system-node-critical',
        'tolerations': [{'operator': 'Exists'}],
    }
    if workload.resource is DEPLOYMENTS:  # only this node knows the state of the control plane
        pod['nodeName'] = first_node
    template = {'metadata': {'labels': workload.labels}, 'spec': pod}
    return {
        'metadata': {'name': name, 'namespace': workload.namespace, 'labels': workload.labels},
        'spec': {'selector': {'matchLabels': workload.labels}, 'template': template},
    }


async def _publish_cluster_info(client: Client, layout: Layout) -> None:
    data = {'kubeconfig': public_kubeconfig([internal_url(layout)], client.config.ca_data)}
    await client.create(CONFIGMAPS, {'metadata': {'name': 'cluster-info', 'namespace': 'kube-public'}, 'data': data})
    for resource, obj in PUBLIC_INFO:
        await client.create(resource, obj)


async def _rename_provisioner(client: Client) -> None:
    """Give the default class the name of kind's provisioner, which only a new object can get."""
    try:
        found = await client.get(STORAGECLASSES, 'standard')
    except NotFound:  # the add-on is turned off
        return
    await client.delete(STORAGECLASSES, name_of(found))
    metadata = {'name': name_of(found), 'annotations': annotations_of(found)}
    await client.create(STORAGECLASSES, found | {'metadata': metadata, 'provisioner': LOCAL_PATH})


async def _name_domain(client: Client, domain: str) -> None:
    """Put the cluster's domain into the Corefile, where scripts look for it."""
    if domain == CLUSTER_DOMAIN:
        return
    for found in (await client.list(CONFIGMAPS, SYSTEM, field_selector='metadata.name=coredns')).items:
        found['data']['Corefile'] = found['data']['Corefile'].replace(CLUSTER_DOMAIN, domain)
        await client.update(CONFIGMAPS, found)
