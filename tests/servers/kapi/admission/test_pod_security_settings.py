"""Pod Security's defaults and exemptions, from an AdmissionConfiguration."""

import json

import pytest

from kapi.admission.configuration import load_settings
from kclient.api import Client
from kclient.kubeconfig import ClientConfig
from kcore.bad_setting import BadSetting
from knode.pods.objects import ApiObjects

NAMESPACES = '/api/v1/namespaces'
ENFORCE = 'pod-security.kubernetes.io/enforce'


def configured(folder, *, inline=True, **settings):
    settings = {'apiVersion': 'pod-security.admission.config.k8s.io/v1', 'kind': 'PodSecurityConfiguration'} | settings
    (folder / 'security.yaml').write_text(json.dumps(settings, indent=1), 'utf-8-sig', newline='\r\n')
    plugin = {'name': 'PodSecurity', **({'configuration': settings} if inline else {'path': 'security.yaml'})}
    file = folder / 'admission.yaml'
    file.write_text(
        json.dumps({'apiVersion': 'apiserver.config.k8s.io/v1', 'kind': 'AdmissionConfiguration', 'plugins': [plugin]})
    )
    return file


async def create_pod(api, namespace, **spec):
    pod = {'metadata': {'generateName': 'p'}, 'spec': {'containers': [{'name': 'c', 'image': 'i'}], **spec}}
    return await api.post(f'{NAMESPACES}/{namespace}/pods', pod)


async def test_defaults_hold_unless_a_label_or_an_exemption_overrides_them(serve, tmp_path):
    defaults = {'enforce': 'baseline', 'warn': 'restricted', 'warn-version': 'v1.30'}
    exemptions = {'namespaces': ['kube-system'], 'usernames': ['ada'], 'runtimeClasses': ['kata']}
    file = configured(tmp_path, inline=False, defaults=defaults, exemptions=exemptions)
    async with serve(admission_control_config_file=file) as world:
        api = await world.user('admin', 'system:masters')
        ada = await world.user('ada', 'system:masters')
        await api.post('/apis/node.k8s.io/v1/runtimeclasses', {'metadata': {'name': 'kata'}, 'handler': 'kata'})
        await api.post(NAMESPACES, {'metadata': {'name': 'free', 'labels': {ENFORCE: 'privileged'}}})
        assert (
            'violates PodSecurity "baseline:latest"' in (await create_pod(api, 'default', hostPID=True)).json['message']
        )
        assert 'restricted:v1.30' in (await create_pod(api, 'free', hostPID=True)).headers['Warning']
        for exempt in (
            await create_pod(api, 'kube-system', hostPID=True),
            await create_pod(ada, 'default', hostPID=True),
            await create_pod(api, 'default', hostPID=True, runtimeClassName='kata'),
        ):
            assert (exempt.status, exempt.headers.get('Warning')) == (201, None)
        labelled = await api.patch(f'{NAMESPACES}/kube-system', {'metadata': {'labels': {ENFORCE: 'restricted'}}})
        assert 'the policy (enforce=restricted:latest) will be ignored' in labelled.headers['Warning']


@pytest.mark.parametrize('has_settings', [True, False])
async def test_a_node_learns_the_level_that_the_server_enforces(serve, authority, env, tmp_path, has_settings):
    exemptions = {'namespaces': ['exempt'], 'runtimeClasses': ['kata']}
    file = configured(tmp_path, defaults={'enforce': 'baseline'}, exemptions=exemptions)
    async with serve(admission_control_config_file=file if has_settings else None) as world:
        api = await world.user('admin', 'system:masters')
        for name, level in {'exempt': 'restricted', 'free': 'privileged', 'strict': 'restricted'}.items():
            await api.post(NAMESPACES, {'metadata': {'name': name, 'labels': {ENFORCE: level}}})
        cert, key = authority.issue('node', 'system:node:n', 'system:nodes')
        pems = {'ca_data': authority.file, 'client_cert': cert, 'client_key': key}
        config = ClientConfig((world.base,), **{name: path.read_bytes() for name, path in pems.items()})
        async with Client(config, env, user_agent='test') as client:
            pods = [{'metadata': {'namespace': name}, 'spec': {}} for name in ('default', 'exempt', 'free', 'strict')]
            pods.append({'metadata': {'namespace': 'strict'}, 'spec': {'runtimeClassName': 'kata'}})
            levels = [await ApiObjects(client).pod_security_level(pod) for pod in pods]
    by_labels = ['privileged', 'restricted', 'privileged', 'restricted', 'restricted']
    assert levels == (
        ['baseline', 'privileged', 'privileged', 'restricted', 'privileged'] if has_settings else by_labels
    )


@pytest.mark.parametrize(
    ('settings', 'why'),
    [
        ({'kind': 'Other'}, 'must be a PodSecurityConfiguration'),
        ({'defaults': {'enforce': 'strict'}}, 'defaults.enforce: must be one of'),
        ({'defaults': {'warn-version': '1.30'}}, 'defaults.warn-version: must be "latest"'),
        ({'defaults': {'enfroce': 'baseline'}}, 'defaults.enfroce: unknown field'),
        ({'exemptions': {'usernames': 'ada'}}, 'exemptions.usernames: must be a list'),
        ({'exemptions': {'namespaces': ['a', 'a']}}, 'is listed twice'),
        ({'exemptions': {'namespaces': ['kube-*']}}, r'exemptions.namespaces\[0\]'),
    ],
)
def test_bad_settings_stop_the_start(tmp_path, env, settings, why):
    with pytest.raises(BadSetting, match=why):
        load_settings(configured(tmp_path, **settings), env.disk)
