"""The default objects of a cluster: system namespaces, the Service `kubernetes` and its range, RBAC, flow control.

Every API server writes the missing ones at its start, so an existing cluster gets those of a new release.
Source: pkg/controlplane/controller/{systemnamespaces,kubernetesservice,legacytokentracking}, and the post-start hooks
in pkg/registry/{rbac,scheduling,flowcontrol}/rest.

Irreversible: the default ServiceCIDR and its finalizer are deleted by the server's flag, conditional on the uid.
"""

import asyncio
from collections.abc import AsyncIterator, Awaitable
from contextlib import asynccontextmanager
from typing import NoReturn

import structlog

from kapi.authz import policy
from kapi.authz.reconcile import add_missing_defaults
from kapi.errors import ApiError, InvalidObject
from kapi.flow import defaults as flow_defaults
from kapi.flow.objects import with_default_spec
from kapi.kinds.core import configmap, namespace, service
from kapi.kinds.flowcontrol import flowschema, prioritylevelconfiguration
from kapi.kinds.networking import servicecidr
from kapi.kinds.rbac import clusterrole, clusterrolebinding, role, rolebinding
from kapi.kinds.scheduling import priorityclass
from kapi.loops.triggers import every
from kapi.registry.addresses import ServiceAddresses
from kapi.registry.own import OwnWrites
from kcore.contracts.serviceranges import OWN_RANGE
from kcore.contracts.tokensecrets import TRACKING_CONFIGMAP, TRACKING_SINCE_KEY, format_day
from kcore.meta.objects import Obj, annotations_of, name_of, set_condition, status_of

log = structlog.get_logger('kapi.bootstrap')

NAMESPACES = ('default', 'kube-system', 'kube-public', 'kube-node-lease')
RESTORE_S = 10.0
"""A deleted default object is back within this time. As upstream, RBAC policy is restored only at a start."""
CLAIM_TRIES = 50
"""The most attempts to create the Service while another server holds the claim of its address."""
CLAIM_RETRY_S = 0.1
"""The pause between two attempts to claim the Service's address."""
WEBHOOK_WAIT_S = 10.0
"""How long webhooks may delay the start of an API server."""
WEBHOOK_PREFIXES = (
    '/registry/admissionregistration.k8s.io/mutatingwebhookconfigurations/',
    '/registry/admissionregistration.k8s.io/validatingwebhookconfigurations/',
)
API_PORT = 443
LABELS = {'component': 'apiserver', 'provider': 'kubernetes'}
RBAC_KINDS = {m.KIND.resource.kind: m.KIND for m in (clusterrole, clusterrolebinding, role, rolebinding)}
PRIORITY_CLASSES: tuple[Obj, ...] = tuple(
    {'metadata': {'name': name}, 'value': priorityclass.SYSTEM_CLASSES[name], 'description': text}
    for name, text in (
        ('system-cluster-critical', 'For system pods that the cluster needs on any node.'),
        ('system-node-critical', 'For system pods that must stay on their node.'),
    )
)


class Defaults:
    def __init__(self, own: OwnWrites, addresses: ServiceAddresses) -> None:
        self._own = own
        self._addresses = addresses
        self.policy_is_complete = False

    async def run(self) -> NoReturn:
        await every(RESTORE_S, 'defaults', self.ensure)

    @asynccontextmanager
    async def startup_deadline(self) -> AsyncIterator[None]:
        """End the block after WEBHOOK_WAIT_S if the cluster has webhooks, since each write may wait for one that hangs.

        The control loops write what is left.
        """
        has_webhooks = any(self._own.cache.resource(prefix).entries for prefix in WEBHOOK_PREFIXES)
        try:
            async with asyncio.timeout(WEBHOOK_WAIT_S if has_webhooks else None):
                yield
        except TimeoutError:
            log.warning('default objects took too long and will be written later')

    async def ensure(self) -> None:
        """Create the missing default objects. Raises StorageUnavailable."""
        own = self._own
        for name in NAMESPACES:
            await _attempt(own.ensure(namespace.KIND, {'metadata': {'name': name}}))
        await _attempt(_ensure_service(own, self._addresses.first_ip))
        await _attempt(_ensure_range(own, [*map(str, self._addresses.networks)]))
        tracking = {
            'metadata': {'namespace': 'kube-system', 'name': TRACKING_CONFIGMAP},
            'data': {TRACKING_SINCE_KEY: format_day(own.clock.wall())},
        }
        await _attempt(
            own.ensure(configmap.KIND, tracking), *(own.ensure(priorityclass.KIND, o) for o in PRIORITY_CLASSES)
        )
        await ensure_flows(own)
        if not self.policy_is_complete:
            writers = {policy.METRICS_READER: own.of_additions()}
            writes = (
                writers.get(name_of(o), own).reconcile(RBAC_KINDS[o['kind']], o, add_missing_defaults)
                for o in policy.default_objects(own.gates)
            )
            self.policy_is_complete = await _attempt(*writes)


async def _attempt(*writes: Awaitable[object]) -> bool:
    """Run the writes, and return whether all were admitted.

    A refusal must not stop the start: a webhook's pod needs this server to run.
    """
    errors = [e for e in await asyncio.gather(*writes, return_exceptions=True) if isinstance(e, BaseException)]
    for error in errors:
        if not isinstance(error, ApiError):
            raise error
    if errors:
        log.warning('default objects were refused and will be written later', count=len(errors), err=str(errors[0]))
    return not errors


async def ensure_flows(own: OwnWrites) -> None:
    """Write the default priority levels and FlowSchemas.

    Levels come first, so that no schema refers to a missing one.
    """
    await _attempt(
        *(
            own.reconcile(prioritylevelconfiguration.KIND, o, with_default_spec)
            for o in flow_defaults.DEFAULT_PRIORITY_LEVELS
        )
    )
    await _attempt(*(_ensure_schema(own, o) for o in flow_defaults.DEFAULT_FLOW_SCHEMAS))


async def _ensure_schema(own: OwnWrites, wanted: Obj) -> None:
    """Write a default FlowSchema. A retired one is deleted, unless an administrator has taken it over."""
    if name_of(wanted) not in flow_defaults.retired(own.gates):
        await own.reconcile(flowschema.KIND, wanted, with_default_spec)
        return
    stored = own.cached(flowschema.KIND, wanted)
    if stored is not None and annotations_of(stored).get(flow_defaults.AUTOUPDATE) == 'true':
        await own.delete(flowschema.KIND, stored)


async def _ensure_range(own: OwnWrites, cidrs: list[str]) -> None:
    wanted: Obj = {'metadata': {'name': OWN_RANGE}, 'spec': {'cidrs': cidrs}}
    stored = own.cached(servicecidr.KIND, wanted)
    if stored is not None and stored['spec']['cidrs'] == cidrs[:-1]:  # the server has gained a second family
        await own.change(servicecidr.KIND, stored, lambda obj: obj['spec'].update(cidrs=cidrs))
    elif stored is not None and not set(cidrs) <= set(stored['spec']['cidrs']):  # the server's setting has changed
        await own.delete(servicecidr.KIND, stored, any_version=True)
        await own.change(servicecidr.KIND, stored, lambda obj: obj['metadata'].pop('finalizers', None))
    await own.ensure(servicecidr.KIND, wanted)
    if not status_of(stored or {}).get('conditions'):
        why = 'Kubernetes default Service CIDR is ready'
        now = own.clock.wall()
        await own.change_status(servicecidr.KIND, wanted, lambda o: set_condition(o, 'Ready', 'True', now, message=why))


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
