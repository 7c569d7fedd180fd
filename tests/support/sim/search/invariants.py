"""What must hold at every change of the store and at every start of a container. They read only the true history.

Where the lines are drawn:

- A step is judged by all that a read could have returned just before it (`History.just_before`). No component can do
  better for a fact in another object.
- Data, addresses and runs of containers are strict, also where Kubernetes trusts a cache.
- A pod can be replaced. A workload's controller may delete one on a stale view, and an eviction may come just after its
  taint was removed. But an eviction must not hit a pod that never had the reason.
- The user may force a step. Who removes a claim's protection gives up its `Delete` volume, though not a `Recycle` one
  under a running pod. Who forces the deletion of a pod, or deletes its Node, vouches that it does not run.
  Who removes an owner's finalizer gives up the orphaning.
- The collector deletes a StatefulSet's claims with their owner. So what counts is the deletion of that owner: of a pod
  by the controller, or of the set by the user, with a policy that the controller had acknowledged.
"""

import re
from collections.abc import Callable, Iterator
from datetime import timedelta

from kcore.contracts.localvolumes import claim_key
from kcore.env.simulated.loop import EPOCH
from kcore.meta.objects import (
    Obj,
    annotations_of,
    controller_of,
    finalizers_of,
    get_path,
    is_pod_finished,
    key_of,
    meta,
    name_of,
    namespace_of,
    spec_of,
    status_of,
    uid_of,
)
from kcore.meta.times import parse_time
from tests.support.sim.search.history import JUST_BEFORE_S, MANAGER, USER, Change, History, Run, is_live

CLAIMS = 'persistentvolumeclaims'
VOLUMES = 'persistentvolumes'
POLICY = 'spec.persistentVolumeReclaimPolicy'
RETENTION = 'spec.persistentVolumeClaimRetentionPolicy'
OUT_OF_SERVICE = 'node.kubernetes.io/out-of-service'
REPLACEABLE = ('pods', 'replicasets', 'controllerrevisions', 'endpointslices')
Complaints = Iterator[str]


def judge_change(history: History, change: Change) -> list[str]:
    rules = (unique_holder, *(OF_STEPS if change.author == MANAGER else ()))
    return [f'{_title(rule)}: {text}' for rule in rules for text in rule(history, change)]


def judge_run(history: History, run: Run) -> list[str]:
    return [f'{_title(rule)}: {text}' for rule in OF_RUNS for text in rule(history, run)]


def judge_deletion(history: History, uid: str) -> list[str]:
    """Judge an acknowledged DELETE by the object that had the name when the request began."""
    obj = history.present(uid)
    return [f'acknowledged deletion: {name_of(obj)} stays'] if is_live(obj) else []


def _title(rule: Callable[..., Complaints]) -> str:
    return rule.__name__.replace('_', ' ')


def released_volume(history: History, step: Change) -> Complaints:
    """A volume is neither released nor deleted while its claim exists, and a retained one is not deleted."""
    if step.plural != VOLUMES:
        return
    is_given_up = step.deletes or step.sets('status.phase') in ('Released', 'Failed')
    claim = history.present(get_path(step.obj, 'spec.claimRef.uid'))
    # A claim stays with its volume for good. Kubernetes, too, releases a second one that was provisioned for it.
    is_provisioned = 'pv.kubernetes.io/provisioned-by' in (step.obj['metadata'].get('annotations') or {})
    is_surplus = is_provisioned and get_path(claim or {}, 'spec.volumeName') not in (None, name_of(step.obj))
    if is_given_up and claim and not is_surplus:
        yield f'the claim of {name_of(step.obj)} exists'
    policies = [get_path(volume, POLICY) for volume in history.just_before(step, VOLUMES, key_of(step.obj))]
    if step.deletes and 'Delete' not in policies:
        yield f'{name_of(step.obj)} is deleted against its policy'


def erased_data(history: History, step: Change) -> Complaints:
    """A node is told to delete or empty a directory only as the volume's policy says, and when nothing uses it."""
    is_recycled = not step.old and step.sets('spec.recycle')
    if step.plural != 'localvolumes' or not (is_recycled or step.sets('spec.deleted')):
        return
    name = step.new['spec']['owner'] if is_recycled else name_of(step.new)
    past = [change.obj for change in history.changes[VOLUMES] if name_of(change.obj) == name]
    if not past:  # it was never given to a claim
        return
    volumes = [volume or past[-1] for volume in history.just_before(step, VOLUMES, name)]
    if all(get_path(volume, POLICY) != ('Recycle' if is_recycled else 'Delete') for volume in volumes):
        yield f'the policy of {name} is {get_path(volumes[-1], POLICY)}'
    if all(history.present(get_path(volume, 'spec.claimRef.uid')) for volume in volumes):
        yield f'the claim of {name} exists'
    for run in history.runs if is_recycled else ():
        if run.is_running() and history.present(uid_of(run.pod)) and claim_key(volumes[-1]) in _claims_of(run.pod):
            yield f'{name_of(run.pod)} runs on {name}'


def _claims_of(pod: Obj) -> list[str]:
    volumes = spec_of(pod).get('volumes', ())
    names = [get_path(v, 'persistentVolumeClaim.claimName') or f'{name_of(pod)}-{v["name"]}' for v in volumes]
    return [f'{namespace_of(pod)}/{name}' for name in names]


def collected_object(history: History, step: Change) -> Complaints:
    """The collector deletes only what has owners, of which none lives, and none was deleted with orphaning."""
    if step.controller != 'gc' or not step.deletes:
        return
    what = f'{step.plural}/{name_of(step.obj)}'
    owners = [reference['uid'] for reference in meta(step.old).get('ownerReferences', ())]
    if not owners:
        yield f'{what} has no owner'
    for uid in owners:
        deletion = history.deletion(uid)
        is_orphaned = deletion and 'orphan' in finalizers_of(deletion.new) and history.birth(step.obj).at < deletion.at
        if is_live(history.present(uid)):
            yield f'{what} has a live owner'
        elif is_orphaned and not history.is_forced(uid) and step.plural not in REPLACEABLE:
            yield f'{what} was to be orphaned'


def claim_of_ordinal(history: History, step: Change) -> Complaints:
    """A StatefulSet's claim is not deleted while its ordinal is wanted, or while its policy is Retain."""
    found = re.fullmatch(r'data-(.+)-(\d+)', name_of(step.obj))
    if step.plural != CLAIMS or not step.deletes or not found or step.controller == 'namespace':
        return
    owner = next(iter(meta(step.old).get('ownerReferences', ())), {})
    decision = history.deletion(owner.get('uid')) or step
    if decision.plural == 'statefulsets':
        is_acknowledged = status_of(decision.old).get('observedGeneration') == meta(decision.old)['generation']
        if is_acknowledged and get_path(decision.old, f'{RETENTION}.whenDeleted') == 'Retain':
            yield f'{name_of(step.obj)} is to be retained'
    elif decision.author == MANAGER and (decision is step or decision.controller != 'gc'):
        sets = history.just_before(decision, 'statefulsets', f'{namespace_of(step.obj)}/{found[1]}')
        if all(is_live(one) and int(found[2]) < one['spec']['replicas'] for one in sets):
            yield f'the ordinal of {name_of(step.obj)} is wanted'
        elif all(get_path(one, f'{RETENTION}.whenScaled') == 'Retain' for one in sets):
            yield f'{name_of(step.obj)} is to be retained'


def lifted_protection(history: History, step: Change) -> Complaints:
    """A claim stays while a placed pod uses it, a volume while its claim exists, and a device while it is reserved."""
    lifted = any(name.endswith('-protection') for name in {*finalizers_of(step.old)} - {*finalizers_of(step.new)})
    pods = (pod for pod in history.throughout(step, 'pods') if _is_placed(history, step, pod))
    if step.plural == CLAIMS and lifted:
        yield from (f'{name_of(pod)} uses {name_of(step.obj)}' for pod in pods if key_of(step.obj) in _claims_of(pod))
    elif step.plural == VOLUMES and lifted:
        claim = history.present(get_path(step.old, 'spec.claimRef.uid'))
        if status_of(claim).get('phase') == 'Bound' == status_of(step.old).get('phase'):
            yield f'{name_of(step.obj)} is bound'
    elif step.plural == 'resourceclaims':
        dropped = _reservations(step.old) - _reservations(step.new)
        yield from (f'{name_of(pod)} uses {name_of(step.obj)}' for pod in pods if uid_of(pod) in dropped)


def _reservations(claim: Obj) -> set[str]:
    return {consumer['uid'] for consumer in status_of(claim).get('reservedFor', ())}


def _is_placed(history: History, step: Change, pod: Obj) -> bool:
    """Whether a pod had its node before a step, and may still run there."""
    may_run = not is_pod_finished(pod) and meta(pod).get('deletionGracePeriodSeconds') != 0
    return may_run and all(spec_of(one).get('nodeName') for one in history.just_before(step, 'pods', key_of(pod)))


def emptied_namespace(history: History, step: Change) -> Complaints:
    """Only a terminating namespace is emptied, and it goes only when it is empty."""
    is_finalized = spec_of(step.old).get('finalizers') and not spec_of(step.new).get('finalizers')
    if step.plural == 'namespaces' and is_finalized:
        for plural in list(history.objects):
            left = (obj for obj in history.throughout(step, plural) if namespace_of(obj) == name_of(step.obj))
            yield from (f'{plural}/{name_of(obj)} is left in {name_of(step.obj)}' for obj in left)
    elif step.controller == 'namespace' and step.deletes:
        namespaces = history.just_before(step, 'namespaces', namespace_of(step.obj))
        if all(map(is_live, namespaces)):
            yield f'{step.plural}/{name_of(step.obj)} is deleted from a live namespace'


def expired_job(history: History, step: Change) -> Complaints:
    """The Job controller deletes a Job only when its time to live is over."""

    def has_expired(job: Obj) -> bool:
        ttl_s = spec_of(job).get('ttlSecondsAfterFinished')
        ends = [c for c in status_of(job).get('conditions', ()) if c['type'] in ('Complete', 'Failed')]
        if ttl_s is None or not ends:
            return False
        return parse_time(ends[0]['lastTransitionTime']) <= EPOCH + timedelta(seconds=step.at - ttl_s + JUST_BEFORE_S)

    if step.plural == 'jobs' and step.controller == 'job' and step.deletes:
        jobs = history.just_before(step, 'jobs', key_of(step.obj))
        if not any(map(has_expired, jobs)):
            yield f'{name_of(step.obj)} has time to live'


def revoked_token(history: History, step: Change) -> Complaints:
    """A token is deleted only when its ServiceAccount is gone."""
    if step.plural == 'secrets' and step.controller == 'serviceaccount-token' and step.deletes:
        name, uid = (annotations_of(step.old).get(f'kubernetes.io/service-account.{key}') for key in ('name', 'uid'))
        accounts = history.just_before(step, 'serviceaccounts', f'{namespace_of(step.old)}/{name}')
        if all(account and uid in (None, uid_of(account)) for account in accounts):
            yield f'the account of {name_of(step.old)} exists'


def evicted_pod(history: History, step: Change) -> Complaints:
    """An eviction needs a taint in the pod's lifetime. The pod collector needs a node that is gone."""
    node = spec_of(step.old).get('nodeName')
    if step.plural != 'pods' or not node:
        return
    if step.controller == 'tainteviction' and step.deletes:
        birth = history.birth(step.old)
        nodes = history.just_before(birth, 'nodes', node)
        nodes += [c.new for c in history.changes['nodes'] if c.at >= birth.at and name_of(c.obj) == node]
        if not any('NoExecute' in _taints(one).values() for one in nodes):
            yield f'{node} had no taint while {name_of(step.old)} lived'
    elif step.controller == 'podgc' and not is_pod_finished(step.old):
        nodes = history.just_before(step, 'nodes', node)
        if all(one and OUT_OF_SERVICE not in _taints(one) for one in nodes):
            yield f'{name_of(step.old)} is collected from {node}, which exists'


def _taints(node: Obj) -> dict[str, str]:
    return {taint['key']: taint['effect'] for taint in spec_of(node).get('taints', ())}


def unique_holder(history: History, change: Change) -> Complaints:
    """No address, port, range, volume or device has two holders."""
    for held in _held(change.plural, change.new) - _held(change.plural, change.old):
        holders = [name_of(obj) for obj in history.objects[change.plural].values() if held in _held(change.plural, obj)]
        if len(holders) > 1:
            yield f'{" and ".join(holders)} have {held}'


def _held(plural: str, obj: Obj) -> set[object]:
    spec = spec_of(obj)
    held = [spec.get('podCIDR'), spec.get('clusterIP'), *(port.get('nodePort') for port in spec.get('ports', ()))]
    if plural == CLAIMS and status_of(obj).get('phase') == 'Bound':
        held.append(spec['volumeName'])
    held += [f'{r["pool"]}/{r["device"]}' for r in get_path(obj, 'status.allocation.devices.results') or ()]
    return set(held) - {None, 'None'}


def deleted_pod(history: History, run: Run) -> Complaints:
    """An agent starts no container of a pod that was deleted before the agent began."""
    deletion = history.deletion(uid_of(run.pod))
    if deletion and deletion.at <= run.agent_since:
        yield f'{run.node} starts {name_of(run.pod)}'


def single_run(history: History, run: Run) -> Complaints:
    """A container with the restart policy Never runs at most once."""
    if run.pod['spec']['restartPolicy'] == 'Never' and any(uid_of(r.pod) == uid_of(run.pod) for r in history.runs):
        yield f'{name_of(run.pod)} runs again'


def single_ordinal(history: History, run: Run) -> Complaints:
    """No two containers of one ordinal run at once, unless the user has vouched that one of them does not run."""

    def is_vouched_for(one: Run) -> bool:
        if history.is_forced(uid_of(one.pod)):
            return True
        return any(c.author == USER and c.deletes and name_of(c.old) == one.node for c in history.changes['nodes'])

    if (controller_of(run.pod) or {}).get('kind') == 'StatefulSet':
        for other in history.runs:
            is_twin = other.is_running() and key_of(other.pod) == key_of(run.pod)
            if is_twin and not (is_vouched_for(other) or is_vouched_for(run)):
                yield f'{name_of(run.pod)} runs on {other.node} and on {run.node}'


def single_address(history: History, run: Run) -> Complaints:
    """No two pods that run on one node have one address."""
    for other in history.runs:
        if other.is_running() and (other.node, other.address) == (run.node, run.address):
            yield f'{name_of(other.pod)} and {name_of(run.pod)} have {run.address}'


OF_STEPS = (
    *(released_volume, erased_data, collected_object, claim_of_ordinal, lifted_protection),
    *(emptied_namespace, expired_job, revoked_token, evicted_pod),
)
OF_RUNS = deleted_pod, single_run, single_ordinal, single_address
