"""Small manifests for the tests of `Cluster`."""


def obj(kind: str, name: str, api: str = 'v1', **fields) -> dict:
    return {'apiVersion': api, 'kind': kind, **fields, 'metadata': {'name': name, **fields.get('metadata', {})}}


def script(**settings) -> dict:
    return {'annotations': {f'simulated.kubeling.dev/{k.replace("_", "-")}': str(v) for k, v in settings.items()}}


def pod_spec(image: str = 'example.com/app:1', container: dict | None = None, **spec) -> dict:
    return {'containers': [{'name': 'c', 'image': image, **(container or {})}], **spec}


def pod(name: str, spec: dict | None = None, **settings) -> dict:
    return obj('Pod', name, metadata=script(**settings), spec=spec or pod_spec())


def deployment(replicas: int = 2, spec: dict | None = None, **settings) -> dict:
    template = {'metadata': {'labels': {'app': 'web'}, **script(**settings)}, 'spec': spec or pod_spec()}
    wanted = {'replicas': replicas, 'selector': {'matchLabels': {'app': 'web'}}, 'template': template}
    return obj('Deployment', 'web', 'apps/v1', spec=wanted)


def cronjob(schedule: str) -> dict:
    template = {'metadata': script(run_for='20s'), 'spec': pod_spec(restartPolicy='Never')}
    return obj(
        'CronJob', 'tick', 'batch/v1', spec={'schedule': schedule, 'jobTemplate': {'spec': {'template': template}}}
    )


REQUESTS = pod_spec(container={'resources': {'requests': {'cpu': '100m'}}})
AUTOSCALER = obj(
    'HorizontalPodAutoscaler',
    'web',
    'autoscaling/v2',
    spec={'scaleTargetRef': {'apiVersion': 'apps/v1', 'kind': 'Deployment', 'name': 'web'}, 'maxReplicas': 4},
)


async def set_load(cluster, cpu: str) -> None:
    for found in await cluster.list('pods', selector='app=web'):
        await cluster.patch(f'pod/{found["metadata"]["name"]}', {'metadata': script(cpu=cpu)})


SITES = obj(
    'CustomResourceDefinition',
    'sites.example.com',
    'apiextensions.k8s.io/v1',
    spec={
        'group': 'example.com',
        'scope': 'Namespaced',
        'names': {'kind': 'Site', 'plural': 'sites'},
        'versions': [
            {
                'name': 'v1',
                'served': True,
                'storage': True,
                'schema': {'openAPIV3Schema': {'type': 'object', 'x-kubernetes-preserve-unknown-fields': True}},
            }
        ],
    },
)
