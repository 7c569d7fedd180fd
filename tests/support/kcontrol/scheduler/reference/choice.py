"""The reference scheduler's scores and victims. Like `model.py`, it imports nothing from the product."""

import math
from dataclasses import replace
from fractions import Fraction
from itertools import pairwise

from tests.support.kcontrol.scheduler.reference import model as m
from tests.support.kcontrol.scheduler.reference.model import HOST, MI, PREFERRED, REQUIRED, dig, labels, name, priority

CPU_AND_MEMORY = [{'name': 'cpu', 'weight': 1}, {'name': 'memory', 'weight': 1}]


def of_highest(values):
    return [100 * value // (max(values) or 1) for value in values]


def taints(s, pod, nodes):
    return [100 - score for score in of_highest([len(m.untolerated(pod, n, 'PreferNoSchedule')) for n in nodes])]


def node_affinity(s, pod, nodes):
    preferences = [*m.terms(pod, 'nodeAffinity', PREFERRED), *dig(s.args, 'NodeAffinity', 'addedAffinity', PREFERRED)]
    return of_highest([sum(w['weight'] for w in preferences if m.node_term(w['preference'], node)) for node in nodes])


def scored(resources, pod, node):
    return [r for r in resources if m.capacity(node, r['name']) and (r['name'] != m.GPU or m.requested([pod], m.GPU))]


def on_curve(shape, percent):
    for a, b in pairwise(shape):
        if a['utilization'] < percent <= b['utilization']:
            way = Fraction(percent - a['utilization'], b['utilization'] - a['utilization'])
            return 10 * a['score'] + math.trunc(10 * (b['score'] - a['score']) * way)
    return 10 * shape[0 if percent <= shape[0]['utilization'] else -1]['score']


def fit(s, pod, nodes):
    strategy = dig(s.args, 'NodeResourcesFit', 'scoringStrategy', default={'type': 'LeastAllocated'})
    shape = dig(strategy, 'requestedToCapacityRatio', 'shape')
    for node in nodes:
        votes = []
        for r in scored(strategy.get('resources', CPU_AND_MEMORY), pod, node):
            used = m.requested([pod, *s.on(node)], r['name'], {'cpu': '100m', 'memory': '200Mi'}.get(r['name'], '0'))
            percent = min(100, Fraction(100 * used, m.capacity(node, r['name'])))
            votes += [int(100 - percent if strategy['type'] == 'LeastAllocated' else percent)] * r['weight']
        if shape:
            votes = [on_curve(shape, vote) + 0.5 for vote in votes if on_curve(shape, vote)]
        yield int(sum(votes) / len(votes)) if votes else 0


def balance(s, pod, nodes):
    resources = dig(s.args, 'NodeResourcesBalancedAllocation', 'resources', default=CPU_AND_MEMORY)

    def level(node, pods):
        x = [min(1, m.requested(pods, r['name']) / m.capacity(node, r['name'])) for r in scored(resources, pod, node)]
        if len(x) == 2:  # upstream's special case, which rounds differently
            return int((1 - abs(x[0] - x[1]) / 2) * 100)
        return int((1 - math.sqrt(sum((one - sum(x) / len(x)) ** 2 for one in x) / (len(x) or 1))) * 100)

    return [50 + (50 + level(node, [pod, *s.on(node)]) - level(node, s.on(node))) // 2 for node in nodes]


def spread(s, pod, nodes):
    rules = m.constraints(s, pod, 'ScheduleAnyway')
    needed = rules if pod['spec']['topologySpreadConstraints'] or 'PodTopologySpread' in s.args else []
    counted = [node for node in nodes if all(rule['topologyKey'] in labels(node) for rule in needed)]
    raw = {}
    for node in counted:
        total = 0
        for rule in (rule for rule in rules if rule['topologyKey'] in labels(node)):
            key = rule['topologyKey']
            if key == HOST:
                count = m.siblings(pod, rule, s.on(node))
                size = len(counted)
            else:
                count = m.domains(s, pod, rule, [rule, *needed])[labels(node)[key]]
                size = len({labels(other).get(key) for other in counted})
            total += count * math.log(size + 2) + rule['maxSkew'] - 1
        raw[name(node)] = round(total)
    low = min(raw.values(), default=0)
    high = max(raw.values(), default=0)
    scores = {node: 100 * (high + low - value) // high if high else 100 for node, value in raw.items()}
    return [scores.get(name(node), 0) for node in nodes]


def pod_affinity(s, pod, nodes):
    def preferences(holder):
        signs = {'podAffinity': 1, 'podAntiAffinity': -1}
        return [(signs[k] * w['weight'], w['podAffinityTerm']) for k in signs for w in m.terms(holder, k, PREFERRED)]

    args = s.args.get('InterPodAffinity', {})
    raw = [0] * len(nodes)
    for other in [] if args.get('ignorePreferredTermsOfExistingPods') and not preferences(pod) else s.placed:
        hard = [(args.get('hardPodAffinityWeight', 1), term) for term in m.terms(other, 'podAffinity', REQUIRED)]
        met = [(weight, term) for weight, term in preferences(pod) if m.targets(s, pod, term, other)]
        met += [(weight, term) for weight, term in preferences(other) + hard if m.targets(s, other, term, pod)]
        for i, node in enumerate(nodes):
            raw[i] += sum(weight for weight, term in met if other in s.near(node, term['topologyKey']))
    return [int(100 * ((value - min(raw)) / (max(raw) - min(raw) or 1))) for value in raw]


def images(s, pod, nodes):
    def size(node, image):
        return sum(one['sizeBytes'] for one in node['status']['images'] if {image, f'{image}:latest'} & {*one['names']})

    wanted = [c['image'] for c in pod['spec']['containers'] + pod['spec']['initContainers']]
    share = {image: sum(size(node, image) > 0 for node in s.nodes) / len(s.nodes) for image in wanted}
    low = 23 * MI
    high = 1000 * MI * len(wanted)
    for node in nodes:
        total = sum(int(size(node, image) * share[image]) for image in wanted)
        yield 100 * (sorted([low, total, high])[1] - low) // (high - low)


SCORERS = {
    'TaintToleration': (taints, 3),
    'NodeAffinity': (node_affinity, 2),
    'NodeResourcesFit': (fit, 1),
    'PodTopologySpread': (spread, 2),
    'InterPodAffinity': (pod_affinity, 2),
    'NodeResourcesBalancedAllocation': (balance, 1),
    'ImageLocality': (images, 1),
}
"""The score plugins, with their default weights."""


def started(pod):
    return int(pod['status'].get('startTime', '9999')[:4])


def breaks_a_budget(s, pod, earlier):
    for budget in s.others['PodDisruptionBudget'].values():
        covered = [
            p
            for p in [*earlier, pod]
            if m.namespace(p) == m.namespace(budget) and labels(p) and m.selects(budget['spec']['selector'], labels(p))
        ]
        if pod in covered and len(covered) > budget['status']['disruptionsAllowed']:
            return True
    return False


def eviction(s, pod, node):
    """(cost, names of the victims), or None if evictions make no room on the node."""

    def fits_without(gone):
        return not m.rejecting(replace(s, placed=[p for p in s.placed if p not in gone]), pod, node)

    lower = sorted(
        (p for p in s.on(node) if priority(p) < priority(pod)), key=lambda p: (-priority(p), started(p), name(p))
    )
    if not lower or not fits_without(lower):
        return None
    protected = [p for i, p in enumerate(lower) if breaks_a_budget(s, p, lower[:i])]
    victims = lower
    for spared in protected + [p for p in lower if p not in protected]:
        fewer = [p for p in victims if p is not spared]
        if fits_without(fewer):
            victims = fewer
    violations = sum(p in protected for p in victims)
    total = sum(priority(p) + 2**31 for p in victims)
    return (violations, priority(victims[0]), total, len(victims), -started(victims[0])), set(map(name, victims))


def preemptions(s, pod):
    """The victims on each of the equally good nodes."""
    if pod['spec']['preemptionPolicy'] == 'Never':
        return {}
    found = {name(node): result for node in s.nodes if (result := eviction(s, pod, node))}
    return {node: victims for node, (cost, victims) in found.items() if cost == min(c for c, _ in found.values())}
