"""The reference scheduler: one node at a time, everything recounted from the API objects.

It imports nothing from the product and keeps no state. A pod that is on a node has `spec.nodeName`.
"""

from collections import Counter
from dataclasses import dataclass, field, replace
from functools import cache

REQUIRED = 'requiredDuringSchedulingIgnoredDuringExecution'
PREFERRED = 'preferredDuringSchedulingIgnoredDuringExecution'
HOST = 'kubernetes.io/hostname'
ZONE = 'topology.kubernetes.io/zone'
GPU = 'example.com/gpu'
MI = 2**20


@dataclass
class State:
    nodes: list[dict]
    placed: list[dict]
    nominated: list[dict]
    """Pending pods, each with the node that it waits for as `spec.nodeName`."""
    others: dict[str, dict[str, dict]]
    """The other API objects, by kind and name."""
    args: dict[str, dict] = field(default_factory=dict)
    """The profile's arguments by plugin."""
    disabled: tuple[str, ...] = ()
    """Filters that the profile leaves out."""

    def on(self, node):
        return [pod for pod in self.placed if pod['spec']['nodeName'] == node['metadata']['name']]

    def near(self, node, key):
        """The pods in the topology domain of `node`."""
        if key not in labels(node):
            return []
        return [pod for other in self.nodes if labels(other).get(key) == labels(node)[key] for pod in self.on(other)]


def dig(obj, *path, default=()):
    for step in path:
        if step not in obj:
            return default
        obj = obj[step]
    return obj


def name(obj):
    return obj['metadata']['name']


def labels(obj):
    return obj['metadata']['labels']


def namespace(obj):
    return obj['metadata']['namespace']


def priority(pod):
    return pod['spec']['priority']


@cache
def amount(text):
    """Parse an amount as the generator writes it: cpu with `m`, memory with `Mi`."""
    return int(text[:-2]) * MI if text.endswith('Mi') else int(text.removesuffix('m'))


def capacity(node, resource):
    return amount(node['status']['allocatable'].get(resource, '0'))


def requested(pods, resource, absent='0'):
    if resource == 'pods':
        return len(pods)
    total = 0
    for pod in pods:
        need = 0
        for container in pod['spec']['containers']:
            need += amount(container['resources']['requests'].get(resource, absent))
        for container in pod['spec']['initContainers']:
            need = max(need, amount(container['resources']['requests'].get(resource, absent)))
        total += need
    return total


def holds(expression, values):
    value = values.get(expression['key'])
    operator = expression['operator']
    given = expression.get('values', [])
    if operator in ('Gt', 'Lt'):
        return value is not None and (int(value) > int(given[0]) if operator == 'Gt' else int(value) < int(given[0]))
    return {
        'In': value in given,
        'NotIn': value not in given,
        'Exists': value is not None,
        'DoesNotExist': value is None,
    }[operator]


def selects(selector, values):
    if selector is None or any(values.get(key) != value for key, value in selector.get('matchLabels', {}).items()):
        return False
    return all(holds(one, values) for one in selector.get('matchExpressions', ()))


def node_term(term, node):
    results = [holds(one, labels(node)) for one in term.get('matchExpressions', ())]
    results += [holds(one, {'metadata.name': name(node)}) for one in term.get('matchFields', ())]
    return bool(results) and all(results)


def allows(affinity, node):
    return REQUIRED not in affinity or any(node_term(term, node) for term in affinity[REQUIRED]['nodeSelectorTerms'])


def wants(pod, node):
    selected = selects({'matchLabels': pod['spec'].get('nodeSelector', {})}, labels(node))
    return selected and allows(dig(pod, 'spec', 'affinity', 'nodeAffinity'), node)


def tolerates(pod, taint):
    """Whether the pod tolerates the taint. The generator leaves out each field of a toleration that is a wildcard."""
    fields = ('key', 'value', 'effect')
    return any(all(t[f] == taint.get(f) for f in fields if f in t) for t in pod['spec']['tolerations'])


def untolerated(pod, node, *effects):
    return [taint for taint in node['spec']['taints'] if taint['effect'] in effects and not tolerates(pod, taint)]


def terms(pod, kind, strength):
    return dig(pod, 'spec', 'affinity', kind, strength)


def same_keys(rule, holder, pod):
    return all(
        labels(pod).get(key) == labels(holder)[key] for key in rule.get('matchLabelKeys', ()) if key in labels(holder)
    )


def targets(s, holder, term, pod):
    if 'namespaces' in term or 'namespaceSelector' in term:
        space = dig(s.others['Namespace'], namespace(pod), 'metadata', 'labels', default={})
        inside = namespace(pod) in term.get('namespaces', ()) or selects(term.get('namespaceSelector'), space)
    else:
        inside = namespace(pod) == namespace(holder)
    return inside and selects(term['labelSelector'], labels(pod)) and same_keys(term, holder, pod)


def constraints(s, pod, when):
    """The pod's spread constraints, each with the `selectors` that a counted pod matches."""
    own = pod['spec']['topologySpreadConstraints']
    if own:
        return [{**c, 'selectors': [c['labelSelector'] or None]} for c in own if c['whenUnsatisfiable'] == when]
    services = [
        {'matchLabels': x['spec']['selector']} for x in s.others['Service'].values() if namespace(x) == namespace(pod)
    ]
    selectors = [selector for selector in services if selects(selector, labels(pod))]
    owners = [s.others['ReplicaSet'].get(owner['name']) for owner in pod['metadata']['ownerReferences']]
    selectors += [owner['spec']['selector'] for owner in owners if owner]
    system = [
        {'topologyKey': k, 'maxSkew': n, 'whenUnsatisfiable': 'ScheduleAnyway'} for k, n in ((HOST, 3), (ZONE, 5))
    ]
    defaults = dig(s.args, 'PodTopologySpread', 'defaultConstraints', default=system)
    return [{**c, 'selectors': selectors} for c in defaults if selectors and c['whenUnsatisfiable'] == when]


def siblings(pod, rule, pods):
    return sum(
        namespace(other) == namespace(pod)
        and 'deletionTimestamp' not in other['metadata']
        and all(selects(selector, labels(other)) for selector in rule['selectors'])
        and same_keys(rule, pod, other)
        for other in pods
    )


def domains(s, pod, rule, rules):
    counts = Counter()
    for node in s.nodes:
        if any(other['topologyKey'] not in labels(node) for other in rules):
            continue
        if rule.get('nodeAffinityPolicy') != 'Ignore' and not wants(pod, node):
            continue
        if rule.get('nodeTaintsPolicy') == 'Honor' and not taints_pass(s, pod, node):
            continue
        counts[labels(node)[rule['topologyKey']]] += siblings(pod, rule, s.on(node))
    return counts


def claim_names(pod):
    return [volume['persistentVolumeClaim']['claimName'] for volume in pod['spec']['volumes']]


def claims(s, pod):
    """The pod's claims, with None for a missing one."""
    return [s.others['PersistentVolumeClaim'].get(claim) for claim in claim_names(pod)]


def volumes(s, pod):
    """The volumes of the pod's claims, with None for a missing one."""
    return [claim and s.others['PersistentVolume'].get(claim['spec']['volumeName']) for claim in claims(s, pod)]


def cordon_passes(s, pod, node):
    return not node['spec']['unschedulable'] or tolerates(
        pod, {'key': 'node.kubernetes.io/unschedulable', 'effect': 'NoSchedule'}
    )


def taints_pass(s, pod, node):
    return not untolerated(pod, node, 'NoSchedule', 'NoExecute')


def node_affinity_passes(s, pod, node):
    return wants(pod, node) and allows(dig(s.args, 'NodeAffinity', 'addedAffinity'), node)


def ports_pass(s, pod, node):
    mine, taken = (
        [port for p in pods for c in p['spec']['containers'] for port in c['ports']] for pods in ([pod], s.on(node))
    )
    return not any(
        (a['hostPort'], a['protocol']) == (b['hostPort'], b['protocol']) and len({a['hostIP'], b['hostIP']} - {''}) < 2
        for a in mine
        for b in taken
    )


def resources_pass(s, pod, node):
    checked = {'pods', 'cpu', 'memory', GPU} - set(dig(s.args, 'NodeResourcesFit', 'ignoredResources'))
    pods = [pod, *s.on(node)]
    return all(requested(pods, r) <= capacity(node, r) for r in checked if requested([pod], r))


def restrictions_pass(s, pod, node):
    exclusive = [name(c) for c in claims(s, pod) if c and 'ReadWriteOncePod' in c['spec']['accessModes']]
    return not any(claim in claim_names(other) for claim in exclusive for n in s.nodes for other in s.on(n))


def limits_pass(s, pod, node):
    mine, taken = ({name(v) for p in pods for v in volumes(s, p) if v} for pods in ([pod], s.on(node)))
    drivers = dig(s.others['CSINode'], name(node), 'spec', 'drivers')
    return mine <= taken or all(len(mine | taken) <= driver['allocatable']['count'] for driver in drivers)


def binding_passes(s, pod, node):
    return all(v and allows({REQUIRED: v['spec']['nodeAffinity']['required']}, node) for v in volumes(s, pod))


def zone_passes(s, pod, node):
    zones = [labels(v)[ZONE] for v in volumes(s, pod) if v and ZONE in labels(v)]
    return ZONE not in labels(node) or all(zone == labels(node)[ZONE] for zone in zones)


def spread_passes(s, pod, node):
    rules = constraints(s, pod, 'DoNotSchedule')
    for rule in rules:
        if rule['topologyKey'] not in labels(node):
            return False
        counts = domains(s, pod, rule, rules)
        lowest = min(counts.values()) if len(counts) >= rule.get('minDomains', 1) else 0
        if counts[labels(node)[rule['topologyKey']]] + siblings(pod, rule, [pod]) - lowest > rule['maxSkew']:
            return False
    return True


def has_company(s, pod, node):
    wanted = terms(pod, 'podAffinity', REQUIRED)
    keys = [term['topologyKey'] for term in wanted]

    def liked(other):
        return all(targets(s, pod, term, other) for term in wanted)

    if all(any(map(liked, s.near(node, key))) for key in keys):
        return True
    first = not any(liked(other) for n in s.nodes if labels(n).keys() & keys for other in s.on(n))
    return first and liked(pod) and all(key in labels(node) for key in keys)


def pod_affinity_passes(s, pod, node):
    return has_company(s, pod, node) and not any(
        targets(s, holder, term, target) and other in s.near(node, term['topologyKey'])
        for other in s.placed
        for holder, target in ((pod, other), (other, pod))
        for term in terms(holder, 'podAntiAffinity', REQUIRED)
    )


FILTERS = {
    'NodeUnschedulable': cordon_passes,
    'TaintToleration': taints_pass,
    'NodeAffinity': node_affinity_passes,
    'NodePorts': ports_pass,
    'NodeResourcesFit': resources_pass,
    'VolumeRestrictions': restrictions_pass,
    'NodeVolumeLimits': limits_pass,
    'VolumeBinding': binding_passes,
    'VolumeZone': zone_passes,
    'PodTopologySpread': spread_passes,
    'InterPodAffinity': pod_affinity_passes,
}


def rejecting(s, pod, node):
    """The first filter that rejects the node, without or with its nominated pods. None if the pod fits."""
    coming = [
        p
        for p in s.nominated
        if p['spec']['nodeName'] == name(node) and name(p) != name(pod) and priority(p) >= priority(pod)
    ]
    for state in [s, replace(s, placed=s.placed + coming)] if coming else [s]:
        for plugin, passes in FILTERS.items():
            if plugin not in s.disabled and not passes(state, pod, node):
                return plugin
    return None


def feasible(s, pod):
    return [node for node in s.nodes if not rejecting(s, pod, node)]
