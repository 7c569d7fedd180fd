"""The annotation that a definition needs in a group of the Kubernetes project.

Source: apiextensions-apiserver pkg/apihelpers/helpers.go, pkg/controller/apiapproval.
"""

import re

from kcore.meta.objects import Obj, annotations_of, spec_of

APPROVAL_ANNOTATION = 'api-approved.kubernetes.io'
_SEE = 'see https://github.com/kubernetes/enhancements/pull/1111'


def approval_condition(crd: Obj) -> tuple[str, str]:
    """The reason and message of the approval condition; empty for a group outside the Kubernetes project."""
    if not f'.{spec_of(crd).get("group")}'.endswith(('.k8s.io', '.kubernetes.io')):
        return '', ''
    text = annotations_of(crd).get(APPROVAL_ANNOTATION)
    needed = f'protected groups must have approval annotation "{APPROVAL_ANNOTATION}"'
    if not text:
        return 'MissingAnnotation', f'{needed}, {_SEE}'
    if text.startswith('unapproved'):
        return 'UnapprovedAnnotation', f'not approved: "{text}"'
    if re.match(r'[A-Za-z][A-Za-z0-9+.-]*://[^/?\s]+(?:[/?]|$)', text):
        return 'ApprovedAnnotation', f'approved in {text}'
    return 'InvalidAnnotation', f'{needed} with either a URL or a reason starting with "unapproved", {_SEE}'
