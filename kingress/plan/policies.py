"""BackendTLSPolicies: how the certificate of a Service is verified, and the policies' statuses.

A backend whose policy is invalid gets no request. Source: kubernetes-sigs/gateway-api, backendtlspolicy_types.go.
"""

from collections import defaultdict

from kcore.contracts.ingress import BACKENDTLSPOLICIES, CONTROLLER, GROUP, ConditionVerdict, build_conditions
from kcore.meta.gvk import SERVICES
from kcore.meta.objects import Obj, key_of, namespace_of, spec_of, split_key, status_of
from kingress.plan import trust
from kingress.plan.model import RoutingPlan, Unusable
from kingress.routing.table import AltName, BackendTrust

ANCESTORS_MAX = 16
_NAME_TYPES = {'Hostname': ('DNS', 'hostname'), 'URI': ('URI', 'uri')}


def _alt_name(spec: Obj) -> AltName:
    kind, field = _NAME_TYPES[spec['type']]
    if not spec.get(field):
        raise Unusable('Invalid', f'a subjectAltName of type {spec["type"]} needs the field {field}')
    return kind, spec[field]


class Policy:
    """One BackendTLSPolicy during a planning pass."""

    def __init__(self, plan: RoutingPlan, obj: Obj) -> None:
        self._plan = plan
        self.obj = obj
        self.accepted = self._resolved = ConditionVerdict()
        self.gateways: set[str] = set()
        """The keys of the Gateways whose routes lead to the policy's Services."""
        self.trust: BackendTrust | None = None
        """None if the policy is invalid."""
        with plan.alone(obj):
            try:
                self.trust = self._read(obj['spec']['validation'])
            except Unusable as e:
                self.accepted = e.verdict

    def _read(self, validation: Obj) -> BackendTrust | None:
        refs = validation.get('caCertificateRefs') or ()
        if validation.get('wellKnownCACertificates', '') != ('' if refs else 'System'):
            raise Unusable('Invalid', 'validation needs either caCertificateRefs or wellKnownCACertificates: System')
        hostname = validation['hostname']
        if '*' in hostname or not all(0 < len(label) < 64 for label in hostname.split('.')):
            raise Unusable('Invalid', 'validation.hostname must be a host name without a wildcard')
        names = tuple(map(_alt_name, validation.get('subjectAltNames') or ()))
        authorities, self._resolved = trust.authorities(self._plan, self.obj, refs, 'InvalidKind')
        if refs and not authorities:
            raise Unusable('NoValidCACertificate', self._resolved.message)
        if self.obj['spec'].get('options'):
            self.accepted = ConditionVerdict(message='options are not supported, and are ignored')
        return BackendTrust(hostname, authorities, names) if self._resolved.holds else None

    def report(self) -> None:
        """Set the status. Call it after all routes are attached."""
        verdicts = {'Accepted': self.accepted, 'ResolvedRefs': self._resolved}
        old = status_of(self.obj).get('ancestors') or []
        others = [entry for entry in old if entry['controllerName'] != CONTROLLER]
        before = [entry for entry in old if entry not in others]
        ours = []
        for namespace, name in map(split_key, sorted(self.gateways)[: ANCESTORS_MAX - len(others)]):
            ref = {'group': GROUP, 'kind': 'Gateway', 'name': name, 'namespace': namespace}
            known = next((entry['conditions'] for entry in before if entry['ancestorRef'] == ref), None)
            found = build_conditions(self.obj, known, verdicts, self._plan.now)
            ours.append({'ancestorRef': ref, 'controllerName': CONTROLLER, 'conditions': found})
        if ours != before:
            self._plan.set_status(BACKENDTLSPOLICIES, self.obj, {'ancestors': others + ours})


class Policies:
    """All BackendTLSPolicies by their targets. Of two with the same target, the older one applies."""

    def __init__(self, plan: RoutingPlan) -> None:
        self._plan = plan
        self.all: list[Policy] = []
        self.of_service: dict[str, set[Policy]] = defaultdict(set)
        self._applying: dict[tuple[str, str | None], Policy] = {}
        """The policies by Service and port name. None stands for all ports."""
        self._misdirected: dict[str, Policy] = {}
        """The policies that name a port which their Service lacks. They may mean any of its ports."""

    def add(self, obj: Obj) -> None:
        policy = Policy(self._plan, obj)
        self.all.append(policy)
        for ref in obj['spec']['targetRefs']:
            if (ref['group'], ref['kind']) != ('', 'Service'):
                continue
            key = f'{namespace_of(obj)}/{ref["name"]}'
            section = ref.get('sectionName')
            self.of_service[key].add(policy)
            older = self._applying.setdefault((key, section), policy)
            ports = spec_of(self._plan.get(SERVICES, key) or {}).get('ports') or ()
            if older is not policy:
                policy.accepted = ConditionVerdict(
                    False, 'Conflicted', f'{key_of(older.obj)} has the same target, and is older'
                )
            elif section and all(port.get('name') != section for port in ports):
                policy.accepted = ConditionVerdict(
                    False, 'TargetNotFound', f'Service {key} has no port named {section}'
                )
                self._misdirected[key] = policy

    def trust(self, service: str, port: str) -> BackendTrust | None:
        """How a port's certificate is verified; None without a policy. Raises ValueError for an invalid one."""
        policy = self._applying.get((service, port)) or self._applying.get((service, None))
        if policy and policy.trust:
            return policy.trust
        invalid = policy or self._misdirected.get(service)
        if invalid:
            raise ValueError(f'BackendTLSPolicy {key_of(invalid.obj)} is invalid, so Service {service} gets no traffic')
        return None
