"""What the controller manager, the node agents and the ingress proxy agree on: kinds, labels and conditions."""

from collections.abc import Iterable, Mapping
from datetime import datetime
from typing import NamedTuple

from kcore.meta.gvk import Resource
from kcore.meta.objects import Obj, annotations_of, labels_of, spec_of
from kcore.meta.times import format_time

CONTROLLER = 'kubeling.dev/ingress'
"""The controller name in the IngressClasses and GatewayClasses that the built-in proxy serves."""
USER = 'kubeling:ingress'
GROUP = 'gateway.networking.k8s.io'
INGRESSES = Resource('networking.k8s.io', 'v1', 'ingresses', 'Ingress')
INGRESSCLASSES = Resource('networking.k8s.io', 'v1', 'ingressclasses', 'IngressClass', namespaced=False)
GATEWAYCLASSES = Resource(GROUP, 'v1', 'gatewayclasses', 'GatewayClass', namespaced=False, optional=True)
GATEWAYS = Resource(GROUP, 'v1', 'gateways', 'Gateway', optional=True)
HTTPROUTES = Resource(GROUP, 'v1', 'httproutes', 'HTTPRoute', optional=True)
GRPCROUTES = Resource(GROUP, 'v1', 'grpcroutes', 'GRPCRoute', optional=True)
STREAMROUTES = tuple(
    Resource(GROUP, 'v1', f'{p.lower()}routes', f'{p}Route', optional=True) for p in ('TCP', 'TLS', 'UDP')
)
ROUTES = (HTTPROUTES, GRPCROUTES, *STREAMROUTES)
LISTENERSETS = Resource(GROUP, 'v1', 'listenersets', 'ListenerSet', optional=True)
BACKENDTLSPOLICIES = Resource(GROUP, 'v1', 'backendtlspolicies', 'BackendTLSPolicy', optional=True)
REFERENCEGRANTS = Resource(GROUP, 'v1beta1', 'referencegrants', 'ReferenceGrant', optional=True)
EXTERNAL_NAMES_ANNOTATION = 'kubeling.dev/ingress-external-names'
"""With the value `true` on a Namespace, its ExternalName Services may be backends."""
DEFAULT_MARK = 'ingressclass.kubernetes.io/is-default-class'
RESOLVED = 'Resolved'
"""The reason of the event that takes a warning back. Its message ends with a colon and that of the warning."""
MESSAGE_CHARS_MAX = 32_768
"""The longest message of a condition that the definitions of Gateway API accept."""
LOCALHOST_DOMAIN = '.localhost'
"""The end of the names that browsers resolve to localhost (RFC 6761)."""
PROXY_SERVICE_LABELS = {'app.kubernetes.io/managed-by': 'kubeling-ingress'}
"""The labels of the Services that hold the proxy's addresses."""


def class_of(ingress: Obj) -> str:
    return spec_of(ingress).get('ingressClassName') or annotations_of(ingress).get('kubernetes.io/ingress.class', '')


def is_managed(service: Obj) -> bool:
    return PROXY_SERVICE_LABELS.items() <= labels_of(service).items()


class ConditionVerdict(NamedTuple):
    """The outcome of a check, which becomes a status condition."""

    holds: bool = True
    reason: str = ''
    """The condition's reason; if empty, its type is used."""
    message: str = ''


def build_conditions(
    obj: Obj, old: Iterable[Obj] | None, verdicts: Mapping[str, ConditionVerdict], now: datetime
) -> list[Obj]:
    """Conditions by type for the object's generation. Other controllers' types, which have a prefix, are kept."""
    known = {c['type']: c for c in old or ()}
    new = []
    for kind, (holds, reason, message) in verdicts.items():
        same = known.get(kind, {}).get('status') == str(holds)
        new.append(
            {
                'type': kind,
                'status': str(holds),
                'reason': reason or kind,
                'message': message[:MESSAGE_CHARS_MAX],
                'observedGeneration': obj['metadata'].get('generation', 1),
                'lastTransitionTime': known[kind]['lastTransitionTime'] if same else format_time(now),
            }
        )
    return new + [c for kind, c in known.items() if '/' in kind]
