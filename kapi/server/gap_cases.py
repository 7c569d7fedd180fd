"""Records the gaps of a node's permissions, and of the built-in features that requests use."""

from kapi import addons
from kapi.admission.policies import CRD_PREFIX
from kapi.authz.union import AccessRequest
from kapi.registry.kind import Kind
from kapi.server.context import Context
from kapi.storage.entries import CacheEntry
from kcore.contracts.gaps import Gap
from kcore.meta.objects import get_path, key_of

NODE_READ = "A node's credentials read what only Kubeling's agent may read. Use a ServiceAccount with a role."
METRICS = 'The metrics API was read, by a client or an autoscaler. Install metrics-server.'
INGRESS = 'It has the built-in IngressClass, which is the default here. Install a controller, and name its class.'
BUILT_IN_DEFINITIONS = {
    'gateway.networking.k8s.io': 'Gateway API is built in. Install its CRDs and a controller.',
    'snapshot.storage.k8s.io': 'Volume snapshots are built in. Install their CRDs, their controller and a CSI driver.',
}
"""The case for the objects of each group whose CRDs an add-on brings."""
INGRESS_CLASS = 'kubeling'
OWN_AGENTS = ('knode/', 'kubeling-', 'kctl')
"""How the User-Agent of Kubeling's components begins, which may all use a node's credentials."""


async def record_node_read(ctx: Context, question: AccessRequest) -> None:
    """Record a read that no kubelet may make, unless an agent makes it or a role allows it too."""
    if ctx.user_agent.startswith(OWN_AGENTS):
        return
    if (await ctx.server.rbac.decide(question)).verdict != 'allow':
        ctx.server.gaps.record_case(Gap.API_REQUESTS, NODE_READ, f'{question.resource} as {question.user.name}')


def record_metrics_read(ctx: Context, kind: Kind) -> None:
    """Record a request to the metrics API, unless it is from a browser: the dashboard reads it unasked."""
    if 'Sec-Fetch-Site' not in ctx.raw.headers:
        subject = f'{kind.resource.kind} in {ctx.info.namespace}' if ctx.info.namespace else kind.resource.kind
        ctx.server.gaps.record_case(Gap.BUILT_IN_FEATURES, METRICS, subject)


def record_add_on(ctx: Context, kind: Kind, created: CacheEntry) -> None:
    """Record a new object that needs an add-on. A CRD that the user has installed is none."""
    resource = kind.resource
    case = BUILT_IN_DEFINITIONS.get(resource.group)
    if case:
        definition = ctx.server.cache.peek(CRD_PREFIX + resource.qualified)
        if definition is not None and addons.is_built_in(definition.obj):
            ctx.server.gaps.record_case(Gap.BUILT_IN_FEATURES, case, f'{resource.kind} {key_of(created.obj)}')
    elif resource.kind == 'Ingress' and get_path(created.obj, 'spec.ingressClassName') == INGRESS_CLASS:
        ctx.server.gaps.record_case(Gap.BUILT_IN_FEATURES, INGRESS, f'Ingress {key_of(created.obj)}')
