"""Warnings about a pod or a pod template. Source: pkg/api/pod/warnings.go, pkg/api/node/util.go."""

from collections.abc import Hashable, Iterable, Iterator, Sequence

from kapi.admission.plugins.service_account import TOKEN_PROJECTION
from kapi.kinds.core.claim_spec import warn_claim_spec
from kapi.kinds.core.storage_sources import warn_storage_source
from kapi.kinds.field import Field, Root, repeated, repeats
from kapi.kinds.podspec.annotated import (
    APPARMOR,
    APPARMOR_DEPRECATED,
    SECCOMP_CONTAINER,
    SECCOMP_POD,
    has_interpreted_annotation,
    profile_of,
)
from kapi.kinds.podspec.defaults import CONTAINER_LISTS
from kapi.kinds.podspec.placement import PREFERRED, REQUIRED, pod_affinity_terms
from kapi.kinds.resources import warn_fractional_bytes
from kapi.kinds.rules import warn_ip, warn_keys
from kcore.features import ungated
from kcore.meta import names
from kcore.meta.objects import Obj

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
_CERTIFICATE_FILES = {'certificateChainPath': 'chain', 'keyPath': 'key', 'credentialBundlePath': 'credential bundle'}
_COMPARED_MAX = 16
"""The most items that are compared for clashes. Clashes are reported in pairs, so this keeps the work linear."""
_WARNINGS_MAX = 1_000
"""No more clashes are looked for once a pod has this many warnings."""


def warn_name(obj: Field, use: str = 'Pod names and hostnames') -> None:
    name = obj['metadata']['name']
    if obj.old is None:
        complaints = names.dns_label(name.text)
        if complaints:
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
    """Add the warnings about a Pod or a pod template."""
    spec = pod['spec']
    containers = spec.each(*CONTAINER_LISTS)
    if spec.present('nodeSelector', 'affinity', 'topologySpreadConstraints'):
        _placement(spec)
    if has_interpreted_annotation(pod.value):
        _annotations(pod, containers)
    for volume in spec['volumes']:
        if volume.get('projected') != TOKEN_PROJECTION and pod.reported < _WARNINGS_MAX:
            _volume(volume)
    if spec.present('hostAliases', 'imagePullSecrets', 'dnsConfig', 'overhead'):
        _lists(spec)
    for container in containers:
        warn_fractional_bytes(*container['resources'].present('limits', 'requests'))
        for variable in repeated(container['env'], 'name') if repeats(container.get('env') or (), 'name') else ():
            name = variable['name'].text
            value = variable['value'].text
            if f'$({name})' not in value or value == f'$({name})':
                variable.warn(f'hides previous definition of "{name}", which may be dropped when using apply')
    ports = [port for container in containers for port in container.get('ports') or ()]
    if len(ports) > 1 or (ports and 'hostIP' in ports[0]):
        _ports([port for container in containers for port in container.each('ports')])
    if (spec.get('terminationGracePeriodSeconds') or 0) < 0:
        spec['terminationGracePeriodSeconds'].warn('must be >= 0; negative values are invalid and will be treated as 1')


def _placement(spec: Field) -> None:
    warn_keys(spec['nodeSelector'], DEPRECATED_NODE_LABELS)
    node = spec['affinity']['nodeAffinity']
    spread = spec['topologySpreadConstraints']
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
    notes = pod['metadata']['annotations']
    shared = pod['spec']['securityContext']
    warn_keys(notes, _ANNOTATIONS)
    seccomp = {SECCOMP_POD: shared} | {SECCOMP_CONTAINER + c['name'].text: c['securityContext'] for c in containers}
    for key, context in seccomp.items():
        if key in notes and 'seccompProfile' not in context:
            notes.entry(key).warn(_REPLACED.format(27, 'seccompProfile'))
    profile = shared.get('appArmorProfile')
    for container in () if isinstance(pod, Root) else containers:  # `match_apparmor` warns of a Pod's
        note = notes.entry(APPARMOR + container['name'].text)
        if not note.given or 'appArmorProfile' in container['securityContext']:
            continue
        if profile is None or (pod.gates.is_enabled(ungated.APPARMOR_FIELDS_ONLY) and profile != profile_of(note.text)):
            note.warn(APPARMOR_DEPRECATED)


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
    warn_storage_source(volume)
    if 'ephemeral' in volume.value:
        warn_claim_spec(volume['ephemeral']['volumeClaimTemplate']['spec'])
    for source in volume.present(*_FILE_SOURCES):
        if 'items' not in source.value and 'sources' not in source.value:
            continue
        title = f'volume "{volume.get("name")}" ({_describe(source.key, source.value)})'
        parts = source.get('sources')
        if source.key != 'projected':
            files = [(item.get('path', ''), '') for item in source.get('items') or ()]
        else:
            files = [file for part in parts or () for key, value in part.items() for file in _projected(key, value)]
        if not all(parts or ()):
            volume.at('').warn(f'{title} has no sources provided')
        for overlap in _overlaps(files):
            volume.at('').warn(f'{title}: overlapping paths: {overlap}')


def _projected(key: str, source: Obj) -> list[tuple[str, str]]:
    """The paths of a projected source, each with the words that name its origin."""
    if key == 'podCertificate':
        return [(source.get(field, ''), f' (PodCertificate {part})') for field, part in _CERTIFICATE_FILES.items()]
    return [(item.get('path', ''), f' ({_describe(key, source)})') for item in source.get('items') or (source,)]


def _describe(key: str, source: Obj) -> str:
    kind = _FILE_SOURCES.get(key) or key[0].upper() + key[1:]
    name = source.get('secretName') or source.get('name') or source.get('signerName')
    return f'{kind} "{name}"' if key in {'configMap', 'secret', 'clusterTrustBundle'} else kind


def _overlaps(files: list[tuple[str, str]]) -> Iterator[str]:
    """Warnings about files whose paths contain each other. `files` holds each path, and where it comes from."""
    files = [(f'{bare}/', origin) for path, origin in files if (bare := path.rstrip('/'))]
    outer = '\0'
    involved = set()
    for path, _ in sorted(files):
        if path.startswith(outer):
            involved |= {outer, path}
        else:
            outer = path
    files = [file for file in files if file[0] in involved][:_COMPARED_MAX]
    for i, (path, origin) in enumerate(files):
        for other, other_origin in files[:i]:
            if path.startswith(other) or other.startswith(path):
                yield f'"{path[:-1]}"{origin} with "{other[:-1]}"{other_origin}'


def _ports(ports: Sequence[Field]) -> None:
    """Warn about clashing ports.

    Each is compared with the earlier ones of its number, and with the first one of its name.
    """
    by_number: dict[Hashable, list[Field]] = {}
    by_name: dict[str, Field] = {}
    for port in ports:
        number = port.get('containerPort')
        protocol = port.get('protocol')
        name = port.get('name') or ''
        if port.get('hostIP') and not port.get('hostPort'):
            shown = f'Name:{name} HostPort:0 ContainerPort:{number} Protocol:{protocol} HostIP:{port.get("hostIP")}'
            port.warn(f'hostIP set without hostPort: {{{shown}}}')
        earlier = by_number.setdefault((number, protocol), [])
        for other in earlier[:_COMPARED_MAX] if earlier and port.reported < _WARNINGS_MAX else ():
            clash = _clash(port.value, other.value)
            if clash:
                port.warn(f'{clash} port definition with {other.path}')
        earlier.append(port)
        if name:
            other = by_name.setdefault(name, port)
            if other is not port:
                effect = f'services and probes that select ports by name will use {other.path}'
                port.warn(f'duplicate port name "{name}" with {other.path}, {effect}')


def _clash(one: Obj, other: Obj) -> str:
    numbers = {one.get('hostPort'), other.get('hostPort')}
    addresses = {one.get('hostIP'), other.get('hostIP')}
    if len(numbers) == len(addresses) == 1:
        return 'duplicate'
    if None in numbers:
        return 'overlapping'
    return 'dangerously ambiguous' if len(numbers) == 1 and None in addresses else ''
