"""The scheduler. Each pod has exactly one best node, or none."""

from typing import Any

from kcore.meta.objects import Obj, get_path
from tests.twin.scenarios.deployments import budget
from tests.twin.scenarios.kubelet import HOST, ZONE
from tests.twin.scenarios.play import Play, scenario
from tests.twin.scenarios.storage import USES_CLAIM, bound_claim, claim_spec, volume

REQUIRED, PREFERRED = (f'{word}DuringSchedulingIgnoredDuringExecution' for word in ('required', 'preferred'))


async def place(p: Play, name: str, image: str = 'app', *, on: int | None = None, cpu: str = '', **more: Any) -> None:
    """Create a pod that any node may take, or only the node `on`, and wait for the scheduler's verdict."""
    more.setdefault('container', {'resources': {'requests': {'cpu': cpu}}} if cpu else None)
    await p.pod(name, image, nodeSelector=None if on is None else {HOST: p.nodes[on]}, **more)
    await p.until(f'a verdict on {name}', lambda: get_path(p.get(f'Pod/{name}'), 'status.conditions'))


def near(app: str, key: str = HOST) -> Obj:
    return {'labelSelector': {'matchLabels': {'app': app}}, 'topologyKey': key}


def having(key: str, *values: str) -> Obj:
    return {'matchExpressions': [{'key': key, 'operator': 'In', 'values': values}]}


@scenario()
async def pod_follows_node_affinity(p: Play) -> None:
    both = {REQUIRED: {'nodeSelectorTerms': [having(ZONE, 'shared-a')]}}
    both[PREFERRED] = [{'weight': 100, 'preference': having(HOST, *p.nodes[1:])}]
    await place(p, 'second', affinity={'nodeAffinity': both})
    await place(p, 'nowhere', affinity={'nodeAffinity': {REQUIRED: {'nodeSelectorTerms': [having(ZONE, 'moon')]}}})
    named = {'matchFields': [{'key': 'metadata.name', 'operator': 'In', 'values': [p.nodes[0]]}]}
    await place(p, 'named', cpu='99', affinity={'nodeAffinity': {REQUIRED: {'nodeSelectorTerms': [named]}}})


@scenario()
async def pod_follows_other_pods(p: Play) -> None:
    await place(p, 'db', on=1)
    await place(p, 'beside', affinity={'podAffinity': {REQUIRED: [near('db')]}})
    await place(p, 'apart', affinity={'podAntiAffinity': {REQUIRED: [near('db', ZONE)]}})
    await place(p, 'lonely', affinity={'podAffinity': {REQUIRED: [near('missing')]}})
    await place(p, 'repelled', on=1, affinity={'podAntiAffinity': {REQUIRED: [near('db')]}})
    await place(p, 'unwanted', on=2, app='db')


@scenario()
async def pods_spread_over_zones(p: Play) -> None:
    spread = {**near('web', ZONE), 'maxSkew': 1, 'whenUnsatisfiable': 'DoNotSchedule'}
    await place(p, 'first', on=0, app='web')
    await place(p, 'second', app='web', topologySpreadConstraints=[spread])
    await place(p, 'too-few-zones', app='web', topologySpreadConstraints=[{**spread, 'minDomains': 3}])
    await place(p, 'no-such-label', app='web', topologySpreadConstraints=[{**spread, 'topologyKey': 'rack'}])


@scenario()
async def pod_asks_for_more_than_a_node_has(p: Play) -> None:
    await place(p, 'cpu', cpu='99')
    await place(p, 'several', container={'resources': {'limits': {'memory': '1Ti', 'example.com/dongle': '1'}}})


@scenario()
async def pod_waits_for_a_host_port(p: Play) -> None:
    for name in ('first', 'second'):
        await place(p, name, on=2, container={'ports': [{'containerPort': 80, 'hostPort': 8080}]})
    await p.look()
    await p.delete('Pod/first')
    await p.condition('Pod/second', 'Ready')


@scenario()
async def pod_waits_at_its_gate(p: Play) -> None:
    await place(p, 'gated', on=0, schedulingGates=[{'name': 'example.com/gate'}])
    await p.pod('foreign', schedulerName='other')
    await p.look()
    await p.patch('Pod/gated', spec={'schedulingGates': None})
    await p.running(1)


@scenario()
async def pod_waits_for_its_claim(p: Play) -> None:
    await p.create('PersistentVolumeClaim/data', claim_spec(p))
    await p.look()
    await place(p, 'unbound', volumes=USES_CLAIM)
    await place(p, 'missing', volumes=[{'name': 'data', 'persistentVolumeClaim': {'claimName': 'missing'}}])


@scenario()
async def pod_cannot_reach_or_share_its_volume(p: Play) -> None:
    affinity = {'required': {'nodeSelectorTerms': [having(ZONE, 'shared-b')]}}
    await p.create(f'CSIDriver/{p.namespace}', {'attachRequired': False})
    csi = {'driver': p.namespace, 'volumeHandle': 'disk'}
    await volume(p, 'disk', csi=csi, nodeAffinity=affinity, accessModes=['ReadWriteOncePod'])
    await bound_claim(p, accessModes=['ReadWriteOncePod'])
    await p.look()
    await place(p, 'far', on=0, volumes=USES_CLAIM)
    await p.look()
    await p.delete('Pod/far')
    await place(p, 'first', volumes=USES_CLAIM)
    await place(p, 'second', volumes=USES_CLAIM)


@scenario(alone=True)
async def pod_avoids_taints_and_cordons(p: Play) -> None:
    first, second, third = (f'Node/{name}' for name in p.nodes)
    await p.patch(first, spec={'taints': [{'key': 'gpu', 'value': 'yes', 'effect': 'NoSchedule'}]})
    await p.patch(second, spec={'unschedulable': True})
    await p.patch(third, spec={'taints': [{'key': 'spot', 'effect': 'PreferNoSchedule'}]})
    await p.look()
    await place(p, 'reluctant')
    await place(p, 'tolerant', tolerations=[{'key': 'gpu', 'operator': 'Exists'}])
    await place(p, 'large', cpu='5')


@scenario(alone=True)
async def pods_take_the_best_node(p: Play) -> None:
    await p.patch(f'Node/{p.nodes[1]}', 'status', status={'images': [{'names': ['big:1'], 'sizeBytes': 10**9}]})
    await place(p, 'first', on=0, cpu='2')
    await place(p, 'second', on=1, cpu='200m')
    await place(p, 'emptiest', cpu='100m')
    await place(p, 'cached', 'big:1')
    await place(p, 'drawn', affinity={'podAffinity': {PREFERRED: [{'weight': 1, 'podAffinityTerm': near('first')}]}})
    spread = {**near('first', ZONE), 'maxSkew': 1, 'whenUnsatisfiable': 'ScheduleAnyway'}
    await place(p, 'spread', app='first', topologySpreadConstraints=[spread])


async def priority(p: Play, name: str, value: int, **more: Any) -> str:
    return str((await p.create(f'PriorityClass/{p.namespace}-{name}', value=value, **more))['metadata']['name'])


@scenario(alone=True)
async def pod_preempts_the_least_important(p: Play) -> None:
    middle = await priority(p, 'middle', 10)
    high = await priority(p, 'high', 100)
    await place(p, 'low', 'lingering', on=0, cpu='2')
    await place(p, 'small', on=0, cpu='500m')
    await place(p, 'middle', on=1, cpu='3', priorityClassName=middle)
    await place(p, 'high', on=2, cpu='3', priorityClassName=high)
    await p.running(3)
    await place(p, 'urgent', cpu='3', priorityClassName=high)
    await p.running(0, 'lingering')
    await p.look()
    await p.delete('Pod/low', grace_s=0)
    await p.running(4)


@scenario(alone=True)
async def preemption_spares_a_budget_or_is_not_allowed(p: Play) -> None:
    high = await priority(p, 'high', 100)
    polite = await priority(p, 'polite', 100, preemptionPolicy='Never')
    await place(p, 'web', on=0, cpu='3')
    await place(p, 'batch', 'lingering', on=1, cpu='3')
    await place(p, 'high', on=2, cpu='3', priorityClassName=high)
    await budget(p, minAvailable=1)
    await p.status('PodDisruptionBudget/web', currentHealthy=1)
    await place(p, 'polite', cpu='3', priorityClassName=polite)
    await place(p, 'equal', cpu='3')
    await place(p, 'huge', cpu='99', priorityClassName=high)
    await p.look()
    await place(p, 'urgent', cpu='3', priorityClassName=high)
    await p.running(0, 'lingering')
