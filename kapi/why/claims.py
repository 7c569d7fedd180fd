"""Why a PersistentVolumeClaim has no volume, or why its volume cannot be used."""

from kapi.history.changes import Ref
from kapi.history.reader import Reader
from kapi.kinds.storage import storageclass
from kapi.why import generic
from kapi.why.findings import Finding, Findings, apply_command, events_of, listed
from kcore.contracts.localvolumes import DRIVER
from kcore.meta.gvk import NODES, PERSISTENTVOLUMES
from kcore.meta.objects import Obj, annotations_of, get_path, labels_of, spec_of, status_of

CLASSES = storageclass.KIND.resource
_OTHER_CLASS = 'create the claim again with a class from `kctl get storageclasses`.'


def is_placed(obj: Obj) -> bool:
    """Whether the scheduler has chosen a node for the claim, and waits for its volume."""
    return 'volume.kubernetes.io/selected-node' in annotations_of(obj) and not spec_of(obj).get('volumeName')


async def claim(reader: Reader, ref: Ref, obj: Obj) -> Findings:
    volume = spec_of(obj).get('volumeName') or ''
    phase = status_of(obj).get('phase')
    if phase == 'Bound':
        bound = Finding(ref, 'Bound', f'The claim is bound to volume {volume}.', severity='info')
        yield await _stranded(reader, ref, volume) or bound
        async for finding in generic.warnings(reader, ref, obj, lambda reason: reason.startswith('Volume')):
            yield finding
        return
    # The binder repeats that it waits for the provisioner, which would hide the provisioner's own report.
    events = await events_of(reader, obj)
    failures = [e for e in events if e.get('message', '').startswith('failed to provision')]
    event: Obj = next(iter(failures or events), {})
    if phase == 'Lost':
        advice = ['Restore the PersistentVolume, or delete the claim and create it again.']
        yield Finding(ref, 'ClaimLost', f'Claim {ref.name} has lost its volume.', [event.get('message')], advice)
    elif not volume and event.get('reason') in {'WaitForFirstConsumer', 'WaitForPodScheduled'}:
        message = f'Claim {ref.name} gets its volume when a pod that uses it is scheduled.'
        yield Finding(ref, 'WaitForFirstConsumer', message, severity='waiting')
    else:
        cause, advice = await _unbound(reader, spec_of(obj), event)
        message = f'Claim {ref.name} has no volume{cause and ": "}{cause}.'
        yield Finding(ref, 'ClaimUnbound', message, [event.get('message')], advice, 'problem' if advice else 'waiting')


async def _unbound(reader: Reader, spec: Obj, event: Obj) -> tuple[str, list[str]]:
    """Why a claim is unbound, as a clause, and the advice. There is no advice while the built-in provisioner works."""
    name = spec.get('storageClassName')
    said = event.get('message', '')
    volume = spec.get('volumeName')
    if volume:
        if await reader.is_missing(Ref(PERSISTENTVOLUMES, '', volume)):
            return f'the PersistentVolume "{volume}" does not exist', ['Create it, or remove spec.volumeName.']
        return f'it cannot bind to "{volume}"', ['That volume must be free, with the same class and enough capacity.']
    matching = 'Create a PersistentVolume with its class, size and access modes, or '
    if not name:
        return 'it names no StorageClass, and no free volume without a class fits', [matching + _OTHER_CLASS]
    found = await reader.get(Ref(CLASSES, '', name))
    if found is None and (await reader.is_missing(Ref(CLASSES, '', name)) or f'"{name}" not found' in said):
        command = apply_command(CLASSES, name, provisioner=DRIVER, volumeBindingMode='WaitForFirstConsumer')
        advice = [f'Let the built-in provisioner serve this class: `{command}`.', f'Or {_OTHER_CLASS}']
        return f'its StorageClass "{name}" does not exist', advice
    if found:
        provisioner = found.get('provisioner')
    elif DRIVER in said:
        provisioner = DRIVER
    else:
        provisioner = None
    if provisioner == 'kubernetes.io/no-provisioner' or 'no-provisioner' in said:
        return f'no free volume of class {name} fits, and that class creates none', [matching + _OTHER_CLASS]
    if event.get('reason') == 'ProvisioningFailed':
        return 'its provisioner has failed', [f'Correct what the message names, or {_OTHER_CLASS}']
    if provisioner == DRIVER:
        return 'the built-in provisioner has not created it yet', []
    waits = f'it waits for the provisioner {provisioner}' if provisioner else ''
    return waits, [f'Check that the provisioner of class {name} is installed and runs, or {_OTHER_CLASS}']


async def _stranded(reader: Reader, ref: Ref, name: str) -> Finding | None:
    """A finding if no node has the volume of a bound claim.

    It needs the rights to read the volume and to list nodes.
    """
    source = Ref(PERSISTENTVOLUMES, '', name)
    volume = await reader.get(source) if await reader.allowed(source) and await reader.allowed(Ref(NODES)) else None
    terms = get_path(volume or {}, 'spec.nodeAffinity.required.nodeSelectorTerms') or ()
    rules = [[r for r in term.get('matchExpressions') or () if r['operator'] == 'In'] for term in terms]
    if not rules or any(
        all(labels_of(node).get(r['key']) in r['values'] for r in wanted)
        for node in await reader.objects(NODES)
        for wanted in rules
    ):
        return None
    needs = [f'It needs a node with {r["key"]}={listed(r["values"])}.' for r in rules[0]]
    advice = [
        'To use the data, join that machine again, or copy its volume directory to a new machine and join that one.',
        f'With a backup, join a machine of the same name, and run `kctl volume restore {ref.name} FILE`.',
        f'To give the data up for good, run `kctl delete {ref.args}` and delete the pods that use the claim.',
    ]
    message = f'The node that has the volume of claim {ref.name} is no longer in the cluster.'
    return Finding(ref, 'VolumeNodeGone', message, needs, advice)
