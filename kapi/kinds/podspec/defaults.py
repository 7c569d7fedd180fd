"""Defaults of a pod spec, in a Pod and in every template. Source: pkg/apis/core/v1/defaults.go.

What the API fills in is part of its contract: clients compare specs, and a server-side apply joins list items by keys
that may have been defaulted (a port's protocol).
"""

import re
from typing import Any

from kapi.kinds.base import ensure_spec, fill_empty, put_defaults
from kapi.kinds.core.claim_spec import default_claim_spec
from kapi.kinds.core.storage_sources import default_storage_source
from kapi.kinds.podspec.pod_resources import default_pod_resources
from kapi.kinds.resources import normalize_resources
from kcore.contracts.programs import is_machine_program
from kcore.features.gates import Gates
from kcore.meta.objects import Obj, annotations_of
from kcore.meta.quantity import QuantityError, canonical_text

GRACE_PERIOD_S = 30
SCHEDULER = 'default-scheduler'
FILE_MODE = 0o644
TOKEN_EXPIRATION_S = 3600
CONTAINER_LISTS = ('initContainers', 'containers', 'ephemeralContainers')
LATE_DEFAULTS = 'PodLevelResourcesFixDefaulting'
"""The gate with which a pod's own resources get their defaults after admission, and only on a create or a resize."""
PROBES = ('livenessProbe', 'readinessProbe', 'startupProbe')
_INIT_ANNOTATIONS = tuple(
    f'pod.{stage}.kubernetes.io/init-container{end}' for stage in ('alpha', 'beta') for end in ('s', '-statuses')
)
_HOST_LABEL = '[a-zA-Z0-9]+(?:-+[a-zA-Z0-9]+)*'
_PATH_PART = '[a-z0-9]+(?:(?:[._]|__|-+)[a-z0-9]+)*'
_IMAGE = re.compile(
    '(?![0-9a-f]{64}$)'  # that is an image's id
    rf'(?:(?:{_HOST_LABEL}(?:\.{_HOST_LABEL})*|\[[a-fA-F0-9:]+])(?::[0-9]+)?/)?{_PATH_PART}(?:/{_PATH_PART})*'
    r'(?::[a-zA-Z0-9_][-.a-zA-Z0-9_]{0,127})?(?:@(?:sha256:[0-9a-f]{64}|sha384:[0-9a-f]{96}|sha512:[0-9a-f]{128}))?'
)
_IMAGE_NAME_MAX = 255


def containers_of(spec: Obj) -> list[Obj]:
    """Init, main and ephemeral containers, in this order."""
    found: list[Obj] = []
    for field in CONTAINER_LISTS:
        found += spec.get(field) or ()
    return found


def default_pod(pod: Obj, gates: Gates) -> None:
    """Fill in the defaults of a Pod, which include those of a template."""
    default_template(pod, gates)
    spec = pod['spec']
    spec.setdefault('enableServiceLinks', True)
    if spec['terminationGracePeriodSeconds'] < 0:
        spec['terminationGracePeriodSeconds'] = 1
    for container in (*(spec.get('initContainers') or ()), *(spec.get('containers') or ())):
        _requests_from_limits(container)
        if spec.get('hostNetwork'):
            for port in container.get('ports') or ():
                fill_empty(port, hostPort=port.get('containerPort', 0))
    if 'resources' in spec and gates.is_enabled('PodLevelResources') and not gates.is_enabled(LATE_DEFAULTS):
        default_pod_resources(spec, thorough=False)


def default_template(template: Obj | None, gates: Gates) -> None:
    """Fill in the defaults of a PodTemplateSpec."""
    if template is not None:
        default_pod_spec(ensure_spec(template), gates)
        drop_init_annotations(template)


def drop_init_annotations(template: Obj) -> None:
    """Remove the annotations that declared init containers before the spec had a field for them."""
    notes = annotations_of(template)
    if notes and not notes.keys().isdisjoint(_INIT_ANNOTATIONS):
        for key in _INIT_ANNOTATIONS:
            notes.pop(key, None)
        if not notes:
            del template['metadata']['annotations']


def default_pod_spec(spec: Obj, gates: Gates) -> None:
    fill_empty(spec, dnsPolicy='ClusterFirst', restartPolicy='Always', schedulerName=SCHEDULER)
    put_defaults(spec, terminationGracePeriodSeconds=GRACE_PERIOD_S, securityContext={})
    _service_account(spec)
    for container in containers_of(spec):
        default_container(container)
    for volume in spec.get('volumes') or ():
        default_volume(volume)
        if 'image' in volume and gates.is_enabled('ImageVolume'):
            fill_empty(volume['image'], pullPolicy=pull_policy(volume['image'].get('reference') or ''))
    normalize_resources(spec.get('overhead'))
    if 'resources' in spec:
        normalize_resources(spec['resources'].get('limits'))
        normalize_resources(spec['resources'].get('requests'))


def _service_account(spec: Obj) -> None:
    """Make `serviceAccount` and its successor `serviceAccountName` equal. If they differ, the successor wins."""
    name = spec.get('serviceAccountName') or spec.get('serviceAccount')
    if name:
        spec['serviceAccountName'] = spec['serviceAccount'] = name


def default_container(container: Obj) -> None:
    fill_empty(container, terminationMessagePath='/dev/termination-log', terminationMessagePolicy='File')
    if not container.get('imagePullPolicy'):
        container['imagePullPolicy'] = pull_policy(container.get('image') or '')
    for port in container.get('ports') or ():
        fill_empty(port, protocol='TCP')
    for probe in PROBES:
        if probe in container:
            _probe(container[probe])
    for hook in (container.get('lifecycle') or {}).values():
        if isinstance(hook, dict):
            _http(hook)
    for env in container.get('env') or ():
        source = env.get('valueFrom')
        if source:
            _field_ref(source.get('fieldRef'))
            if 'fileKeyRef' in source:
                put_defaults(source['fileKeyRef'], optional=False)
    resources = container.setdefault('resources', {})
    normalize_resources(resources.get('limits'))
    normalize_resources(resources.get('requests'))


def pull_policy(image: str) -> str:
    """The default imagePullPolicy: Always for the tag `latest`, and for an image without tag and digest.

    A malformed image has no tag.
    """
    name, _, digest = image.partition('@')
    _, colon, tag = name.rpartition('/')[2].partition(':')
    if tag != 'latest' and (colon or digest):
        return 'IfNotPresent'
    path = name.removesuffix(':latest') if '/' in name else f'library/{name.removesuffix(":latest")}'
    well_formed = len(path) <= _IMAGE_NAME_MAX and _IMAGE.fullmatch(image)
    return 'Always' if (well_formed or is_machine_program(image)) else 'IfNotPresent'


def _probe(probe: Obj) -> None:
    fill_empty(probe, timeoutSeconds=1, periodSeconds=10, successThreshold=1, failureThreshold=3)
    _http(probe)
    if 'grpc' in probe:
        put_defaults(probe['grpc'], service='')


def _http(holder: Obj) -> None:
    if 'httpGet' in holder:
        fill_empty(holder['httpGet'], path='/', scheme='HTTP')


def _field_ref(ref: Obj | None) -> None:
    if ref is not None:
        fill_empty(ref, apiVersion='v1')


def _requests_from_limits(container: Obj) -> None:
    resources = container.get('resources') or {}
    limits = resources.get('limits')
    if limits:
        requests = resources.setdefault('requests', {})
        for name, amount in limits.items():
            requests.setdefault(name, amount)


_SOURCE_MODES = ('secret', 'configMap', 'downwardAPI', 'projected')


def default_volume(volume: Obj) -> None:
    """Fill in the defaults of a volume. A volume without a source is an emptyDir."""
    if volume.keys() <= {'name'}:
        volume['emptyDir'] = {}
    for source in _SOURCE_MODES:
        if source in volume:
            put_defaults(volume[source], defaultMode=FILE_MODE)
    default_storage_source(volume)
    _downward(volume.get('downwardAPI'))
    for source in (volume.get('projected') or {}).get('sources') or ():
        if 'serviceAccountToken' in source:
            put_defaults(source['serviceAccountToken'], expirationSeconds=TOKEN_EXPIRATION_S)
        _downward(source.get('downwardAPI'))
    if 'volumeClaimTemplate' in volume.get('ephemeral', ()):
        default_claim_spec(ensure_spec(volume['ephemeral']['volumeClaimTemplate']))
    if 'sizeLimit' in volume.get('emptyDir', ()):
        _size_limit(volume['emptyDir'])


def _size_limit(source: Obj) -> None:
    try:
        source['sizeLimit'] = canonical_text(str(source['sizeLimit']))
    except QuantityError:
        return


def _downward(source: Any) -> None:
    for item in (source or {}).get('items') or ():
        _field_ref(item.get('fieldRef'))
