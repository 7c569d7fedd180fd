"""The steps of a case. They are plain data, which `player.py` carries out."""

import hashlib
from dataclasses import dataclass
from typing import Any

from kcore.meta.objects import Obj
from tests.twin.scenarios.kubelet import ZONE

Step = tuple[Any, ...]
"""The name of a method of `Player`, and its arguments. `NS` in them stands for the case's namespace."""
ADVANCE: Step = ('advance',)
NODE = 'shared-1'
"""The node of all pods but those of DaemonSets, so that no choice of a scheduler matters."""
LABELS = {'app': 'x'}
SELECTOR = {'matchLabels': LABELS}
RETENTION = 'persistentVolumeClaimRetentionPolicy'
DEPLOYMENT = 'Deployment/x'
REPLICA_SET = 'ReplicaSet/x'
STATEFUL_SET = 'StatefulSet/x'
DAEMON_SET = 'DaemonSet/x'
JOB = 'Job/x'
BUDGET = 'PodDisruptionBudget/x'


@dataclass(frozen=True, slots=True)
class Case:
    name: str
    steps: list[Step]

    @property
    def fingerprint(self) -> str:
        return hashlib.sha256(repr(self.steps).encode()).hexdigest()[:16]


def create(target: str, **spec: object) -> Step:
    return 'create', target, {'spec': spec}


def edit(target: str, **spec: object) -> Step:
    return 'patch', target, {'spec': spec}


def with_image(image: str) -> Obj:
    """The change of a template that sets its image. A pod of the image `bad` does not get ready by itself."""
    return {'spec': {'containers': [{'name': 'c', 'image': image}]}}


def template(**spec: object) -> Obj:
    return {'metadata': {'labels': LABELS}, 'spec': {**with_image('v1')['spec'], 'nodeName': NODE, **spec}}


def workload(target: str, **spec: object) -> Step:
    placement: Obj = {'nodeName': None, 'nodeSelector': {ZONE: 'NS'}} if target == DAEMON_SET else {}
    return create(target, selector=SELECTOR, template=template(**placement), **spec)


def stateful_set(**spec: object) -> Step:
    claims = [{'metadata': {'name': 'data'}, 'spec': claim_spec(1, volumeName='none')}]
    return workload(STATEFUL_SET, volumeClaimTemplates=claims, **spec)


def job_spec(**spec: object) -> Obj:
    return {'template': template(restartPolicy='Never'), **spec}


def bare_pod(name: str, **spec: object) -> Step:
    """Create a pod without an owner, which the case's workload selects."""
    return 'create', f'Pod/{name}', {'meta': {'labels': LABELS}, 'spec': template(**spec)['spec']}


def claim_spec(gib: int, **more: object) -> Obj:
    resources = {'requests': {'storage': f'{gib}Gi'}}
    return {'accessModes': ['ReadWriteOnce'], 'storageClassName': 'NS', 'resources': resources, **more}


def volume(gib: int, source: str, policy: str, **more: object) -> Step:
    """Create a volume by hand. It is named after its size, so no two fit a claim equally well."""
    sources = {
        'csi': {'driver': 'example.com', 'volumeHandle': f'NS-{gib}'},
        'nfs': {'server': 'nfs.example.com', 'path': '/'},
    }
    spec = {'accessModes': ['ReadWriteOnce'], 'storageClassName': 'NS', 'capacity': {'storage': f'{gib}Gi'}}
    more[source] = sources[source]
    return create(f'PersistentVolume/NS-{gib}', persistentVolumeReclaimPolicy=policy, **spec, **more)


def taint(index: int, effect: str | None) -> Step:
    return 'node', index, {'spec': {'taints': [{'key': 'example.com/x', 'effect': effect}] if effect else None}}
