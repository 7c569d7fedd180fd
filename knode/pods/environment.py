"""A container's environment, as a pure function of the pod, the node and the objects that it refers to.

Order of precedence, lowest first: the image's, service variables, `envFrom`, `env`; a later `env` entry sees the
earlier ones. Source: kubelet_pods.go makeEnvironmentVariables, pkg/kubelet/envvars.
"""

import base64
import binascii
import re
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from decimal import Decimal

from kcore.ip import join_address
from kcore.meta import quantity
from kcore.meta.objects import Obj
from knode.node.errors import ContainerConfigError
from knode.pods.expand import expand_variables, within
from knode.pods.resources import limit

_POINTER_BYTES = 8
_ESCAPES = dict(zip('\a\b\f\n\r\t\v\\"', 'abfnrtv\\"', strict=True))
_SUBSCRIPT = re.compile(r"metadata\.(labels|annotations)\['(.*)'\]")


@dataclass(frozen=True, slots=True)
class Downward:
    """The facts of the downward API that are not in the pod's own object."""

    pod_ips: tuple[str, ...]
    host_ips: tuple[str, ...]
    node_name: str
    allocatable: Mapping[str, str] = field(default_factory=dict)


@dataclass(frozen=True, slots=True)
class EnvFile:
    """The parsed content of a file that a `fileKeyRef` names."""

    values: Mapping[str, str]
    """The first value of each name, up to the first error."""
    error: str = ''


@dataclass(frozen=True, slots=True)
class Sources:
    """The ConfigMaps and Secrets that a container's environment refers to, by name; None for a missing one."""

    config_maps: Mapping[str, Obj | None] = field(default_factory=dict)
    secrets: Mapping[str, Obj | None] = field(default_factory=dict)
    services: Iterable[Obj] = ()
    """Services of the pod's namespace, and `kubernetes` of `default`."""
    files: Mapping[tuple[str, str], EnvFile] = field(default_factory=dict)
    """The files of `fileKeyRef`, by volume and path."""


def references(container: Obj) -> tuple[set[str], set[str]]:
    """Names of the ConfigMaps and Secrets that the environment needs."""
    maps = set()
    secrets = set()
    for source in container.get('envFrom') or ():
        ref = source.get('configMapRef')
        if ref:
            maps.add(ref['name'])
        ref = source.get('secretRef')
        if ref:
            secrets.add(ref['name'])
    for entry in container.get('env') or ():
        value_from = entry.get('valueFrom') or {}
        ref = value_from.get('configMapKeyRef')
        if ref:
            maps.add(ref['name'])
        ref = value_from.get('secretKeyRef')
        if ref:
            secrets.add(ref['name'])
    return maps, secrets


def environment(pod: Obj, container: Obj, facts: Downward, sources: Sources) -> dict[str, str]:
    """The container's environment. Raises ContainerConfigError, worded as upstream, if a reference is missing."""
    result: dict[str, str] = {}
    size = 0
    for name, value in _definitions(pod, container, facts, sources, result):
        size += len(name) + len(value) + _POINTER_BYTES
        within(size, "the container's environment variables, with those of Services,")
        result[name] = value
    return result


def _definitions(
    pod: Obj, container: Obj, facts: Downward, sources: Sources, known: Mapping[str, str]
) -> Iterator[tuple[str, str]]:
    """Yield the variables in order of precedence. The caller adds each to `known` before it takes the next."""
    links = (pod['spec'].get('enableServiceLinks')) is not False
    yield from service_variables(sources.services, pod['metadata']['namespace'], links=links)
    for source in container.get('envFrom') or ():
        yield from _from_source(pod, source, sources)
    for entry in container.get('env') or ():
        if not entry.get('valueFrom'):
            yield entry['name'], expand_variables(entry.get('value') or '', known)
            continue
        value = _value_from(pod, container, entry['valueFrom'], facts, sources)
        if value is not None:
            yield entry['name'], value


def _from_source(pod: Obj, source: Obj, sources: Sources) -> Iterator[tuple[str, str]]:
    prefix = source.get('prefix') or ''
    ref = source.get('configMapRef') or source.get('secretRef') or {}
    kind = 'configmap' if 'configMapRef' in source else 'secret'
    found = (sources.config_maps if kind == 'configmap' else sources.secrets).get(ref['name'])
    if found is None:
        if ref.get('optional'):
            return
        raise ContainerConfigError(f'{kind} "{ref["name"]}" not found')
    for key, value in sorted((found.get('data') or {}).items()):
        yield f'{prefix}{key}', _text(value, kind)


def _text(value: str, kind: str) -> str:
    return value if kind == 'configmap' else decode_secret(value).decode('utf-8', 'surrogateescape')


def decode_secret(value: str) -> bytes:
    try:
        return base64.b64decode(value, validate=True)
    except binascii.Error as e:
        raise ContainerConfigError(f'secret data is not base64: {e}') from e


def _value_from(pod: Obj, container: Obj, value_from: Obj, facts: Downward, sources: Sources) -> str | None:
    ref = value_from.get('fieldRef')
    if ref:
        return field_value(pod, ref['fieldPath'], facts)
    ref = value_from.get('resourceFieldRef')
    if ref:
        return resource_value(pod, container, ref, facts)
    ref = value_from.get('fileKeyRef')
    if ref:
        return _from_file(ref, sources.files[ref['volumeName'], ref['path']])
    kind, shown = ('configmap', 'ConfigMap') if 'configMapKeyRef' in value_from else ('secret', 'Secret')
    ref = value_from.get('configMapKeyRef') or value_from.get('secretKeyRef')
    if ref is None:
        raise ContainerConfigError('env: valueFrom without a known source')
    found = (sources.config_maps if kind == 'configmap' else sources.secrets).get(ref['name'])
    if found is None:
        if ref.get('optional'):
            return None
        raise ContainerConfigError(f'{kind} "{ref["name"]}" not found')
    data = found.get('data') or {}
    if ref['key'] not in data:
        if ref.get('optional'):
            return None
        where = f'{pod["metadata"]["namespace"]}/{ref["name"]}'
        raise ContainerConfigError(f"couldn't find key {ref['key']} in {shown} {where}")
    return _text(data[ref['key']], kind)


def _from_file(ref: Obj, file: EnvFile) -> str | None:
    """The value of a `fileKeyRef`.

    As in the kubelet, an empty value is missing, and `optional` excuses no missing file.
    """
    where = f'file "{ref["path"]}" of volume "{ref["volumeName"]}"'
    if file.error and ref['key'] not in file.values:
        raise ContainerConfigError(f"couldn't parse env {where}: {file.error}")
    value = file.values.get(ref['key']) or None
    if value is None and not ref.get('optional'):
        raise ContainerConfigError(f'environment variable key "{ref["key"]}" not found in {where}')
    return value


def field_value(pod: Obj, path: str, facts: Downward) -> str:
    """The downward API's value of a field path. Raises ContainerConfigError for an unsupported one."""
    meta = pod['metadata']
    spec = pod['spec']
    found = _SUBSCRIPT.fullmatch(path)
    if found:
        return str((meta.get(found[1]) or {}).get(found[2], ''))
    if path in {'metadata.labels', 'metadata.annotations'}:
        values = meta.get(path.removeprefix('metadata.')) or {}
        return '\n'.join(f'{k}="{_quoted(str(v))}"' for k, v in sorted(values.items()))
    simple = {
        'metadata.name': meta.get('name'),
        'metadata.namespace': meta.get('namespace'),
        'metadata.uid': meta.get('uid'),
        'spec.nodeName': spec.get('nodeName') or facts.node_name,
        'spec.serviceAccountName': spec.get('serviceAccountName') or 'default',
        'status.hostIP': next(iter(facts.host_ips), ''),
        'status.hostIPs': ','.join(facts.host_ips),
        'status.podIP': next(iter(facts.pod_ips), ''),
        'status.podIPs': ','.join(facts.pod_ips),
    }
    simple['spec.host'] = simple['spec.nodeName']
    if path not in simple:
        raise ContainerConfigError(f'unsupported fieldPath: {path}')
    return str(simple[path] or '')


def _quoted(text: str) -> str:
    """The text as it stands between the quotes of Go's `strconv.Quote`."""
    return text.translate({ord(character): _escaped(character) for character in set(text)})


def _escaped(character: str) -> str:
    if character in _ESCAPES:
        return f'\\{_ESCAPES[character]}'
    if character.isprintable():
        return character
    code = ord(character)
    if character.isascii():
        return f'\\x{code:02x}'
    return f'\\u{code:04x}' if code < 1 << 16 else f'\\U{code:08x}'


def resource_value(pod: Obj, container: Obj, ref: Obj, facts: Downward) -> str:
    """The value of a resourceFieldRef: divided by its divisor and rounded up.

    A limit that is missing or zero is the pod's, or else the node's allocatable.

    Raises ContainerConfigError when there is no such container.
    """
    name = ref.get('containerName')
    if name:
        every = [*(pod['spec'].get('containers') or ()), *(pod['spec'].get('initContainers') or ())]
        found = next((c for c in every if c['name'] == name), None)
        if found is None:
            raise ContainerConfigError(f'container {name} not found')
        container = found
    kind, _, resource = ref['resource'].partition('.')
    resources = container.get('resources') or {}
    amount = (resources.get(kind) or {}).get(resource)
    if amount is None and kind == 'requests':
        amount = (resources.get('limits') or {}).get(resource)
    if kind == 'limits' and not limit(container, resource):
        of_node = '0' if resource.startswith('hugepages-') else facts.allocatable.get(resource)  # never overcommitted
        amount = pod['spec']['resources']['limits'][resource] if limit(pod['spec'], resource) else of_node
    divisor = quantity.parse(ref.get('divisor') or '1') or Decimal(1)
    whole, rest = divmod(quantity.parse(amount or '0'), divisor)
    return str(int(whole) + (1 if rest else 0))


def service_variables(services: Iterable[Obj], namespace: str, *, links: bool) -> Iterator[tuple[str, str]]:
    """The variables of Services: `NAME_SERVICE_HOST`, `_PORT` and Docker's link forms.

    Without `links`, only the API's.
    """
    for service in services:
        meta = service['metadata']
        spec = service['spec']
        master = meta['name'] == 'kubernetes' and meta['namespace'] == 'default'
        ip = spec.get('clusterIP')
        ports = spec.get('ports') or []
        if ip in {None, '', 'None'} or not ports or not (master or (links and meta['namespace'] == namespace)):
            continue
        prefix = meta['name'].upper().replace('-', '_')
        yield f'{prefix}_SERVICE_HOST', ip
        yield f'{prefix}_SERVICE_PORT', str(ports[0]['port'])
        yield from (
            (f'{prefix}_SERVICE_PORT_{p["name"].upper().replace("-", "_")}', str(p['port']))
            for p in ports
            if p.get('name')
        )
        for i, p in enumerate(ports):
            protocol = p.get('protocol') or 'TCP'
            url = f'{protocol.lower()}://{join_address(ip, p["port"])}'
            if i == 0:
                yield f'{prefix}_PORT', url
            link = f'{prefix}_PORT_{p["port"]}_{protocol}'
            yield from (
                (link, url),
                (f'{link}_PROTO', protocol.lower()),
                (f'{link}_PORT', str(p['port'])),
                (f'{link}_ADDR', ip),
            )
