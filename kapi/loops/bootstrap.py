"""The default objects of a cluster: system namespaces, the Service `default/kubernetes`, RBAC policy, flow control.

Every API server writes the missing ones at its start, so an existing cluster gets those of a new release.
Source: pkg/controlplane/controller/{systemnamespaces,kubernetesservice,legacytokentracking}, and the post-start hooks
in pkg/registry/{rbac,scheduling,flowcontrol}/rest.
"""

from __future__ import annotations

import asyncio
from functools import partial
from typing import NoReturn

import structlog

from kapi.authz import policy
from kapi.authz.reconcile import mended
from kapi.errors import InvalidObject
from kapi.flow import defaults as flow_defaults
from kapi.flow.objects import updated
from kapi.kinds.core import configmap, namespace, service
from kapi.kinds.flowcontrol import flowschema, prioritylevelconfiguration
from kapi.kinds.rbac import clusterrole, clusterrolebinding
from kapi.loops.triggers import every
from kapi.registry.own import OwnWrites
from kcore.meta.tokensecrets import SINCE, TRACKING, day

log = structlog.get_logger('kapi.bootstrap')

NAMESPACES = ('default', 'kube-system', 'kube-public', 'kube-node-lease')
RESTORE_S = 10.0
"""A deleted default object is back within this time. As upstream, RBAC policy is restored only at a start."""
CLAIM_TRIES, CLAIM_RETRY_S = 50, 0.1
"""How long another server may hold the claim of the Service's address before it creates the Service."""
API_PORT = 443
LABELS = {'component': 'apiserver', 'provider': 'kubernetes'}


async def ensure_defaults(own: OwnWrites, service_ip: str) -> None:
    """Raises StorageUnavailable."""
    await _restore(own, service_ip)
    await asyncio.gather(
        *(own.reconcile(clusterrole.KIND, o, mended) for o in policy.cluster_roles()),
        *(own.reconcile(clusterrolebinding.KIND, o, mended) for o in policy.cluster_role_bindings()),
    )


async def keep(own: OwnWrites, service_ip: str) -> NoReturn:
    await every(RESTORE_S, 'defaults', partial(_restore, own, service_ip))


async def _restore(own: OwnWrites, service_ip: str) -> None:
    for name in NAMESPACES:
        await own.ensure(namespace.KIND, {'metadata': {'name': name}})
    tracking = {'metadata': {'namespace': 'kube-system', 'name': TRACKING}, 'data': {SINCE: day(own.clock.wall())}}
    await own.ensure(configmap.KIND, tracking)
    await ensure_flows(own)
    await _ensure_service(own, service_ip)


async def ensure_flows(own: OwnWrites) -> None:
    """Levels come first, so that no schema refers to a missing one."""
    await asyncio.gather(*(own.reconcile(prioritylevelconfiguration.KIND, o, updated) for o in flow_defaults.LEVELS))
    await asyncio.gather(*(own.reconcile(flowschema.KIND, o, updated) for o in flow_defaults.SCHEMAS))


async def _ensure_service(own: OwnWrites, ip: str) -> None:
    port = {'name': 'https', 'port': API_PORT, 'protocol': 'TCP', 'targetPort': API_PORT}
    wanted = {
        'metadata': {'namespace': 'default', 'name': 'kubernetes', 'labels': LABELS},
        'spec': {'type': 'ClusterIP', 'clusterIP': ip, 'ports': [port]},
    }
    for _ in range(CLAIM_TRIES):
        try:
            await own.ensure(service.KIND, wanted)
            return
        except InvalidObject as e:
            log.info('the address of the API is being claimed by another server', err=str(e))
        await asyncio.sleep(CLAIM_RETRY_S)
        await own.cache.fresh()
    await own.ensure(service.KIND, wanted)
