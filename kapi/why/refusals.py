"""Why the API server refused a write: quotas, webhooks, policies, field ownership, disruption budgets."""

import re
from dataclasses import replace

import orjson

from kapi.history.changes import Ref, author_of, note_of
from kapi.history.reader import PAST, Reader
from kapi.history.records import SECOND, Record, time_text
from kapi.why.findings import Finding, Findings, ago
from kapi.why.infrastructure import budgets_of
from kcore.meta.gvk import LEASES, NODES, PODS
from kcore.meta.objects import Obj, meta, spec_of

RECENT = 3600 * SECOND
_KINDS = (
    (
        r'exceeded quota: ([\w.-]+)', 'QuotaExceeded', 'the ResourceQuota {0} does not allow it',
        'Request less, delete other objects, or raise the quota. See `kctl get resourcequota {0} -n {namespace}`.',
    ),
    (
        r'failed quota: ([\w.-]+): must specify', 'QuotaIncomplete', 'the ResourceQuota {0} requires resource amounts',
        'Set the named requests and limits on every container, or add a LimitRange with defaults.',
    ),
    (
        r'admission webhook "([^"]+)" denied', 'WebhookDenied', 'the admission webhook {0} denied it',
        'Change the object as the message of the webhook demands, or ask the owner of the webhook. '
        'See `kctl get validatingwebhookconfigurations,mutatingwebhookconfigurations`.',
    ),
    (
        r'failed calling webhook "([^"]+)"', 'WebhookFailed', 'the admission webhook {0} does not answer',
        'Start the server of the webhook, or delete its configuration if it was uninstalled. '
        'See `kctl get validatingwebhookconfigurations,mutatingwebhookconfigurations`.',
    ),
    (
        r"ValidatingAdmissionPolicy '([^']+)'", 'PolicyDenied', 'the admission policy {0} denied it',
        'Read its rules: `kctl get validatingadmissionpolicy {0} -o yaml`.',
    ),
    (
        r"policy ['\"](\S+)['\"] (?:with binding \S+ )?denied", 'PolicyDenied', 'the admission policy {0} denied it',
        'Read its rules: `kctl get mutatingadmissionpolicy {0} -o yaml`.',
    ),
    (
        r'violates PodSecurity "([^"]+)"', 'PodSecurity', 'the namespace enforces the Pod Security level {0}',
        'Set the fields that the message names.',
    ),
    (
        r'runs no programs of the machine\. (.+)', 'HostProgram', 'its image is a program of the machine', '{0}.',
    ),
    (
        r'serviceaccount "([^"]+)" not found', 'MissingServiceAccount', 'the ServiceAccount {0} does not exist',
        'Create it with `kctl create serviceaccount {0} -n {namespace}`, or correct serviceAccountName.',
    ),
    (
        r'conflicts? with "([^"]+)"', 'FieldConflict', 'the field manager "{0}" owns fields that it would change',
        'Remove these fields from your manifest to leave them to "{0}", '
        'or take them over with `kubectl apply --server-side --force-conflicts`.',
    ),
    (r'disruption budget', 'EvictionRefused', 'a PodDisruptionBudget protects the pod', ''),
    (r' is invalid: ', 'Invalid', 'the object is invalid', 'Correct the fields that the message names.'),
)  # fmt: skip


def refusal(ref: Ref, what: str, text: str) -> Finding:
    """The finding for a refused write.

    `what` is the action, as the start of a sentence, and `text` the server's message.
    """
    for pattern, reason, why, advice in _KINDS:
        match = re.search(pattern, text)
        if match:
            message = f'{what} was refused: {why.format(*match.groups())}.'
            return Finding(ref, reason, message, [text], [advice.format(*match.groups(), namespace=ref.namespace)])
    return Finding(ref, 'Refused', f'{what} was refused.', [text], ['Correct what the message names.'])


async def recent(reader: Reader, ref: Ref, obj: Obj | None) -> Findings:
    """The findings for recently refused writes to an object, one for each reason.

    A refusal is left out if the same request has succeeded since, or if it concerned an earlier object of that name.
    """
    seen: set[str] = set()
    for record in await reader.remarks(ref, 'refused', reader.now - RECENT):
        note = note_of(record)
        status = orjson.loads(record.value)
        what = 'eviction' if note.subresource == 'eviction' else f'{note.subresource} {note.verb} request'.strip()
        when = ago(reader, time_text(record.at))
        finding = refusal(ref, f'The {what} by {author_of(record)["text"]} {when}', status['message'])
        if finding.reason in seen:
            continue
        seen.add(finding.reason)
        if await _is_settled(reader, ref, record):
            continue
        more = [cause['message'] for cause in status['causes'] if cause['message'] not in status['message']]
        harmless = obj is not None and finding.reason == 'Invalid'
        details = [*finding.details, *more] if await reader.may(ref, PAST) else []  # a message may quote the object
        yield replace(finding, details=details, severity='info' if harmless else 'problem')
        if obj is not None and finding.reason == 'EvictionRefused':
            async for budget in budgets_of(reader, obj):
                yield budget


async def of_components(reader: Reader, ref: Ref, obj: Obj) -> Findings:
    """The findings for refused Leases of the components that act on an object. Without its Lease, each one stops."""
    leases = {}
    if ref.resource == NODES:
        leases['The node agent'] = Ref(LEASES, 'kube-node-lease', ref.name)
    if ref.resource == PODS and not spec_of(obj).get('nodeName'):
        leases['The scheduler'] = Ref(LEASES, 'kube-system', 'kube-scheduler')
    elif 'status' in obj:
        leases['The controller manager'] = Ref(LEASES, 'kube-system', 'kube-controller-manager')
    for component, lease in leases.items():
        if await reader.allowed(lease):
            async for finding in recent(reader, lease, None):
                yield replace(finding, message=f'{component} cannot renew its Lease. {finding.message}')


async def _is_settled(reader: Reader, ref: Ref, refused: Record) -> bool:
    if ref.resource == LEASES:  # the history does not record renewals
        lease = await reader.get(ref)
        return lease is not None and int(meta(lease)['resourceVersion']) > refused.rv

    def sender(record: Record) -> tuple[str, ...]:
        note = note_of(record)
        return note.user, note.agent, note.verb, note.subresource

    change = await reader.last_change(
        ref, lambda c: c.record.rv <= refused.rv or c.record.type != 'updated' or sender(c.record) == sender(refused)
    )
    return change is not None and change.record.rv > refused.rv
