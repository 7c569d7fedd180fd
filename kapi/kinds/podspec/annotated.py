"""Annotations of a pod or template that have a meaning to the API. Source: pkg/apis/core/validation/validation.go."""

import re
from collections.abc import Iterator

import orjson

from kapi.kinds import formats
from kapi.kinds.field import INT32_MAX, Field
from kapi.kinds.podspec.defaults import CONTAINER_LISTS, containers_of
from kapi.kinds.podspec.placement import check_tolerations
from kapi.schemas import schema_for
from kapi.schemas.decode import DecodeError, conform_to_schema
from kcore.features import ungated
from kcore.features.gates import Gates
from kcore.meta.gvk import PODS
from kcore.meta.objects import Obj, annotations_of, spec_of

MIRROR_ANNOTATION = 'kubernetes.io/config.mirror'
APPARMOR = 'container.apparmor.security.beta.kubernetes.io/'
SECCOMP_POD = 'seccomp.security.alpha.kubernetes.io/pod'
SECCOMP_CONTAINER = 'container.seccomp.security.alpha.kubernetes.io/'
APPARMOR_DEPRECATED = 'deprecated since v1.30; use the "appArmorProfile" field instead'
_TOLERATIONS = 'scheduler.alpha.kubernetes.io/tolerations'
_DELETION_COST = 'controller.kubernetes.io/pod-deletion-cost'
_INTEGER = re.compile('0|(-0*|(?!0))[0-9]{1,10}')
_PROFILE_TYPES = {'runtime/default': 'RuntimeDefault', 'docker/default': 'RuntimeDefault', 'unconfined': 'Unconfined'}
_INTERPRETED = (
    MIRROR_ANNOTATION,
    APPARMOR,
    SECCOMP_POD,
    SECCOMP_CONTAINER,
    _DELETION_COST,
    'scheduler.alpha.kubernetes.io/',
    'security.alpha.kubernetes.io/',
)
"""The key prefixes of all pod annotations that are validated or warned about."""


def has_interpreted_annotation(pod: Obj | None) -> bool:
    """Whether a pod or a template has an annotation that means something to the API. Few have."""
    for key in annotations_of(pod or {}):  # noqa: SIM110 — twice as fast as `any`
        if key.startswith(_INTERPRETED):
            return True
    return False


def profile_of(annotation: str) -> Obj:
    """The seccomp or AppArmor profile that an annotation names; empty if it names none."""
    if annotation.startswith('localhost/'):
        return {'type': 'Localhost', 'localhostProfile': annotation.removeprefix('localhost/')}
    return {'type': _PROFILE_TYPES[annotation]} if annotation in _PROFILE_TYPES else {}


def _annotation_of(profile: Obj) -> str:
    if profile.get('type') == 'Localhost':
        return f'localhost/{profile["localhostProfile"]}' if 'localhostProfile' in profile else ''
    return {'RuntimeDefault': 'runtime/default', 'Unconfined': 'unconfined'}.get(profile.get('type', ''), '')


def check_pod_annotations(notes: Field, spec: Field) -> None:
    containers = {container.get('name') for container in containers_of(spec.value or {})}
    for note in notes.entries():
        if note.key == MIRROR_ANNOTATION and not spec['nodeName']:
            note.invalid('must set spec.nodeName if mirror pod annotation is set')
        elif note.key == _TOLERATIONS and note:
            _tolerations(notes)
        elif note.key == _DELETION_COST:
            if not _INTEGER.fullmatch(note.text) or not -INT32_MAX - 1 <= float(note.text) <= INT32_MAX:
                note.invalid('must be a 32bit integer')
        elif note.key == SECCOMP_POD or note.key.startswith(SECCOMP_CONTAINER):
            profile = profile_of(note.text)
            if not profile:
                notes[note.key].invalid('must be a valid seccomp profile')
            notes[note.key].holding(profile.get('localhostProfile')).optional(formats.relative_path)
        elif note.key.startswith(APPARMOR):
            name = note.key.removeprefix(APPARMOR)
            if name not in containers:
                note.holding(name).invalid('container not found')
            if note and (note.text == 'docker/default' or not profile_of(note.text)):
                note.invalid(f'invalid AppArmor profile name: "{note.text}"')


def _tolerations(notes: Field) -> None:
    """Validate the old tolerations annotation, though no component reads it any more."""
    try:
        spec = {'tolerations': orjson.loads(notes.get(_TOLERATIONS))}
        pod, _ = conform_to_schema({'spec': spec}, schema_for(PODS, notes.gates), 'Ignore')
    except (orjson.JSONDecodeError, DecodeError) as error:
        notes.holding(_TOLERATIONS).invalid(str(error))
    else:
        check_tolerations(notes[_TOLERATIONS].holding(spec_of(pod).get('tolerations')))


def check_profiles_agree(pod: Field) -> None:
    """Require that a seccomp or AppArmor annotation names the same profile as the field that replaced it."""
    if not has_interpreted_annotation(pod.value):
        return
    notes = pod['metadata']['annotations']
    spec = pod['spec']
    shared = spec['securityContext']
    _agree('seccomp', notes[SECCOMP_POD], shared['seccompProfile'])
    for container in spec.each(*CONTAINER_LISTS):
        name = container['name'].text
        own = container['securityContext']
        _agree('seccomp', notes[SECCOMP_CONTAINER + name], own['seccompProfile'])
        if spec['os'].get('name') != 'windows':
            profile = own['appArmorProfile'].holding(
                (own if 'appArmorProfile' in own else shared).get('appArmorProfile')
            )
            _agree('apparmor', notes[APPARMOR + name], profile)


def _agree(what: str, note: Field, profile: Field) -> None:
    if note.given:
        kind = profile.get('type')
        if kind in {'Localhost', 'RuntimeDefault', 'Unconfined'}:
            named = profile_of(note.text)
            if named.get('type') != kind:
                profile['type'].forbidden(f'{what} type in annotation and field must match')
            elif kind == 'Localhost' and named != profile.value:
                profile['localhostProfile'].forbidden(f'{what} profile in annotation and field must match')


def check_annotation_update(pod: Field) -> None:
    if not (has_interpreted_annotation(pod.value) or has_interpreted_annotation(pod.old)):
        return
    notes = pod['metadata']['annotations']
    for key in sorted({*(notes.value or ()), *(notes.old or ())}):
        if key == MIRROR_ANNOTATION or key.startswith(APPARMOR):
            note = notes.entry(key)
            if note.changed:
                what = 'mirror pod annotation' if key == MIRROR_ANNOTATION else 'AppArmor annotations'
                note.forbidden(f'may not {"add" if note.old is None else "remove or update"} {what}')


def match_apparmor(pod: Obj, gates: Gates) -> Iterator[str]:
    """Fill in a new pod's AppArmor fields from its annotations, and yield warnings.

    Older Kubernetes releases also fill in the annotations from the fields.
    Source: pkg/registry/core/pod/strategy.go.
    """
    notes = annotations_of(pod)
    spec = pod['spec']
    shared = spec.get('securityContext', {}).get('appArmorProfile')
    for container in () if 'os' in spec and spec['os'].get('name') == 'windows' else containers_of(spec):
        if not (notes or shared or 'securityContext' in container):
            continue
        key = APPARMOR + container.get('name', '')
        own = container.get('securityContext', {}).get('appArmorProfile')
        if key not in notes:
            needs_annotation = (own or shared) and not gates.is_enabled(ungated.APPARMOR_FIELDS_ONLY)
            effective = shared if own is None else own
            text = _annotation_of(effective) if needs_annotation else ''
            if text:
                pod['metadata'].setdefault('annotations', {})[key] = text
        elif own is None:
            profile = profile_of(notes[key])
            if profile != shared:
                if profile and notes[key] not in {'docker/default', 'localhost/'}:
                    container.setdefault('securityContext', {})['appArmorProfile'] = profile
                yield f'metadata.annotations[{key}]: {APPARMOR_DEPRECATED}'
