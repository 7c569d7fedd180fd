"""Says why pods are not ready when the cluster is at rest, and what the user can do about it."""

from contextlib import suppress

from kclient.errors import NotFound
from kcore.contracts.localvolumes import DRIVER
from kcore.contracts.simulation import SCRIPT_PREFIX
from kcore.meta.objects import Obj, annotations_of, name_of, status_of, uid_of
from knode.runtime import scripts
from kubeling.finder.judging.records import Key, Record, Stall
from kubeling.finder.model import Setup, without_padding
from kubeling.finder.running.cluster import FinderCluster

_ADD_IT = 'Add it to the manifests with -f.'
_REMEDIES = {
    'ClaimUnbound': f'With -f, add its StorageClass with "provisioner: {DRIVER}", or a PersistentVolume that fits.',
    'MissingConfigMap': _ADD_IT,
    'MissingPersistentVolumeClaim': _ADD_IT,
    'MissingSecret': _ADD_IT,
    'Unschedulable': 'Change the sample so that its pods fit, or set more "nodes" in a --scenario.',
}
"""By the reasons of `kctl why`, whose own advice has commands for a cluster that still runs."""
_HALTING_KEYS = ('ready', 'ready-after', 'live', 'start-error', 'run-for')
"""The keys of a script by which a started pod can be unready."""


async def stalls_of(cluster: FinderCluster, setup: Setup, record: Record) -> tuple[Stall, ...]:
    """A stall for each name of the pods that are unready at the end of a record."""
    unready = record.unready
    found: dict[Key, Stall] = {}
    for pod in list(cluster.stored('pods')) if unready else ():
        item = record.after.get(uid_of(pod))
        if item is None or not item.is_unready or item.key not in unready or item.key in found:
            continue
        keys = _script_keys(setup, pod)
        if status_of(pod).get('phase') != 'Pending' and not keys.keys().isdisjoint(_HALTING_KEYS):
            continue  # its script is the cause
        with suppress(NotFound):  # the cluster runs on during a request, so a pod may have ended by now
            text = f'{item.key} does not become ready. {await _cause(cluster, pod)}'
            text = without_padding(text.replace(name_of(pod), item.key.name))  # the same words in every run
            found[item.key] = Stall(item.key, text, is_accepted=keys.get('ready', '').lower() == 'false')
    return tuple(found.values())


async def _cause(cluster: FinderCluster, pod: Obj) -> str:
    worst = (await cluster.why(pod))[0]
    return ' '.join(filter(None, [worst['message'], *_evidence(worst), _REMEDIES.get(worst['reason'])]))


def _evidence(finding: Obj) -> list[str]:
    """The scheduler's or the node's own words, where the message does not have the cause."""
    if finding['reason'] == 'NotScheduled':  # its only detail is the pod's age
        return []
    return [f'({detail})' for detail in finding['details'][:1] if not detail.endswith('" not found')]


def _script_keys(setup: Setup, pod: Obj) -> dict[str, str]:
    """What the user has scripted for the containers of a pod, by their images or by annotations."""
    programs = {image: scripts.SimulatedProgram(script) for image, script in setup.pods.items()}
    keys = dict(setup.pods.get('*', {}))
    for container in pod['spec']['containers']:
        keys |= scripts.program_of(programs, container['image']).script
    own = {
        key.removeprefix(SCRIPT_PREFIX): value
        for key, value in annotations_of(pod).items()
        if key.startswith(SCRIPT_PREFIX)
    }
    return keys | {key.partition('.')[0]: value for key, value in own.items()}
