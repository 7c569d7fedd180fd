"""Warnings about a pod or a pod template. Source: pkg/api/pod/warnings.go, pkg/api/node/util.go."""

from __future__ import annotations

import itertools
from collections.abc import Hashable, Iterable, Sequence

from kapi.kinds.core.claim_spec import warn_claim_spec
from kapi.kinds.core.storage_sources import warn_storage_source
from kapi.kinds.field import Field, Root, repeated
from kapi.kinds.podspec.annotated import APPARMOR, SECCOMP_CONTAINER, SECCOMP_POD, profile_of
from kapi.kinds.podspec.defaults import CONTAINER_LISTS
from kapi.kinds.podspec.placement import PREFERRED, REQUIRED, pod_affinity_terms
from kapi.kinds.resources import warn_fractional_bytes
from kapi.kinds.rules import warn_ip, warn_keys
from kcore.meta import names
from kcore.meta.objects import annotations_of

DEPRECATED_NODE_LABELS = {
    'beta.kubernetes.io/arch': 'deprecated since v1.14; use "kubernetes.io/arch" instead',
    'beta.kubernetes.io/os': 'deprecated since v1.14; use "kubernetes.io/os" instead',
    'beta.kubernetes.io/instance-type': 'deprecated since v1.17; use "node.kubernetes.io/instance-type" instead',
    'failure-domain.beta.kubernetes.io/region': 'deprecated since v1.17; use "topology.kubernetes.io/region" instead',
    'failure-domain.beta.kubernetes.io/zone': 'deprecated since v1.17; use "topology.kubernetes.io/zone" instead',
    'app.kubernetes.io/created-by': 'deprecated since v1.9',
    'scheduler.alpha.kubernetes.io/preferAvoidPods': 'deprecated since v1.22; use Taints and Tolerations instead',
    'node-role.kubernetes.io/master': 'use "node-role.kubernetes.io/control-plane" instead',
}
_REPLACED = 'non-functional in v1.{}+; use the "{}" field instead'
_ANNOTATIONS = {
    'scheduler.alpha.kubernetes.io/critical-pod': _REPLACED.format(16, 'priorityClassName'),
    'security.alpha.kubernetes.io/sysctls': _REPLACED.format(11, 'sysctls'),
    'security.alpha.kubernetes.io/unsafe-sysctls': _REPLACED.format(11, 'sysctls'),
}
_FILE_SOURCES = {'configMap': 'ConfigMap', 'secret': 'Secret', 'downwardAPI': 'DownwardAPI', 'projected': 'Projected'}


def warn_name(obj: Field, use: str = 'Pod names and hostnames') -> None:
    name = obj['metadata']['name']
    if obj.old is None and (complaints := names.dns_label(name.text)):
        advice = f'a DNS label is recommended: [{" ".join(complaints)}]'
        name.warn(f'this is used in {use}, which can result in surprising behavior; {advice}')


def warn_node_label(key: Field) -> None:
    if key.value in DEPRECATED_NODE_LABELS:
        key.warn(f'{key.value} is {DEPRECATED_NODE_LABELS[key.value]}')


def warn_node_terms(terms: Iterable[Field]) -> None:
    for term in terms:
        for requirement in term.each('matchExpressions', 'matchLabelExpressions'):
            warn_node_label(requirement['key'])


def warn_pod(pod: Field) -> None:
    """`pod` is a Pod or a template."""
    spec = pod['spec']
    containers = spec.each(*CONTAINER_LISTS)
    if spec.present('nodeSelector', 'affinity', 'topologySpreadConstraints'):
        _placement(spec)
    if annotations_of(pod.value or {}):
        _annotations(pod, containers)
    for volume in spec['volumes']:
        _volume(volume)
    if spec.present('hostAliases', 'imagePullSecrets', 'dnsConfig', 'overhead'):
        _lists(spec)
    for container in containers:
        warn_fractional_bytes(*container['resources'].present('limits', 'requests'))
        for variable in repeated(container['env'], 'name') if len(container.get('env') or ()) > 1 else ():
            name, value = variable['name'].text, variable['value'].text
            if f'$({name})' not in value or value == f'$({name})':
                variable.warn(f'hides previous definition of "{name}", which may be dropped when using apply')
    _ports([port for container in containers for port in container.each('ports')])
    if (grace := spec['terminationGracePeriodSeconds']).number < 0:
        grace.warn('must be >= 0; negative values are invalid and will be treated as 1')


def _placement(spec: Field) -> None:
    warn_keys(spec['nodeSelector'], DEPRECATED_NODE_LABELS)
    node, spread = spec['affinity']['nodeAffinity'], spec['topologySpreadConstraints']
    preferred = [weighted['preference'] for weighted in node[PREFERRED]]
    warn_node_terms((*node[REQUIRED]['nodeSelectorTerms'], *preferred))
    for value in (v for term in preferred for requirement in term['matchExpressions'] for v in requirement['values']):
        for complaint in names.label_value(value.text):
            value.warn(f'{value.text} is invalid, {complaint}')
    for constraint in spread:
        warn_node_label(constraint['topologyKey'])
    for term in (*spread, *pod_affinity_terms(spec['affinity'])):
        if 'labelSelector' not in term:
            term['labelSelector'].warn('a null labelSelector results in matching no pod')


def _annotations(pod: Field, containers: Sequence[Field]) -> None:
    notes, shared = pod['metadata']['annotations'], pod['spec']['securityContext']
    warn_keys(notes, _ANNOTATIONS)
    seccomp = {SECCOMP_POD: shared} | {SECCOMP_CONTAINER + c['name'].text: c['securityContext'] for c in containers}
    for key, context in seccomp.items():
        if key in notes and 'seccompProfile' not in context:
            notes.entry(key).warn(_REPLACED.format(27, 'seccompProfile'))
    for container in containers:
        note = notes.entry(APPARMOR + container['name'].text)
        # The field of a Pod's container may have been copied from the annotation.
        own = not isinstance(pod, Root) and 'appArmorProfile' in container['securityContext']
        if note.given and not own and shared.get('appArmorProfile') != profile_of(note.text):
            note.warn('deprecated since v1.30; use the "appArmorProfile" field instead')


def _lists(spec: Field) -> None:
    for field, key in (('hostAliases', 'ip'), ('imagePullSecrets', 'name')):
        for item in repeated(spec[field], key):
            item[key].warn(f'duplicate {key} "{item[key].text}"')
    for secret in spec['imagePullSecrets']:
        if not secret['name']:
            secret['name'].warn('invalid empty name ""')
    for address in (*spec['dnsConfig']['nameservers'], *(alias['ip'] for alias in spec['hostAliases'])):
        warn_ip(address)
    warn_fractional_bytes(spec['overhead'])


def _volume(volume: Field) -> None:
    if _FILE_SOURCES.keys().isdisjoint(volume.value):
        warn_storage_source(volume)
    if 'ephemeral' in volume.value:
        warn_claim_spec(volume['ephemeral']['volumeClaimTemplate']['spec'])
    for source in volume.present(*_FILE_SOURCES):
        title, projections = f'volume "{volume.get("name")}" ({_FILE_SOURCES[source.key]})', source.get('sources') or ()
        if not all(projections):
            source.warn(f'{title} has no sources provided')
        parts = [part for projection in projections for part in projection.values()] or [source.value]
        paths = [f['path'].rstrip('/') + '/' for part in parts for f in part.get('items', (part,)) if f.get('path')]
        paths.sort()
        for outer, inner in itertools.pairwise(paths):
            if inner.startswith(outer):
                source.warn(f'{title}: overlapping paths: "{inner[:-1]}" with "{outer[:-1]}"')


def _ports(ports: Sequence[Field]) -> None:
    """Each port is compared with the first one of its number, and with the first one of its name."""
    first: dict[Hashable, Field] = {}
    for port in ports:
        if port.get('hostIP') and not port.get('hostPort'):
            port.warn('hostIP set without hostPort')
        other = first.setdefault((port.get('containerPort'), port.get('protocol')), port)
        if other is not port and (clash := _clash(port, other)):
            port.warn(f'{clash} port definition with {other.path}')
        if (name := port.get('name')) and (other := first.setdefault(name, port)) is not port:
            effect = f'services and probes that select ports by name will use {other.path}'
            port.warn(f'duplicate port name "{name}" with {other.path}, {effect}')


def _clash(one: Field, other: Field) -> str:
    numbers, addresses = {one['hostPort'].number, other['hostPort'].number}, {one['hostIP'].text, other['hostIP'].text}
    if len(numbers) == len(addresses) == 1:
        return 'duplicate'
    if 0 in numbers:
        return 'overlapping'
    return 'dangerously ambiguous' if len(numbers) == 1 and '' in addresses else ''
