"""A check of volumes and load balancers in a simulated cluster, which also runs on an imitated macOS."""

from tests.support.testing.objects import obj, pod, pod_spec


async def check_claims_and_load_balancers(cluster, tmp_path):
    async def count(container):
        with container.path('/data/count').open('a') as file:
            file.write('x')
        container.log(container.path('/data/count').read_text())

    async def output(where, name):
        await where.apply(pod(name, spec))
        await where.eventually(f'pod/{name}', 'Succeeded')
        return await where.logs(name)

    volumes = [
        {'name': 'data', 'persistentVolumeClaim': {'claimName': 'data'}},
        {'name': 'host', 'hostPath': {'path': str(tmp_path / 'made'), 'type': 'DirectoryOrCreate'}},
    ]
    mounts = [{'name': v['name'], 'mountPath': f'/{v["name"]}'} for v in volumes]
    spec = pod_spec('count', {'volumeMounts': mounts}, volumes=volumes, restartPolicy='Never')
    cluster.image('count', count)
    claim = {'accessModes': ['ReadWriteOnce'], 'resources': {'requests': {'storage': '1Gi'}}}
    await cluster.apply(
        obj('PersistentVolumeClaim', 'data', spec=claim),
        obj('Service', 'web', spec={'type': 'LoadBalancer', 'ports': [{'port': 80}]}),
    )
    await cluster.eventually('svc/web', '{.status.loadBalancer.ingress[0].ip}')
    assert await output(cluster, 'a') == 'x\n'
    async with cluster.fork() as other:
        assert await output(other, 'b') == await output(cluster, 'b') == 'xx\n'
    assert not (tmp_path / 'made').exists()
