"""PodSecurity: a namespace's labels say how much its pods may ask of their node.

`pod-security.kubernetes.io/enforce|audit|warn` (and `-version`): enforce refuses pods; warn and audit also look into
the templates of workloads. The cluster's settings give defaults for these labels, and exemptions.
Source: k8s.io/pod-security-admission/admission/admission.go.
"""

from collections import defaultdict
from functools import lru_cache
from itertools import islice

from kapi.admission.chain import Attributes, Operation, Plugin, namespace_of_write
from kapi.admission.podsecurity.checks import Version, Violation, version_of, violations
from kapi.admission.podsecurity.settings import (
    KEYS,
    PREFIX,
    NamespacePolicy,
    PodSecuritySettings,
    Standard,
    complaint,
)
from kapi.admission.podsecurity.templates import RESOURCES_WITH_TEMPLATES, template_of
from kapi.errors import InvalidObject
from kapi.registry.strategy import Invalid
from kapi.storage.cache import Cache
from kapi.storage.scans import cost_of
from kcore.contracts.programs import POD_NETWORK_ANNOTATION
from kcore.counts import counted
from kcore.features.gates import Gates
from kcore.meta.gvk import NAMESPACES
from kcore.meta.objects import Obj, annotations_of, labels_of, name_of, spec_of
from kcore.pacing import Pacer

ENFORCE_POLICY = f'{PREFIX}enforce-policy'
EXEMPT = f'{PREFIX}exempt'
_LABELS = frozenset(PREFIX + key for key in KEYS)
CHECK_ROWS = 50
"""The cost of checking a decoded pod, in the unit of `kcore.steps`."""
PODS_MAX = 3_000
"""The most pods that are checked when a namespace's security level is raised (upstream's figure)."""


class PodSecurity(Plugin):
    name = 'PodSecurity'
    operations: frozenset[Operation] = frozenset({'CREATE', 'UPDATE'})
    resources = frozenset({('', 'namespaces'), ('', 'pods'), *RESOURCES_WITH_TEMPLATES})
    subresources = frozenset({'', 'ephemeralcontainers', 'resize'})

    def __init__(self, cache: Cache, gates: Gates, settings: PodSecuritySettings) -> None:
        self._settings = settings
        self._default_restrictions = settings.policy({}).restrictions()
        self._cache = cache
        self._latest: Version = (1, gates.minor)
        """The version of the Pod Security Standards that `latest` means: that of the served Kubernetes release."""

    async def validate(self, a: Attributes) -> None:
        if a.obj is None:
            return
        pod = a.kind.resource.plural == 'pods'
        if a.subresource and not pod:
            return
        if a.is_for('', 'namespaces'):
            _check_labels(a.obj, a.old)
            a.warnings += await self._of_namespace(a.obj, a.old)
            return
        exemptions = self._settings.exemptions
        if a.namespace in exemptions.namespaces or a.user.name in exemptions.usernames:
            a.annotations[EXEMPT] = 'namespace' if a.namespace in exemptions.namespaces else 'user'
            return
        labels = labels_of(await namespace_of_write(self._cache, a) or {})
        modes = (
            self._default_restrictions if _LABELS.isdisjoint(labels) else self._settings.policy(labels).restrictions()
        )
        if not modes:
            if pod:
                a.annotations[ENFORCE_POLICY] = 'privileged:latest'
        elif not pod:
            if modes.keys() - {'enforce'}:
                self._judge(a, self._settings.policy(labels), template_of(a.obj), enforces=False)
        elif a.old is None or _judged(a.obj) != _judged(a.old):
            self._judge(a, self._settings.policy(labels), a.obj, enforces=True)

    def _judge(self, a: Attributes, policy: NamespacePolicy, template: Obj, *, enforces: bool) -> None:
        if self._settings.exempts(template):
            a.annotations[EXEMPT] = 'runtimeClass'
            return

        @lru_cache
        def broken(standard: Standard) -> str:
            found = _violations(standard, template, self._latest)
            return f'PodSecurity "{standard}": {", ".join(map(str, found))}' if found else ''

        if broken(policy.audit):
            a.annotations[f'{PREFIX}audit-violations'] = f'would violate {broken(policy.audit)}'
        if enforces:
            a.annotations[ENFORCE_POLICY] = str(policy.enforce)
            if broken(policy.enforce):
                raise a.forbidden(f'violates {broken(policy.enforce)}')
        if broken(policy.warn):
            a.warnings.append(f'would violate {broken(policy.warn)}')

    async def _of_namespace(self, namespace: Obj, old: Obj | None) -> list[str]:
        """The warnings for a new namespace, or for one whose `enforce` label may now refuse more."""
        name = name_of(namespace)
        labels = labels_of(namespace)
        policy = self._settings.policy(labels)
        enforce = policy.enforce
        if old is not None:
            before = self._settings.policy(labels_of(old)).enforce
            if enforce.level == 'privileged' or (
                enforce.version == before.version and not enforce.is_stricter_than(before)
            ):
                return []
        modes = policy.restrictions()
        if name not in self._settings.exemptions.namespaces:
            return [] if old is None else await self._of_existing_pods(name, enforce)
        if modes and modes != self._default_restrictions:
            labelled = [mode for mode in modes if f'{PREFIX}{mode}' in labels or f'{PREFIX}{mode}-version' in labels]
            listed = ', '.join(f'{mode}={modes[mode]}' for mode in labelled)
            return [f'namespace "{name}" is exempt from Pod Security, and the policy ({listed}) will be ignored']
        return []

    async def _of_existing_pods(self, name: str, enforce: Standard) -> list[str]:
        faulty = defaultdict[str, list[str]](list)
        pacer = Pacer()
        for entry in [*islice(self._cache.resource('/registry/pods/').select(f'/registry/pods/{name}/'), PODS_MAX)]:
            await pacer.spend(CHECK_ROWS + cost_of(entry))
            pod = entry.glance()
            broken = _violations(enforce, pod, self._latest)
            if broken and not self._settings.exempts(pod):
                faulty[', '.join(dict.fromkeys(v.reason for v in broken))].append(name_of(pod))
        if not faulty:
            return []
        warnings = [f'existing pods in namespace "{name}" violate the new PodSecurity enforce level "{enforce}"']
        for reasons, names in sorted(faulty.items(), key=lambda f: f[1]):
            more = len(names) - 1
            others = f' (and {counted(more, "other pod")})' if more else ''
            warnings.append(f'{names[0]}{others}: {reasons}')
        return warnings


def enforced_violations(settings: PodSecuritySettings, namespace: Obj, template: Obj, gates: Gates) -> list[str]:
    """Why a namespace refuses a pod, or the pods of a template, in the release of `gates`."""
    if name_of(namespace) in settings.exemptions.namespaces or settings.exempts(template):
        return []
    enforce = settings.policy(labels_of(namespace)).enforce
    return [f'PodSecurity "{enforce}": {violation}' for violation in _violations(enforce, template, (1, gates.minor))]


def _violations(standard: Standard, template: Obj, latest: Version) -> list[Violation]:
    """What a template violates. A version beyond `latest` means `latest`, since a release knows no later standards."""
    version = min(version_of(standard.version, latest) or latest, latest)
    return violations(standard.level, version, template.get('metadata') or {}, spec_of(template))


def _judged(pod: Obj) -> tuple[object, ...]:
    """The parts of a pod whose change makes an update be checked again: the images, and the choice of the network."""
    spec = spec_of(pod)
    images = [
        c.get('image') for key in ('containers', 'initContainers', 'ephemeralContainers') for c in spec.get(key) or ()
    ]
    return images, annotations_of(pod).get(POD_NETWORK_ANNOTATION)


def _check_labels(namespace: Obj, old: Obj | None) -> None:
    """Validate the pod security labels that changed.

    An invalid label that is already stored does not block an update.
    """
    labels = namespace['metadata'].get('labels') or {}
    before = ((old or {}).get('metadata') or {}).get('labels') or {}
    broken = []
    for key in KEYS:
        value = labels.get(PREFIX + key)
        why = '' if value in {None, before.get(PREFIX + key)} else complaint(key, value or '')
        if why:
            broken.append(Invalid(f'metadata.labels[{PREFIX}{key}]', f'Invalid value: "{value}": {why}'))
    if broken:
        raise InvalidObject(NAMESPACES.kind, '', namespace['metadata'].get('name', ''), broken)
