"""Upstream's conformance tests of the node: environment variables and commands of containers."""
# ruff: noqa: E501 — names of upstream's tests are kept whole, so that they can be searched for

import asyncio
import base64

import pytest

from kcore.meta.gvk import CONFIGMAPS, PODS, SECRETS, SERVICES
from kcore.meta.objects import Obj
from tests.support.conformance.pods import WITHIN_S, World
from tests.support.conformance.scenarios import together
from tests.support.hush import hushed

conformance = pytest.mark.conformance


@conformance('[sig-node] ConfigMap should be consumable via environment variable [NodeConformance] [Conformance]')
@together
async def test_an_environment_variable_comes_from_a_key_of_a_config_map(world: World) -> None:
    await world.make(CONFIGMAPS, 'm', data={'hot-tea': 'green'})
    env = [{'name': 'X', 'valueFrom': {'configMapKeyRef': {'name': 'm', 'key': 'hot-tea'}}}]
    assert 'X=green\n' in await world.output('p', 'env', container={'env': env})


@conformance('[sig-node] ConfigMap should be consumable via the environment [NodeConformance] [Conformance]')
@together
async def test_a_whole_config_map_becomes_the_environment(world: World) -> None:
    await world.make(CONFIGMAPS, 'm', data={'hot-tea': 'green', 'dry-bread': 'rye'})
    sources = [{'configMapRef': {'name': 'm'}}, {'prefix': 'my-', 'configMapRef': {'name': 'm'}}]
    text = await world.output('p', 'env', container={'envFrom': sources})
    assert {'hot-tea=green', 'dry-bread=rye', 'my-hot-tea=green', 'my-dry-bread=rye'} <= set(text.splitlines())


@conformance('[sig-node] Secrets should be consumable from pods in env vars [NodeConformance] [Conformance]')
@together
async def test_an_environment_variable_comes_from_a_key_of_a_secret(world: World) -> None:
    await world.make(SECRETS, 's', data={'k': base64.b64encode(hushed('hidden').encode()).decode()})
    env = [{'name': 'X', 'valueFrom': {'secretKeyRef': {'name': 's', 'key': 'k'}}}]
    assert f'X={hushed("hidden")}\n' in await world.output('p', 'env', container={'env': env})


@conformance('[sig-node] Secrets should be consumable via the environment [NodeConformance] [Conformance]')
@together
async def test_a_whole_secret_becomes_the_environment(world: World) -> None:
    await world.make(SECRETS, 's', data={'k-1': base64.b64encode(hushed('v').encode()).decode()})
    sources = [{'secretRef': {'name': 's'}}, {'prefix': 'my-', 'secretRef': {'name': 's'}}]
    text = await world.output('p', 'env', container={'envFrom': sources})
    assert f'k-1={hushed("v")}\n' in text
    assert f'my-k-1={hushed("v")}\n' in text


@pytest.mark.parametrize(
    'kind',
    [
        pytest.param(
            'configMapRef',
            marks=conformance(
                '[sig-node] ConfigMap should be consumable as environment variable names with various prefixes [Conformance]'
            ),
        ),
        pytest.param(
            'secretRef',
            marks=conformance(
                '[sig-node] Secrets should be consumable as environment variable names variable names with various prefixes [Conformance]'
            ),
        ),
    ],
)
@together
async def test_variables_get_any_printable_prefix(world: World, kind: str) -> None:
    data = {'hot-tea': 'green', 'dry-bread': 'rye', 'jam': 'plum'}
    prefixes = ('', '7.', '%+', 'Shop_', '~?^')
    await (world.make(SECRETS, 'd', stringData=data) if kind == 'secretRef' else world.make(CONFIGMAPS, 'd', data=data))
    sources = [{'prefix': prefix, kind: {'name': 'd'}} for prefix in prefixes]
    lines = (await world.output('p', 'env', container={'envFrom': sources})).splitlines()
    assert {f'{prefix}{key}={value}' for prefix in prefixes for key, value in data.items()} <= set(lines)


DOWNWARD = '[sig-node] Downward API should provide '


@pytest.mark.parametrize(
    ('field', 'path'),
    [
        pytest.param(
            'metadata.uid', ('metadata', 'uid'),
            marks=conformance(DOWNWARD + 'pod UID as env vars [NodeConformance] [Conformance]'),
        ),
        pytest.param(
            'status.hostIP', ('status', 'hostIP'),
            marks=conformance(DOWNWARD + 'host IP as an env var [NodeConformance] [Conformance]'),
        ),
        pytest.param(
            'status.hostIPs', ('status', 'hostIP'),
            marks=conformance(DOWNWARD + 'hostIPs as an env var [NodeConformance] [Conformance]'),
        ),
        pytest.param(
            'metadata.name', ('metadata', 'name'),
            marks=conformance(DOWNWARD + 'pod name, namespace and IP address as env vars [NodeConformance] [Conformance]'),
        ),
        ('metadata.namespace', ('metadata', 'namespace')),
        ('status.podIP', ('status', 'podIP')),
    ],
)  # fmt: skip
@together
async def test_the_downward_api_gives_a_pod_its_own_fields(world: World, field: str, path: tuple[str, str]) -> None:
    env = [{'name': 'X', 'valueFrom': {'fieldRef': {'fieldPath': field}}}]
    text = await world.output('p', 'env', container={'env': env})
    pod = await world.client.get(PODS, 'p', world.namespace)
    assert f'X={pod[path[0]][path[1]]}\n' in text


@pytest.mark.parametrize(
    ('resources', 'expected'),
    [
        pytest.param(
            {'requests': {'cpu': '150m', 'memory': '24Mi'}, 'limits': {'cpu': '1100m', 'memory': '80Mi'}},
            {'limits.cpu': '2', 'limits.memory': str(80 << 20), 'requests.cpu': '1', 'requests.memory': str(24 << 20)},
            marks=conformance(
                DOWNWARD
                + "container's limits.cpu/memory and requests.cpu/memory as env vars [NodeConformance] [Conformance]"
            ),
        ),
        pytest.param(
            {},
            {'limits.cpu': '', 'limits.memory': ''},
            marks=conformance(
                DOWNWARD + 'default limits.cpu/memory from node allocatable [NodeConformance] [Conformance]'
            ),
        ),
    ],
)
@together
async def test_the_downward_api_gives_a_container_its_resources(
    world: World, resources: Obj, expected: dict[str, str]
) -> None:
    env = [{'name': r.replace('.', '_').upper(), 'valueFrom': {'resourceFieldRef': {'resource': r}}} for r in expected]
    text = await world.output('p', 'env', container={'env': env, 'resources': resources})
    got = dict(line.partition('=')[::2] for line in text.splitlines())
    for resource, value in expected.items():
        shown = got[resource.replace('.', '_').upper()]
        assert shown == value if value else int(shown) > 0


@conformance(
    '[sig-node] Variable Expansion should allow composing env vars into new env vars [NodeConformance] [Conformance]'
)
@conformance(
    "[sig-node] Variable Expansion should allow substituting values in a container's command [NodeConformance] [Conformance]"
)
@conformance(
    "[sig-node] Variable Expansion should allow substituting values in a container's args [NodeConformance] [Conformance]"
)
@together
async def test_variables_are_expanded_in_env_command_and_args(world: World) -> None:
    env = [{'name': 'A', 'value': 'a'}, {'name': 'B', 'value': 'b'}, {'name': 'AB', 'value': '$(A)+$(B)'}]
    container = {'env': env, 'args': ["echo 'args $(B) $(AB) $$(A)'"]}
    assert await world.output('p', 'sh', '-c', container=container) == 'args b a+b $(A)\n'
    assert await world.output('q', 'echo', '$(AB)', container={'env': env}) == 'a+b\n'


@conformance(
    "[sig-node] Containers should be able to override the image's default command (container entrypoint) [NodeConformance] [Conformance]"
)
@conformance(
    "[sig-node] Containers should be able to override the image's default command and arguments [NodeConformance] [Conformance]"
)
@together
async def test_command_and_args_replace_what_the_image_would_run(world: World) -> None:
    assert await world.output('p', image='agnhost', container={'args': ['entrypoint-tester', 'x']}) == (
        '[/agnhost entrypoint-tester x]\n'
    )
    assert await world.output('q', 'echo', 'other', image='agnhost') == 'other\n'
    assert await world.output('r', 'echo', image='agnhost', container={'args': ['a', 'b']}) == 'a b\n'


@conformance('[sig-node] Pods should contain environment variables for services [NodeConformance] [Conformance]')
@together
async def test_services_appear_as_environment_variables(world: World) -> None:
    service = await world.make(SERVICES, 'post-box', spec={'ports': [{'port': 7025, 'targetPort': 8080}]})
    ip = service['spec']['clusterIP']
    text = ''
    async with asyncio.timeout(WITHIN_S):
        for n in range(100):  # the node hears of Services from a watch
            text = await world.output(f'p{n}', 'env')
            if 'POST_BOX' in text:
                break
    assert f'POST_BOX_SERVICE_HOST={ip}\n' in text
    assert 'POST_BOX_SERVICE_PORT=7025\n' in text
    assert f'POST_BOX_PORT_7025_TCP=tcp://{ip}:7025\n' in text
