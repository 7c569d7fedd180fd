"""A cluster in which the tests of `kctl why` stage their situations, and short forms of manifests."""

from kubeling.testing import Cluster
from kubeling.text.explanations import explanation_lines

PROBE = {'httpGet': {'path': '/healthz', 'port': 8080}}
WEB = {'matchLabels': {'app': 'web'}}


def make(kind: str, name: str, api: str = 'v1', **fields) -> dict:
    return {'apiVersion': api, 'kind': kind, **fields, 'metadata': {'name': name, **fields.get('metadata', {})}}


def template(spec: dict | None = None, script: dict | None = None, **container) -> dict:
    notes = {f'simulated.kubeling.dev/{key}': value for key, value in (script or {}).items()}
    return {
        'metadata': {'labels': {'app': 'web'}, 'annotations': notes},
        'spec': {'containers': [{'name': 'app', 'image': 'nginx', **container}], **(spec or {})},
    }


def pod(spec: dict | None = None, script: dict | None = None, **container) -> dict:
    return make('Pod', 'x', **template(spec, script, **container))


def workload(replicas: int = 2, kind: str = 'Deployment', **options) -> dict:
    return make(kind, 'web', 'apps/v1', spec={'replicas': replicas, 'selector': WEB, 'template': template(**options)})


def service(app: str = 'web', port: int | str = 80) -> dict:
    return make('Service', 'web', spec={'selector': {'app': app}, 'ports': [{'port': 80, 'targetPort': port}]})


class Stage(Cluster):
    def __init__(self) -> None:
        super().__init__(seed=1, settings={'node': {'cpu': '4'}})

    async def set_up(self, *objects: dict, wait: str = '5s') -> None:
        await self.apply(*objects)
        await self.clock.advance(wait)

    async def ask(self, route: str, **options) -> dict:
        answer = await self.client.request('GET', f'/kubeling/{route}', **options)
        assert answer.ok, await answer.text()
        return await answer.json()

    async def says(self, target: str, *phrases: str, **options) -> str:
        """The explanation has these phrases in this order."""
        resource, name, namespace = await self._one(target, None)
        text = '\n'.join(explanation_lines(await self.ask(f'why{resource.path(namespace, name)}', **options)))
        rest = ' '.join(text.split())
        for phrase in phrases:
            assert phrase in rest, f'"{phrase}" is missing in:\n{text}'
            rest = rest.partition(phrase)[2]
        return text

    async def timeline(self, name: str) -> list[str]:
        return [item['reason'] for item in (await self.ask('timeline'))['items'] if item['object']['name'] == name]
