"""Rules for environment variables and the downward API. Source: pkg/apis/core/validation/validation.go."""

from collections.abc import Sequence

from kapi.kinds import formats
from kapi.kinds.field import Field
from kapi.kinds.podspec.security import pod_spec_of
from kapi.kinds.resources import CONTAINER_RESOURCES
from kcore.meta import names
from kcore.meta.quantity import canonical_text

_IDENTITY = ('metadata.name', 'metadata.namespace', 'metadata.uid')
_MAPS: dict[str, names.NameCheck] = {'metadata.labels': names.label_key, 'metadata.annotations': formats.annotation_key}
FILE_FIELDS = (*_IDENTITY, *_MAPS)
_ENV_FIELDS = (
    *_IDENTITY,
    'spec.nodeName',
    'spec.serviceAccountName',
    'status.hostIP',
    'status.hostIPs',
    'status.podIP',
    'status.podIPs',
)
_KNOWN_FIELDS = frozenset({*_ENV_FIELDS, *_MAPS, 'spec.restartPolicy', 'spec.schedulerName', 'status.phase'})
_RESOURCES = sorted(f'{side}.{name}' for side in ('limits', 'requests') for name in CONTAINER_RESOURCES)
_BYTE_DIVISORS = ('1', '1k', '1M', '1G', '1T', '1P', '1E', '1Ki', '1Mi', '1Gi', '1Ti', '1Pi', '1Ei')
_SOURCES = ('fieldRef', 'resourceFieldRef', 'configMapKeyRef', 'secretKeyRef', 'fileKeyRef')
_ONLY_ONE = 'may not have more than one field specified at a time'


def check_env(env: Field) -> None:
    files: list[Field] = []
    for variable in env:
        variable.has_name('name', names.env_name)
        if 'valueFrom' in variable.value:
            source = variable['valueFrom']
            _value_from(source)
            files += source.present('fileKeyRef')
    if files:
        _files(files, pod_spec_of(env.parent))


def _files(refs: Sequence[Field], spec: Field) -> None:
    volumes = {volume.get('name', ''): volume for volume in spec.get('volumes') or ()}
    for ref in refs:
        ref['key'].name(names.env_name)
        ref['path'].name(formats.no_backsteps)
        name = ref['volumeName']
        name.name(names.dns_label)
        if name.text not in volumes:
            name.not_found()
        elif 'emptyDir' not in volumes[name.text]:
            name.invalid('referenced volume must be of type emptyDir')


def check_env_from(sources: Field) -> None:
    for source in sources:
        source['prefix'].optional(names.env_name)
        refs = source.present('configMapRef', 'secretRef')
        if len(refs) != 1:
            sources.holding('').invalid(_ONLY_ONE if refs else 'must specify one of: `configMapRef` or `secretRef`')
        for ref in refs:
            ref['name'].name(names.generate_name(names.dns_subdomain))


def _value_from(source: Field) -> None:
    refs = source.present(*_SOURCES)
    if not refs:
        *others, last = (f'`{key}`' for key in _SOURCES if key != 'fileKeyRef' or source.gates.is_enabled('EnvFiles'))
        source.holding('').invalid(f'must specify one of: {", ".join(others)} or {last}')
    elif source.parent['value']:
        source.holding('').invalid('may not be specified when `value` is not empty')
    elif len(refs) > 1:
        source.holding('').invalid(_ONLY_ONE)
    for ref in refs:
        if ref.key == 'fieldRef':
            check_field_ref(ref, _ENV_FIELDS)
        elif ref.key == 'resourceFieldRef':
            check_resource_ref(ref, in_volume=False)
        elif ref.key != 'fileKeyRef':
            ref['name'].matches(names.dns_subdomain)
            ref['key'].name(names.config_key)


def check_field_ref(ref: Field, supported: Sequence[str]) -> None:
    """Validate a `fieldRef`: a field of the pod, or one label or annotation as `metadata.labels['key']`."""
    path = ref['fieldPath']
    if not path.require():
        return
    if ref.get('apiVersion') != 'v1':
        path.invalid(f'error converting fieldPath: unsupported pod version: {ref.get("apiVersion")}')
        return
    if path.value == 'spec.host':
        path = path.holding('spec.nodeName')
    if path.value in supported:
        return
    base, _, key = path.text.partition("['")
    if key.endswith("']") and base in _MAPS:
        ref.holding(key[:-2]).matches(_MAPS[base])
    elif path.value in _KNOWN_FIELDS:
        path.unsupported(*sorted(supported))
    else:
        why = 'does not support subscript' if key.endswith("']") else 'not supported'
        path.invalid(f'error converting fieldPath: field label {why}: {path.text}')


def check_resource_ref(ref: Field, *, in_volume: bool) -> None:
    resource = ref['resource']
    divisor = ref['divisor']
    huge = resource.text.startswith(('limits.hugepages-', 'requests.hugepages-'))
    if (not in_volume or ref['containerName'].require()) and not huge:
        resource.choice(*_RESOURCES)
    if not divisor.amount or not (huge or resource.value in _RESOURCES):
        return
    name = 'hugepages' if huge else resource.text.partition('.')[2].replace('ephemeral-', 'local ephemeral ')
    allowed, separator = (('1m', '1'), ' and ') if name == 'cpu' else (_BYTE_DIVISORS, ', ')
    if canonical_text(str(divisor.value)) not in allowed:
        why = f"only divisor's values {separator.join(allowed)} are supported with the {name} resource"
        divisor.holding(resource.value).invalid(why)
