"""The `hostPath` PersistentVolume of Kubernetes' tutorials keeps its data between the private nodes."""

from kcore.contracts.holders import HOLDER, holder_of
from kcore.meta.gvk import DEPLOYMENTS, PERSISTENTVOLUMECLAIMS, PERSISTENTVOLUMES, PODS
from tests.lab.waiting import until
from tests.support.conformance.pods import PATIENTLY, condition
from tests.support.containers.volumes import host_paths, mounted

VOLUMES = [{'name': 'v', 'persistentVolumeClaim': {'claimName': 'c'}}]


async def only_pod(pods, *, but=''):
    """The Deployment's one ready pod, once those before it are gone."""

    async def listed():
        return (await pods.client.list(PODS, pods.namespace, label_selector='app=db')).items

    def is_replaced(found):
        return len(found) == 1 and found[0]['metadata']['name'] != but and condition(found[0], 'Ready') == 'True'

    [pod] = await until(listed, is_replaced, **PATIENTLY)
    return pod['metadata']['name'], pod['spec']['nodeName']


async def test_a_claim_has_its_files_after_a_rollout_and_a_drain_and_its_pod_waits_once_they_are_gone(private_pods):
    pods = private_pods
    name = pods.namespace
    path = f'/mnt/{name}'
    by_hand = {'volumes': host_paths(v=path), 'container': mounted(('v', '/v')), 'nodeName': 'node-2'}
    await pods.script('echo prepared > /v/starts', 'prepare', **by_hand)
    common = {'accessModes': ['ReadWriteOnce'], 'storageClassName': name}
    spec = common | {'hostPath': {'path': path}, 'capacity': {'storage': '1Mi'}}
    await pods.client.create(PERSISTENTVOLUMES, {'metadata': {'name': name}, 'spec': spec})
    await pods.make(PERSISTENTVOLUMECLAIMS, 'c', spec=common | {'resources': {'requests': {'storage': '1Mi'}}})
    script = 'echo start >> /v/starts; trap exit TERM; touch /tmp/ready; sleep 600 & wait'
    container = mounted(('v', '/v'), name='c', image=pods.registry.image('shell'), command=['sh', '-c', script])
    container['readinessProbe'] = {'exec': {'command': ['test', '-e', '/tmp/ready']}, 'periodSeconds': 1}
    template = {'metadata': {'labels': {'app': 'db'}}, 'spec': {'containers': [container], 'volumes': VOLUMES}}
    await pods.make(DEPLOYMENTS, 'db', spec={'selector': {'matchLabels': {'app': 'db'}}, 'template': template})
    first, _ = await only_pod(pods)
    assert holder_of(await pods.client.get(PERSISTENTVOLUMES, name)).folder == 'node-2'

    pods.kubectl('rollout', 'restart', 'deployment/db')
    second, node = await only_pod(pods, but=first)
    assert pods.sh(second, 'cat /v/starts').split() == ['prepared', 'start', 'start']
    try:
        pods.kubectl('drain', node, '--pod-selector', 'app=db')
        third, other = await only_pod(pods, but=second)
    finally:
        pods.kubectl('uncordon', node)
    assert other != node
    assert pods.sh(third, 'cat /v/starts').split() == ['prepared', 'start', 'start', 'start']

    await pods.client.delete(DEPLOYMENTS, 'db', name)
    await pods.gone(third)
    await pods.script(f'rm -r /v/{name}', 'remove', **by_hand | {'volumes': host_paths(v='/mnt')})
    await pods.create('late', 'true', volumes=VOLUMES, container=mounted(('v', '/v')))
    await pods.event('FailedMount', saying=f'{path} is gone from the root directory of node-2')
    pods.kubectl('annotate', 'pv', name, f'{HOLDER}-')
    await pods.phase('late', 'Succeeded')
    await pods.client.delete(PERSISTENTVOLUMES, name)
