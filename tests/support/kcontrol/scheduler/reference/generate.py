"""Random API objects and profiles. The vocabulary is small, so that rules meet."""

import random
from collections import defaultdict

from tests.support.kcontrol.scheduler.reference.model import GPU, HOST, MI, PREFERRED, REQUIRED, ZONE

NAMESPACES = ('one', 'one', 'one', 'two')
NODE_LABELS = {ZONE: 'abc', 'rack': '123'}
POD_LABELS = {'app': 'xy', 'tier': '12'}
TOPOLOGIES = (HOST, ZONE, 'rack')
EFFECTS = ('NoSchedule', 'NoExecute', 'PreferNoSchedule', 'PreferNoSchedule')


class Generator(random.Random):
    def __init__(self, seed):
        super().__init__(seed)
        self.size = self.randint(30, 70) if seed % 200 == 99 else self.randint(2, 6)
        main = self.choice(('spread', 'spread', 'podAffinity', 'podAntiAffinity', 'claims', 'ports', 'taints', 'owner'))
        self._rates = defaultdict(lambda: self.choice((0, 0, 0, 0.15, 0.5)), {main: 0.8})

    def uses(self, feature):
        """Each cluster uses a few features heavily. With all of them at once, no pod would fit."""
        return self.random() < self._rates[feature]

    def some(self, feature, make):
        return [make() for _ in range(self.choice((1, 1, 2)))] if self.uses(feature) else []

    def partly(self, fields, share=0.5):
        return {key: value for key, value in fields.items() if self.random() < share}

    def labels(self, vocabulary, share=0.85):
        return self.partly({key: self.choice(values) for key, values in vocabulary.items()}, share)

    def node_name(self):
        return f'n{self.randrange(self.size + 1)}'

    def expression(self, vocabulary):
        key = self.choice([*vocabulary])
        counts = {'In': self.randint(1, 2), 'NotIn': 1, 'Exists': 0, 'DoesNotExist': 0}
        operator = self.choice(['In', *counts, *(('Gt', 'Lt') if key == 'rack' else ())])
        return {'key': key, 'operator': operator, 'values': self.sample(vocabulary[key], counts.get(operator, 1))}

    def selector(self):
        if self.random() < 0.7:
            return {'matchLabels': {'app': self.choice('xy')} | self.labels(POD_LABELS, 0.2)}
        return self.choice([None, {}, *[{'matchExpressions': [self.expression(POD_LABELS)]}] * 4])

    def node_term(self):
        named = {'key': 'metadata.name', 'operator': self.choice(('In', 'NotIn')), 'values': [self.node_name()]}
        return self.partly({'matchExpressions': [self.expression(NODE_LABELS)]}, 0.9) | self.partly(
            {'matchFields': [named]}, 0.2
        )

    def node_affinity(self):
        required = self.some('required nodes', self.node_term)
        preferences = self.some(
            'preferred nodes', lambda: {'weight': self.randint(1, 100), 'preference': self.node_term()}
        )
        return {PREFERRED: preferences} | ({REQUIRED: {'nodeSelectorTerms': required}} if required else {})

    def counted_pods(self):
        selector = self.selector()
        return {'labelSelector': selector} | self.partly({'matchLabelKeys': ['tier']}, 0.2 if selector else 0)

    def pod_term(self):
        scope = {
            'namespaces': self.sample(NAMESPACES, 2),
            'namespaceSelector': {'matchLabels': self.labels({'team': 'pq'})},
        }
        return {'topologyKey': self.choice(TOPOLOGIES)} | self.counted_pods() | self.partly(scope, 0.25)

    def pod_affinity(self, kind):
        preferences = self.some(
            f'preferred {kind}', lambda: {'weight': self.randint(1, 100), 'podAffinityTerm': self.pod_term()}
        )
        return {REQUIRED: self.some(kind, self.pod_term), PREFERRED: preferences}

    def constraint(self):
        options = {'minDomains': self.randint(1, 4), 'nodeAffinityPolicy': 'Ignore', 'nodeTaintsPolicy': 'Honor'}
        return {
            'topologyKey': self.choice(TOPOLOGIES),
            'maxSkew': self.choice((1, 1, 2)),
            'whenUnsatisfiable': self.choice(('DoNotSchedule', 'DoNotSchedule', 'ScheduleAnyway')),
            **self.partly(options, 0.3),
        }

    def taint(self):
        return {'key': self.choice('kl'), 'value': self.choice('uv'), 'effect': self.choice(EFFECTS)}

    def toleration(self):
        taint = self.taint()
        exact = self.random() < 0.4
        return (
            taint if exact else {'operator': 'Exists'} | self.partly({'key': taint['key'], 'effect': taint['effect']})
        )

    def port(self):
        return {
            'hostPort': self.choice((80, 81)),
            'protocol': self.choice(('TCP', 'TCP', 'UDP')),
            'hostIP': self.choice(('', '127.0.0.2', '127.0.0.3')),
        }

    def container(self):
        requests = self.partly({'cpu': f'{self.randrange(0, 1001, 125)}m', 'memory': f'{self.randrange(900)}Mi'}, 0.8)
        return {
            'name': 'c',
            'image': self.choice(('a', 'b:1', 'c')),
            'ports': self.some('ports', self.port),
            'resources': {'requests': requests | ({GPU: '1'} if self.uses('gpu') else {})},
        }

    def pod(self, name):
        namespace = self.choice(NAMESPACES)
        owners = self.some('owner', lambda: {'kind': 'ReplicaSet', 'name': f'{namespace}-0', 'controller': True})[:1]
        spec = {
            'schedulerName': self.choice(('default-scheduler', 'custom')),
            'priority': self.choice((-1, 0, 0, 0, 1, 5)),
            'preemptionPolicy': 'Never' if self.uses('patience') else 'PreemptLowerPriority',
            'containers': [self.container(), *self.some('sidecars', self.container)],
            'initContainers': self.some('init', self.container),
            'tolerations': self.some('tolerations', self.toleration),
            'nodeSelector': self.labels(NODE_LABELS, 0.5) if self.uses('selector') else {},
            'affinity': {'nodeAffinity': self.node_affinity()}
            | {kind: self.pod_affinity(kind) for kind in ('podAffinity', 'podAntiAffinity')},
            'topologySpreadConstraints': self.some('spread', lambda: self.constraint() | self.counted_pods()),
            'volumes': self.some(
                'claims', lambda: {'persistentVolumeClaim': {'claimName': f'{namespace}-{self.randrange(2)}'}}
            ),
        }
        meta = {'name': name, 'uid': name, 'namespace': namespace, 'labels': self.labels(POD_LABELS)}
        return {'kind': 'Pod', 'metadata': meta | {'ownerReferences': owners}, 'spec': spec, 'status': {}}

    def node(self, name):
        room = {
            'cpu': f'{self.choice((1, 2, 4, 8))}000m',
            'memory': f'{self.choice((4096, self.randrange(8192)))}Mi',
            GPU: self.choice('0124'),
        }
        images = self.partly({'a:latest': 900 * MI, 'b:1': 3_000 * MI}) if self.uses('images') else {}
        return {
            'kind': 'Node',
            'metadata': {'name': name, 'labels': self.partly({HOST: name}, 0.95) | self.labels(NODE_LABELS)},
            'spec': {
                'taints': self.some('taints', self.taint),
                'unschedulable': self.uses('cordon') and self.random() < 0.4,
            },
            'status': {
                'allocatable': self.partly(room | {'pods': self.choice('2499')}, 0.97),
                'images': [{'names': [image], 'sizeBytes': size} for image, size in images.items()],
            },
        }

    def other(self, kind):
        namespace = self.choice(NAMESPACES)
        name = f'{namespace}-{self.randrange(2)}'
        obj = {'kind': kind, 'metadata': {'name': name, 'namespace': namespace}}
        match kind:
            case 'Namespace':
                obj['metadata'] = {'name': namespace, 'labels': self.labels({'team': 'pq'})}
            case 'Service':
                obj['spec'] = {'selector': {'app': self.choice('xy')}}
            case 'ReplicaSet':
                obj['spec'] = {'selector': {'matchExpressions': [self.expression(POD_LABELS)]}}
            case 'PodDisruptionBudget':
                obj |= {'spec': {'selector': self.selector()}, 'status': {'disruptionsAllowed': self.randrange(2)}}
            case 'PersistentVolumeClaim':
                obj['metadata']['annotations'] = {'pv.kubernetes.io/bind-completed': 'yes'}
                obj['spec'] = {'volumeName': name, 'accessModes': [self.choice(('ReadWriteOncePod', 'ReadWriteMany'))]}
            case 'PersistentVolume':
                reach = {'required': {'nodeSelectorTerms': [self.node_term() for _ in range(3)]}}
                obj['metadata'] = {'name': name, 'labels': self.labels(NODE_LABELS, 0.3)}
                obj['spec'] = {'csi': {'driver': 'd', 'volumeHandle': name}, 'nodeAffinity': reach}
            case 'CSINode':
                obj['metadata'] = {'name': self.node_name()}
                obj['spec'] = {'drivers': [{'name': 'd', 'allocatable': {'count': self.randrange(2)}}]}
        return obj

    def arguments(self):
        def resources(most):
            names = self.sample(('cpu', 'memory', GPU), self.randint(1, 3))
            return [{'name': name, 'weight': self.randint(1, most)} for name in names]

        strategy = {'type': self.choice(('LeastAllocated', 'MostAllocated', 'RequestedToCapacityRatio'))}
        if strategy['type'] == 'RequestedToCapacityRatio':
            points = sorted(self.sample(range(0, 101, 10), self.randint(1, 3)))
            strategy['requestedToCapacityRatio'] = {
                'shape': [{'utilization': x, 'score': self.randint(0, 10)} for x in points]
            }
        strategy |= self.partly({'resources': resources(3)})
        return self.partly(
            {
                'NodeResourcesFit': {'scoringStrategy': strategy} | self.partly({'ignoredResources': [GPU]}),
                'NodeResourcesBalancedAllocation': {'resources': resources(1)},
                'NodeAffinity': {'addedAffinity': self.node_affinity()},
                'PodTopologySpread': {'defaultingType': 'List', 'defaultConstraints': [self.constraint()]},
                'InterPodAffinity': self.partly(
                    {'hardPodAffinityWeight': self.choice((0, 50)), 'ignorePreferredTermsOfExistingPods': True}
                ),
            }
        )
