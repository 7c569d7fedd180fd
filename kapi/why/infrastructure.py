"""Findings about what pods depend on: nodes and disruption budgets."""

from kapi.history.changes import Ref
from kapi.history.reader import Reader
from kapi.kinds.policy import poddisruptionbudget
from kapi.why.findings import Finding, Findings, ago
from kcore.contracts.machines import UID_LABEL
from kcore.counts import counted
from kcore.meta.gvk import PODS
from kcore.meta.objects import Obj, condition_is, get_condition, labels_of, namespace_of, spec_of, status_of
from kcore.meta.selectors import from_label_selector

BUDGETS = poddisruptionbudget.KIND.resource
_PRESSURES = {'MemoryPressure': 'memory', 'DiskPressure': 'disk space or inodes', 'PIDPressure': 'process IDs'}


def node_failure(reader: Reader, ref: Ref, node: Obj) -> Finding | None:
    ready = get_condition(node, 'Ready') or {}
    if ready.get('status') == 'True':
        return None
    when = ago(reader, ready.get('lastTransitionTime'))
    details = [ready.get('message'), 'Its pods are evicted after their tolerationSeconds, by default 5 minutes.']
    advice = ['Check the machine, its network and its node agent. For a local cluster: `kctl cluster status`.']
    if ready.get('status') == 'False':
        return Finding(ref, 'NodeNotReady', f'Node {ref.name} reported {when} that it is not ready.', details, advice)
    if UID_LABEL in labels_of(node):  # deleting its Node would leave its store member and its certificates
        remove = f'`kctl machines remove {ref.name} --force` on a server'
        advice.append(f'If the machine is off for good, release its pods: run {remove}.')
    else:
        advice.append(f'If the machine is gone for good, release its pods: `kctl delete {ref.args}`.')
    return Finding(ref, 'NodeLost', f'Node {ref.name} stopped reporting and was marked lost {when}.', details, advice)


async def node(reader: Reader, ref: Ref, obj: Obj) -> Findings:
    failure = node_failure(reader, ref, obj)
    if failure:
        yield failure
    for condition, what in _PRESSURES.items():
        if condition_is(obj, condition):
            message = f'The node is short of {what}. It evicts pods and may refuse new ones.'
            yield Finding(ref, condition, message, (), [f'Free {what} on the machine, or set limits for its pods.'])
    if spec_of(obj).get('unschedulable'):
        advice = [f'`kctl uncordon {ref.name}` ends this.']
        yield Finding(ref, 'Cordoned', 'The node is cordoned, so it gets no new pods.', (), advice, 'waiting')
        for pod in await reader.objects(PODS, containing=f'"nodeName":"{ref.name}"'):
            async for finding in budgets_of(reader, pod):
                yield finding
    elif failure is None:
        yield Finding(ref, 'Ready', 'The node is ready.', severity='info')


async def budget(_: Reader, ref: Ref, obj: Obj) -> Findings:
    status = status_of(obj)
    allowed = status.get('disruptionsAllowed')
    if allowed:
        yield Finding(ref, 'DisruptionsAllowed', f'The budget allows {counted(allowed, "eviction")}.', severity='info')
        return
    if spec_of(obj).keys().isdisjoint({'minAvailable', 'maxUnavailable'}):
        message = f'PodDisruptionBudget {ref.name} blocks evictions and drains, because it sets no bound.'
        advice = [f'Set minAvailable or maxUnavailable: `kubectl edit {ref.args}`.']
        yield Finding(ref, 'DisruptionBudget', message, (), advice, 'waiting')
        return
    message = (
        f'PodDisruptionBudget {ref.name} blocks evictions and drains: it requires '
        f'{counted(status.get("desiredHealthy", 0), "healthy pod")} and has {status.get("currentHealthy", 0)}.'
    )
    relax = 'lower minAvailable' if 'minAvailable' in spec_of(obj) else 'raise maxUnavailable'
    advice = [f'Run more replicas, repair the pods that are not ready, or {relax}: `kubectl edit {ref.args}`.']
    yield Finding(ref, 'DisruptionBudget', message, (), advice, 'waiting')


async def budgets_of(reader: Reader, pod: Obj) -> Findings:
    """The budgets that block the pod's eviction."""
    for obj in await reader.objects(BUDGETS, namespace_of(pod)):
        covers = from_label_selector(spec_of(obj).get('selector')).matches(labels_of(pod))
        if covers and not status_of(obj).get('disruptionsAllowed'):
            async for finding in budget(reader, Ref.of(BUDGETS, obj), obj):
                yield finding
