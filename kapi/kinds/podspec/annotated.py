"""Annotations of a pod or template that have a meaning to the API. Source: pkg/apis/core/validation/validation.go."""

from __future__ import annotations

import re

from kapi.kinds import formats
from kapi.kinds.field import INT32_MAX, Field
from kapi.kinds.podspec.defaults import CONTAINER_LISTS, containers_of
from kcore.meta.objects import Obj, annotations_of, get_path

MIRROR = 'kubernetes.io/config.mirror'
APPARMOR = 'container.apparmor.security.beta.kubernetes.io/'
SECCOMP_POD = 'seccomp.security.alpha.kubernetes.io/pod'
SECCOMP_CONTAINER = 'container.seccomp.security.alpha.kubernetes.io/'
_DELETION_COST = 'controller.kubernetes.io/pod-deletion-cost'
_INTEGER = re.compile('0|(-0*|(?!0))[0-9]{1,10}')
_PROFILE_TYPES = {'runtime/default': 'RuntimeDefault', 'docker/default': 'RuntimeDefault', 'unconfined': 'Unconfined'}


def profile_of(annotation: str) -> Obj:
    """The seccomp or AppArmor profile that an annotation names; empty if it names none."""
    if annotation.startswith('localhost/'):
        return {'type': 'Localhost', 'localhostProfile': annotation.removeprefix('localhost/')}
    return {'type': _PROFILE_TYPES[annotation]} if annotation in _PROFILE_TYPES else {}


def check_pod_annotations(pod: Field) -> None:
    if not annotations_of(pod.value or {}):
        return
    notes, spec = pod['metadata']['annotations'], pod['spec']
    containers = {container.get('name') for container in containers_of(spec.value or {})}
    for note in notes.entries():
        if note.key == MIRROR and not spec['nodeName']:
            note.invalid('must set spec.nodeName if mirror pod annotation is set')
        elif note.key == _DELETION_COST:
            if not _INTEGER.fullmatch(note.text) or not -INT32_MAX - 1 <= float(note.text) <= INT32_MAX:
                note.invalid('must be a 32bit integer')
        elif note.key == SECCOMP_POD or note.key.startswith(SECCOMP_CONTAINER):
            if not (profile := profile_of(note.text)):
                note.invalid('must be a valid seccomp profile')
            note.holding(profile.get('localhostProfile')).optional(formats.relative_path)
        elif note.key.startswith(APPARMOR):
            if (name := note.key.removeprefix(APPARMOR)) not in containers:
                note.holding(name).invalid('container not found')
            if note and (note.text == 'docker/default' or not profile_of(note.text)):
                note.invalid(f'invalid AppArmor profile name: "{note.text}"')


def check_profiles_agree(pod: Field) -> None:
    """An annotation and the field that replaced it must name the same profile."""
    if not annotations_of(pod.value or {}):
        return
    notes, spec = pod['metadata']['annotations'], pod['spec']
    if not any(key.startswith((SECCOMP_POD, SECCOMP_CONTAINER, APPARMOR)) for key in notes.value):
        return
    shared = spec['securityContext']
    _agree('seccomp', notes[SECCOMP_POD], shared['seccompProfile'])
    for container in spec.each(*CONTAINER_LISTS):
        name, own = container['name'].text, container['securityContext']
        _agree('seccomp', notes[SECCOMP_CONTAINER + name], own['seccompProfile'])
        _agree('apparmor', notes[APPARMOR + name], own['appArmorProfile'] or shared['appArmorProfile'])


def _agree(what: str, note: Field, profile: Field) -> None:
    if note.given and profile:
        named = profile_of(note.text)
        if named.get('type') != profile.get('type'):
            profile['type'].forbidden(f'{what} type in annotation and field must match')
        elif named != profile.value:
            profile['localhostProfile'].forbidden(f'{what} profile in annotation and field must match')


def check_annotation_update(pod: Field) -> None:
    if annotations_of(pod.value) == annotations_of(pod.old):
        return
    notes = pod['metadata']['annotations']
    for key in sorted({*(notes.value or ()), *(notes.old or ())}):
        if (key == MIRROR or key.startswith(APPARMOR)) and (note := notes.entry(key)).changed:
            what = 'mirror pod annotation' if key == MIRROR else 'AppArmor annotations'
            note.forbidden(f'may not {"add" if note.old is None else "remove or update"} {what}')


def copy_apparmor_annotations(pod: Obj) -> None:
    """Fill in the fields of a new pod from its annotations. Source: pkg/registry/core/pod/strategy.go."""
    if not (notes := annotations_of(pod)) or get_path(pod, 'spec.os.name') == 'windows':
        return
    shared = get_path(pod, 'spec.securityContext.appArmorProfile')
    for container in containers_of(pod['spec']):
        profile = profile_of(notes.get(APPARMOR + container.get('name', ''), ''))
        if profile and profile != shared:
            container.setdefault('securityContext', {}).setdefault('appArmorProfile', profile)
