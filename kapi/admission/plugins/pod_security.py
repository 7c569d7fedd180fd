"""PodSecurity: a namespace's labels say how much its pods may ask of their node.

`pod-security.kubernetes.io/enforce|audit|warn` (and `-version`): enforce refuses pods; warn and audit also look into
the templates of workloads. Source: k8s.io/pod-security-admission/admission/admission.go.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator
from functools import lru_cache, partial
from itertools import islice

from kapi.admission.chain import Attributes, Operation, Plugin
from kapi.admission.podsecurity.checks import LEVELS, Level, Version, version_of, violations
from kapi.admission.podsecurity.templates import TEMPLATES, template_of
from kapi.errors import InvalidObject
from kapi.registry.strategy import Invalid
from kapi.storage.cache import Cache
from kcore.contracts.programs import NETWORK
from kcore.features.gates import Gates
from kcore.meta.gvk import NAMESPACES
from kcore.meta.objects import Obj, annotations_of, labels_of, name_of, spec_of

PREFIX = 'pod-security.kubernetes.io/'
MODES = ('enforce', 'audit', 'warn')
PODS_MAX = 3_000
"""The most pods that are checked when a namespace's security level is raised (upstream's figure)."""


class PodSecurity(Plugin):
    name = 'PodSecurity'
    operations: frozenset[Operation] = frozenset({'CREATE', 'UPDATE'})
    about = frozenset({('', 'namespaces'), ('', 'pods'), *TEMPLATES})
    subresources = frozenset({'', 'ephemeralcontainers', 'resize'})

    def __init__(self, cache: Cache, gates: Gates) -> None:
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
            _check_labels(a.obj, a.old, self._latest)
            a.warnings += [*_later_versions(a.obj, a.old, self._latest), *self._tightened(a.obj, a.old)]
            return
        labels = self._labels(a.namespace)
        if any(key.startswith(PREFIX) for key in labels) and not (pod and a.old and _judged(a.obj) == _judged(a.old)):
            _judge(a, labels, a.obj if pod else template_of(a.obj), self._latest, pod=pod)

    def _tightened(self, namespace: Obj, old: Obj | None) -> Iterator[str]:
        """Warnings about existing pods that a newly raised `enforce` level would refuse."""
        (level, version), (before, version_before) = (_policy(labels_of(n or {}), 'enforce') for n in (namespace, old))
        if old is None or (version == version_before and LEVELS.index(level) <= LEVELS.index(before)):
            return
        name = name_of(namespace)
        faulty = defaultdict[str, list[str]](list)
        standards = version_of(version, self._latest) or self._latest
        for entry in islice(self._cache.resource('/registry/pods/').select(f'/registry/pods/{name}/'), PODS_MAX):
            broken = violations(level, standards, entry.obj['metadata'], spec_of(entry.obj))
            if broken:
                faulty[', '.join(dict.fromkeys(v.reason for v in broken))].append(name_of(entry.obj))
        if faulty:
            yield f'existing pods in namespace "{name}" violate the new PodSecurity enforce level "{level}:{version}"'
        for reasons, names in sorted(faulty.items(), key=lambda f: f[1]):
            more = len(names) - 1
            others = f' (and {more} other pod{"s" if more > 1 else ""})' if more else ''
            yield f'{names[0]}{others}: {reasons}'

    def _labels(self, namespace: str) -> Obj:
        entry = self._cache.peek(f'/registry/namespaces/{namespace}')
        return (entry.obj['metadata'].get('labels') or {}) if entry is not None else {}


def enforced_violations(labels: Obj, template: Obj, gates: Gates) -> list[str]:
    """Why a namespace with these labels refuses a pod, or the pods of a template, in the release of `gates`."""
    (level, version) = _policy(labels, 'enforce')
    latest = (1, gates.minor)
    found = violations(level, version_of(version, latest) or latest, template.get('metadata') or {}, spec_of(template))
    return [f'PodSecurity "{level}:{version}": {violation}' for violation in found]


def _policy(labels: Obj, mode: str) -> tuple[Level, str]:
    """The level and version of a mode. Without a level of its own, `warn` follows `enforce`."""
    level = labels.get(f'{PREFIX}{mode}')
    version = labels.get(f'{PREFIX}{mode}-version')
    if mode == 'warn' and level is None:
        level, enforced = _policy(labels, 'enforce')
        version = version or enforced
    return (level if level in LEVELS else 'privileged'), version or 'latest'


def _judge(a: Attributes, labels: Obj, template: Obj, latest: Version, *, pod: bool) -> None:
    @lru_cache
    def broken(level: Level, version: str) -> str:
        standards = version_of(version, latest) or latest
        found = violations(level, standards, template.get('metadata') or {}, spec_of(template))
        return f'PodSecurity "{level}:{version}": {", ".join(map(str, found))}' if found else ''

    text = broken(*_policy(labels, 'audit'))
    if text:
        a.annotations[f'{PREFIX}audit-violations'] = f'would violate {text}'
    if pod:
        enforced = _policy(labels, 'enforce')
        a.annotations[f'{PREFIX}enforce-policy'] = ':'.join(enforced)
        text = broken(*enforced)
        if text:
            raise a.forbidden(f'violates {text}')
    text = broken(*_policy(labels, 'warn'))
    if text:
        a.warnings.append(f'would violate {text}')


def _judged(pod: Obj) -> tuple[object, ...]:
    """The parts of a pod whose change makes an update be checked again: the images, and the choice of the network."""
    spec = spec_of(pod)
    images = [
        c.get('image') for key in ('containers', 'initContainers', 'ephemeralContainers') for c in spec.get(key) or ()
    ]
    return images, annotations_of(pod).get(NETWORK)


def _later_versions(namespace: Obj, old: Obj | None, latest: Version) -> Iterator[str]:
    for key in (f'{PREFIX}{mode}-version' for mode in MODES):
        version = labels_of(namespace).get(key, '')
        if version != labels_of(old or {}).get(key) and (version_of(version, latest) or latest) > latest:
            yield (
                f'metadata.labels[{key}]: these standards need Kubernetes {version[1:]}; '
                f'Kubernetes {latest[0]}.{latest[1]} applies its own instead'
            )


def _check_labels(namespace: Obj, old: Obj | None, latest: Version) -> None:
    """Validate the pod security labels that changed.

    An invalid label that is already stored does not block an update.
    """
    labels = namespace['metadata'].get('labels') or {}
    before = ((old or {}).get('metadata') or {}).get('labels') or {}
    broken = []
    for mode in MODES:
        for key, good, why in (
            (f'{PREFIX}{mode}', LEVELS.__contains__, 'must be one of privileged, baseline, restricted'),
            (f'{PREFIX}{mode}-version', partial(version_of, latest=latest), 'must be "latest" or "v1.x"'),
        ):
            if key in labels and labels[key] != before.get(key) and not good(labels[key]):
                broken.append(Invalid(f'metadata.labels[{key}]', f'Invalid value: "{labels[key]}": {why}'))
    if broken:
        raise InvalidObject(NAMESPACES.kind, '', namespace['metadata'].get('name', ''), broken)
