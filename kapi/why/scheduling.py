"""Why a pod has no node: the scheduler's verdicts as a table, and advice for each reason in them.

The scheduler's event names only the first filter that rejects a node. The table has every filter that applies to the
pod, as of the scheduler's last attempt.
"""

import re
from collections import defaultdict
from decimal import Decimal

from kapi.history.changes import Ref
from kapi.history.reader import Reader
from kapi.history.records import micros
from kapi.why.findings import Finding, ago, listed, pairs
from kapi.why.generic import held_by_restore
from kcore.contracts.causes import FilterVerdict
from kcore.contracts.holders import HOLDER
from kcore.contracts.machines import HOLD_PREFIX
from kcore.counts import counted
from kcore.features import ungated
from kcore.meta import quantity
from kcore.meta.gvk import NODES, PODS
from kcore.meta.objects import Obj, get_condition, is_pod_finished, meta, name_of, spec_of, status_of
from kcore.meta.podresources import exactly, pod_total
from kcore.meta.times import parse_time

ROWS_MAX = 50
"""The most rows of the verdict table. With more nodes, those with equal verdicts share a row."""
_CORDON_TAINT = 'node.kubernetes.io/unschedulable'
_AFTERTHOUGHTS = re.compile(r' preemption:|(?<=\.) (?:no new claims to deallocate|still not schedulable|not found)')
_TAINT = re.compile(r'untolerated taint \{[^{}]*\}')
_ADVICE = {
    'untolerated taint(s)': 'The pod does not tolerate a taint. Those who may list nodes can see which.',
    'Too many pods': 'A node runs its maximum number of pods. Delete pods or add a node.',
    'were unschedulable': 'A node is cordoned. `kctl uncordon NODE` lets it take pods again.',
    'free ports': 'Another pod uses the same hostPort. Remove hostPort and use a Service, or choose another port.',
    'pod affinity rules': 'The podAffinity requires a matching pod nearby. Start that pod, or make the rule preferred.',
    'anti-affinity': 'A podAntiAffinity keeps pods apart. Add a node, run fewer replicas, or make the rule preferred.',
    'missing required label': 'Label the nodes with the topologyKey of the topologySpreadConstraints.',
    'topology spread': 'Raise maxSkew in topologySpreadConstraints, or set whenUnsatisfiable: ScheduleAnyway.',
    "has a PersistentVolume's data": (
        'A hostPath or local volume of the pod has its files on one machine, and the pod has to run there. '
        f'To start without them elsewhere, run `kctl annotate pv NAME {HOLDER}-`.'
    ),
    'persistent volumes to bind': 'Create a PersistentVolume that fits the claim, or use a class with a provisioner.',
    'free storage': 'Request less storage in the claim.',
    'is not installed on the node': "Run the CSI driver's node plugin on the nodes.",
    'required features': "The pod uses a feature that is missing in the nodes' status.declaredFeatures.",
    'allocate all claims': 'One node must have free devices for all claims of the pod, and pass the other filters too.',
    'resourceclaim not available': 'A claim is allocated on another node. It stays there while other pods use it.',
    'timed out trying': 'The search for devices is too long. Use fewer requests and constraints in the claims.',
    'no nodes available': 'The cluster has no nodes. `kctl cluster status` shows whether their agents run.',
}


async def unscheduled(reader: Reader, ref: Ref, pod: Obj) -> Finding:
    spec = spec_of(pod)
    condition = get_condition(pod, 'PodScheduled') or {}
    gates = spec.get('schedulingGates')
    if hold := next((gate['name'] for gate in gates or () if gate['name'].startswith(HOLD_PREFIX)), ''):
        return held_by_restore(ref, hold)
    if gates:
        message = f'The pod is held back by scheduling gates: {listed(gate["name"] for gate in gates)}.'
        return Finding(ref, 'SchedulingGated', message, (), ['Remove spec.schedulingGates to release it.'], 'waiting')
    if not condition.get('message'):
        message = f'The scheduler "{spec.get("schedulerName")}" has not handled the pod yet.'
        created = f'The pod was created {ago(reader, meta(pod).get("creationTimestamp"))}.'
        check = 'If this lasts, check spec.schedulerName, and that this scheduler runs.'
        return Finding(ref, 'NotScheduled', message, [created], [check], 'waiting')
    node = status_of(pod).get('nominatedNodeName')
    if node:
        message = f'The pod waits for pods of lower priority to leave {node}.'
        return Finding(ref, 'Preempting', message, severity='waiting')
    said = _AFTERTHOUGHTS.split(condition.get('message', ''))[0]
    if condition.get('reason') == 'SchedulerError':
        return Finding(ref, 'SchedulerError', 'The scheduler has met an error, and tries the pod again.', [said])
    remarks = await reader.remarks(ref, 'verdicts', micros(parse_time(meta(pod)['creationTimestamp'])))
    per_node = re.search(r'available: \d', said)
    text = remarks[0].value.decode() if remarks and per_node else ''
    named = await reader.may(Ref(NODES))
    if not named and reader.gates.is_enabled(ungated.SCHEDULER_NAMES_NO_TAINTS):
        text = _TAINT.sub('untolerated taint(s)', text)
    verdicts = FilterVerdict.parse_all(text) if text else []
    reasons = ', '.join(
        [
            said.replace('taint(s)', '') if named and verdicts else said,
            *(reason for verdict in verdicts for reason in verdict.filters.values()),
        ]
    )
    table = _table(verdicts, named=named)
    advice = await _advice(reader, pod, reasons)
    return Finding(ref, 'Unschedulable', 'The pod is Pending because no node can run it.', [said], advice, table=table)


def _table(verdicts: list[FilterVerdict], *, named: bool) -> list[list[str]]:
    filters = list(dict.fromkeys(name for verdict in verdicts for name in verdict.filters))
    singly = named and sum(verdict.total for verdict in verdicts) <= ROWS_MAX
    rows: list[list[str]] = []
    for total, nodes, said in verdicts:
        cells = [re.sub(r'^node\(s\) (had |were )?', '', said.get(name) or 'ok') for name in filters]
        if singly and len(nodes) == total:
            rows += ([node, *cells] for node in nodes)
        elif named and nodes:
            rows.append([f'{nodes[0]} and {total - 1} more' if total > 1 else nodes[0], *cells])
        else:
            rows.append([counted(total, 'node'), *cells])
    return [['Node', *filters], *sorted(rows)]


async def _advice(reader: Reader, pod: Obj, reasons: str) -> list[str]:
    requests = pod_total(spec_of(pod), 'requests', exactly)
    advice = [
        f'The pod requests {_amount(name, amount)} {name}{await _most_free(reader, name)}. '
        f'Lower resources.requests.{name}, delete other pods, or add a larger node.'
        for name, amount in requests.items()
        if f'Insufficient {name}' in reasons
    ]
    for taint in re.findall(r'untolerated taint \{([^:{]+):', reasons):
        if not taint.startswith('node.kubernetes.io/'):
            advice.append(f'Add a toleration for "{taint}", or remove the taint: `kubectl taint node NODE {taint}-`.')
        elif taint != _CORDON_TAINT:
            advice.append(f'A node is unhealthy ({taint}). `kctl why node/NODE` explains it.')
    if 'node affinity/selector' in reasons:
        selector = spec_of(pod).get('nodeSelector')
        if selector:
            command = f'kctl label node NODE {pairs(selector).replace(",", " ")}'
            advice.append(f'The nodeSelector requires {pairs(selector)}. Correct it, or label a node: `{command}`.')
        if (spec_of(pod).get('affinity') or {}).get('nodeAffinity'):
            advice.append('Compare spec.affinity.nodeAffinity with `kctl get nodes --show-labels`.')
    return advice + [text for part, text in _ADVICE.items() if part in reasons]


async def _most_free(reader: Reader, resource: str) -> str:
    """A clause about the node with the most room. Empty unless the user may list all nodes and pods."""
    nodes = await reader.objects(NODES)
    if not nodes or not await reader.allowed(Ref(PODS)):
        return ''
    used: dict[str, Decimal] = defaultdict(Decimal)
    for pod in await reader.objects(PODS, containing=f'"{resource}"'):
        if not is_pod_finished(pod):
            used[spec_of(pod).get('nodeName', '')] += pod_total(spec_of(pod), 'requests', exactly).get(resource, 0)
    free = max(exactly(status_of(node).get('allocatable')).get(resource, 0) - used[name_of(node)] for node in nodes)
    return f', and the emptiest node has {_amount(resource, max(free, Decimal()))} left'


def _amount(resource: str, amount: Decimal) -> str:
    return quantity.format(amount, 'BinarySI' if resource in {'memory', 'ephemeral-storage'} else 'DecimalSI')
