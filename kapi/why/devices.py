"""Why a ResourceClaim has no devices, and which of its claims a pod waits for."""

from kapi.history.changes import Ref
from kapi.history.reader import Reader
from kapi.why.findings import Finding, Findings, events_of, listed
from kapi.why.survey import Survey
from kcore.allocator.extended import claim_for, classes_by_resource
from kcore.allocator.inventory import DeviceId
from kcore.allocator.results import allocation_of, binding_failure, unmet_conditions
from kcore.meta.devices import (
    DEVICECLASSES,
    RESOURCECLAIMS,
    RESOURCECLAIMTEMPLATES,
    claim_name,
    is_made_for,
    results_of,
)
from kcore.meta.gvk import PODS
from kcore.meta.objects import Obj, deleting, get_condition, spec_of, status_of
from kcore.meta.podresources import exactly, pod_total


async def claim(reader: Reader, ref: Ref, obj: Obj) -> Findings:
    if allocation_of(obj) is not None:
        yield _allocated(ref, obj)
        return
    for finding in await Survey(reader, ref.namespace).explain(ref, f'Claim {ref.name}', obj):
        yield finding


def _allocated(ref: Ref, obj: Obj) -> Finding:
    driver = "Look at the driver's log."
    failed = binding_failure(obj)
    if failed:
        message = f'A device of claim {ref.name} has failed to bind: {failed["type"]}.'
        return Finding(ref, 'DeviceBindingFailed', message, [failed.get('message')], [driver])
    unmet = unmet_conditions(obj)
    if unmet:
        message = f'Claim {ref.name} waits until the driver has made its devices ready.'
        details = [f'Device {device} lacks the condition {name}.' for device, name in unmet]
        return Finding(ref, 'DeviceBindingPending', message, details, [f'If this lasts: {driver}'], 'waiting')
    devices = listed(str(DeviceId.of(result)) for result in results_of(obj)) or 'no devices'
    users = listed(one['name'] for one in status_of(obj).get('reservedFor') or ())
    details = [f'It is reserved for {users}.' if users else 'No pod uses it.']
    return Finding(ref, 'Allocated', f'Claim {ref.name} has {devices}.', details, severity='info')


async def of_pod(reader: Reader, ref: Ref, pod: Obj) -> Findings:
    """The findings about the ResourceClaims and extended resources that an unscheduled pod waits for."""
    if not reader.serves(RESOURCECLAIMS):
        return
    survey = Survey(reader, ref.namespace)
    for entry in spec_of(pod).get('resourceClaims') or ():
        name = claim_name(pod, entry)
        if name is None:
            yield await _not_generated(reader, ref, pod, entry['resourceClaimTemplateName'])
        elif name:
            own = Ref(RESOURCECLAIMS, ref.namespace, name)
            for finding in await _obstacles(survey, own, pod, generated='resourceClaimName' not in entry):
                yield finding
    said = (get_condition(pod, 'PodScheduled') or {}).get('message', '')
    if 'allocate all claims' in said and reader.gates.is_enabled('DRAExtendedResource'):
        asked = [
            name for name, amount in pod_total(spec_of(pod), 'requests', exactly).items() if '/' in name and amount
        ]
        classes = classes_by_resource(await reader.objects(DEVICECLASSES)) if asked else {}
        backed = {name: classes[name] for name in asked if name in classes}
        if backed:
            for finding in await survey.explain(ref, f'The request for {listed(backed)}', claim_for(pod, backed)[0]):
                if finding.severity == 'problem':
                    yield finding


async def _obstacles(survey: Survey, ref: Ref, pod: Obj, *, generated: bool) -> list[Finding]:
    obj = await survey.reader.get(ref)
    if obj is None:
        advice = ['Create the claim, or correct spec.resourceClaims of the pod.']
        missing = Finding(ref, 'MissingResourceClaim', f'The ResourceClaim {ref.name} does not exist.', (), advice)
        return [missing] if await survey.reader.is_missing(ref) else []
    if deleting(obj):
        advice = ['Create the claim again when it is gone.']
        return [Finding(ref, 'ResourceClaimDeleted', f'The ResourceClaim {ref.name} is being deleted.', (), advice)]
    if generated and not is_made_for(obj, pod):
        advice = [f'Create the pod again: `kctl delete {Ref.of(PODS, pod).args}`.']
        return [
            Finding(ref, 'ForeignResourceClaim', f'The ResourceClaim {ref.name} belongs to another pod.', (), advice)
        ]
    if allocation_of(obj) is not None:
        return [finding for finding in [_allocated(ref, obj)] if finding.severity != 'info']
    return [one for one in await survey.explain(ref, f'Claim {ref.name}', obj) if one.severity == 'problem']


async def _not_generated(reader: Reader, ref: Ref, pod: Obj, name: str) -> Finding:
    template = Ref(RESOURCECLAIMTEMPLATES, ref.namespace, name)
    if await reader.is_missing(template):
        advice = ['Create the template, or correct spec.resourceClaims of the pod.']
        message = f'The ResourceClaimTemplate {name} does not exist.'
        return Finding(template, 'MissingResourceClaimTemplate', message, (), advice)
    failures = [e.get('message') for e in await events_of(reader, pod) if e['reason'] == 'FailedResourceClaimCreation']
    message = f'The pod waits for its claim from the template {name}.'
    return Finding(ref, 'ResourceClaimNotCreated', message, failures[:1], severity='problem' if failures else 'waiting')
