"""Rewords validation errors for later Kubernetes releases. The checks themselves use the oldest release's words.

Source: the differences between releases in pkg/apis/*/validation and in apimachinery.
"""

import re
from dataclasses import replace

from kapi.registry.strategy import Invalid
from kcore.features import ungated
from kcore.features.gates import Gates

_LABEL = '[a-z0-9]([-a-z0-9]*[a-z0-9])?'
_SEARCH_LABEL = '_?[a-z0-9]([-_a-z0-9]*[a-z0-9])?'
_OF_LABEL_VALUES = r'([lL]abels|[sS]elector|matchExpressions\[\d+]\.values\[\d+]|\.operator|\.value|forZones.*)$'
_CHANGES: dict[str, tuple[tuple[str, str, str], ...]] = {
    ungated.SHORTER_ERRORS: (
        *((rf'ownerReferences\.{key}$', f'{key} must not', 'must not') for key in ('kind', 'name', 'uid')),
        (r'conditions\[\d+]\.(lastTransitionTime|reason)$', ': must be set', ''),
        (r'conditions\[\d+]\.type$', ': must not be empty', ''),
        ('resourceVersion$', '0x0', '0'),
        ('^<nil>$|-type$', 'Invalid value: "null": ', 'Invalid value: null: '),
        ('labels$', 'Invalid value: "": `selector`', 'Invalid value: null: `selector`'),
        (r'os\.name$', ': cannot be empty', ''),
        ('ost(Network|PID|IPC)$', '`pod.Spec.HostUsers`', '`hostUsers`'),
        (r'searches\[\d+]$', rf'{_LABEL}(\.{_LABEL})*', rf'{_SEARCH_LABEL}(\.{_SEARCH_LABEL})*'),
        ('completionTime$', 'completionTime cannot be set before startTime', 'must be equal to or after `startTime`'),
        ('completionTime$', 'completionTime cannot be mutated', 'field is immutable'),
        ('TerminatedPods$', 'uncountedTerminatedPods needs to be', 'must be'),
        (r'variables\[\d+]\.name$', 'name is not a valid CEL', 'must be a valid CEL'),
        (r'^spec\.validations\[\d+]\.message$', ': message must', ': must'),
        ('type$', "type must be 'Exempt' if and only if name", "must be 'Exempt' if and only if `name`"),
    ),
    ungated.ERRORS_SAY_KEYS_AND_BYTES: (
        ('', 'a qualified name must consist', 'a valid label key must consist'),
        ('', 'name part must be no more than 63 characters', 'name part must be no more than 63 bytes'),
        ('', 'prefix part must be no more than 253 characters', 'prefix part must be no more than 253 bytes'),
        (_OF_LABEL_VALUES, 'must be no more than 63 characters', 'must be no more than 63 bytes'),
    ),
    ungated.RESIZE_REFUSAL_NAMES_GATE: (
        (
            r'^\[]$',
            'pods with pod-level resources cannot be resized',
            'resize of pods with pod-level resources is forbidden when '
            'InPlacePodLevelResourcesVerticalScalingEnabled feature gate is disabled',
        ),
    ),
    ungated.DECLARATIVE_ERRORS: (('resizePolicy$', 'when `restartPolicy`', 'when pod `restartPolicy`'),),
    ungated.MORE_DECLARATIVE_ERRORS: (
        ('^roleRef$', 'cannot change roleRef', 'field is immutable'),
        (r'^rules\[\d+]\.verbs$', ': verbs must contain at least one value', ''),
        ('maxReplicas$', ': must be set and greater than 0', ''),
        ('addresses$', ': must contain at least 1 address', ''),
        ('validationActions$', ': at least one validation action is required', ''),
        ('limited$', ': must not be empty when type is Limited', ''),
        ('queuing$', ': must not be empty if limited.limitResponse.type is Limited', ''),
    ),
}
"""The rewordings of each release rule: a pattern for the error's field, a part of its message, and its replacement."""


def worded(error: Invalid, gates: Gates) -> Invalid:
    """The validation error as the served Kubernetes release words it."""
    message = error.message
    for rule, changes in _CHANGES.items():
        for field, old, new in changes if gates.is_enabled(rule) else ():
            if old in message and re.search(field, error.field):
                message = new.join(message.rsplit(old, 1))
    return replace(error, message=message)
