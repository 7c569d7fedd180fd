"""Which names a definition gets, and its conditions. Pure.

Source: apiextensions-apiserver pkg/controller/status/naming_controller.go, establish/establishing_controller.go.
"""

import base64
from collections.abc import Iterable
from datetime import datetime
from typing import Any

from cryptography import x509

from kapi.crd.approval import approval_condition
from kcore.meta.objects import Obj, condition_is, get_condition, get_path, set_condition, status_of


def accept_names(crd: Obj, others: Iterable[Obj], now: datetime, *, establish: bool) -> bool:
    """Settle `status.acceptedNames` and the conditions, in place; returns whether anything changed.

    others:  the definitions beside this one, of any group.
    establish:  a definition whose names are accepted is to be served from now on.
    """
    group = crd['spec']['group']
    wanted = crd['spec']['names']
    neighbours = [status_of(o).get('acceptedNames') or {} for o in others if o['spec'].get('group') == group]
    resources = {n for a in neighbours for n in (a.get('plural'), a.get('singular'), *(a.get('shortNames') or ())) if n}
    kinds = {n for a in neighbours for n in (a.get('kind'), a.get('listKind')) if n}
    status = crd.setdefault('status', {})
    status['conditions'] = status.get('conditions') or []
    accepted: Obj = dict(status.get('acceptedNames') or {})
    before = dict(accepted)
    reason = ''
    message = ''
    for field, taken in (('plural', resources), ('singular', resources), ('kind', kinds), ('listKind', kinds)):
        value = wanted.get(field) or ''
        if value and value in taken:
            reason = f'{field[0].upper()}{field[1:]}Conflict'
            message = f'"{value}" is already in use'
        elif value:
            accepted[field] = value
    clashing = [n for n in wanted.get('shortNames') or () if n in resources]
    if clashing:
        reason = 'ShortNamesConflict'
        message = f'"{clashing[0]}" is already in use'
    else:
        _put(accepted, 'shortNames', wanted.get('shortNames'))
    _put(accepted, 'categories', wanted.get('categories'))
    accepted.setdefault('plural', '')
    accepted.setdefault('kind', '')
    status['acceptedNames'] = accepted
    changed = accepted != before
    state, why = approval_condition(crd)
    if state:
        conforms = str(state == 'ApprovedAnnotation')
        changed |= set_condition(crd, 'KubernetesAPIApprovalPolicyConformant', conforms, now, reason=state, message=why)
    if reason:
        changed |= set_condition(crd, 'NamesAccepted', 'False', now, reason=reason, message=message)
        if get_condition(crd, 'Established') is None:
            why = 'not all names are accepted'
            changed |= set_condition(crd, 'Established', 'False', now, reason='NotAccepted', message=why)
        return changed
    changed |= set_condition(crd, 'NamesAccepted', 'True', now, reason='NoConflicts', message='no conflicts found')
    if not condition_is(crd, 'Established') and has_bad_bundle(crd):
        why = 'The conversion webhook CABundle is invalid'
        changed |= set_condition(crd, 'Established', 'False', now, reason='InvalidCABundle', message=why)
    elif not condition_is(crd, 'Established'):
        why = 'the initial names have been accepted'
        reason = 'InitialNamesAccepted' if establish else 'Installing'
        changed |= set_condition(crd, 'Established', str(establish), now, reason=reason, message=why)
    return changed


def has_bad_bundle(crd: Obj) -> bool:
    """Whether the CRD's conversion webhook has a `caBundle` without a certificate, such as a placeholder."""
    bundle = get_path(crd, 'spec.conversion.webhook.clientConfig.caBundle')
    if not bundle:
        return False
    try:
        x509.load_pem_x509_certificates(base64.b64decode(bundle))
    except ValueError:
        return True
    return False


def _put(accepted: Obj, field: str, value: Any) -> None:
    if value:
        accepted[field] = value
    else:
        accepted.pop(field, None)
