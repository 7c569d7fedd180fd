"""The plugins that are on by default run on upstream's operations and answer in its words."""

from types import SimpleNamespace
from typing import Any

import pytest

from kapi.admission.switches import PluginSwitches
from kcore.bad_setting import BadSetting
from kcore.features.gates import gates_of
from tests.support.kapi.admission.pods import CORE, label, pod

PRIORITIES = '/apis/scheduling.k8s.io/v1/priorityclasses'
CLAIM = {'accessModes': ['ReadWriteOnce'], 'resources': {'requests': {'storage': '1Gi'}}}


async def create(api: Any, path: str, name: str, **fields: Any) -> dict[str, Any]:
    made = await api.post(path, {'metadata': {'name': name, **fields.pop('metadata', {})}, **fields})
    assert made.status == 201, made.text
    await api.get(path)
    return made.json


async def refusal(answer: Any) -> str:
    answer = await answer
    assert answer.status == 403, answer.text
    return answer.json['message'].partition('is forbidden: ')[2]


async def test_a_pod_that_is_replaced_by_its_manifest_keeps_what_admission_added(api: Any) -> None:
    manifest = pod(automountServiceAccountToken=False, serviceAccountName='default')
    made = await api.post(f'{CORE}/pods', manifest)
    replaced = await api.put(f'{CORE}/pods/p', manifest | {'metadata': {'name': 'p', 'labels': {'a': 'b'}}})
    assert (replaced.status, replaced.json['spec']) == (200, made.json['spec'])


async def test_priority_and_preemption_come_from_the_class_and_only_one_class_is_the_default(api: Any) -> None:
    text = await refusal(api.post(f'{CORE}/pods', pod(preemptionPolicy='Never')))
    assert text.startswith('the string value of PreemptionPolicy (Never) must not be provided in pod spec')
    assert 'value of priority (5) must not' in await refusal(api.post(f'{CORE}/pods', pod(priority=5)))
    unnamed = await api.post(f'{CORE}/pods', pod(priority=5) | {'metadata': {'generateName': 'web-'}})
    assert unnamed.json['message'].startswith('pods "web-" is forbidden')
    await create(api, PRIORITIES, 'a', value=1, globalDefault=True)
    second = api.post(PRIORITIES, {'metadata': {'name': 'b'}, 'value': 2, 'globalDefault': True})
    assert await refusal(second) == 'PriorityClass a is already marked as default. Only one default can exist'
    assert (await api.patch(f'{PRIORITIES}/a', {'description': 'still the default'})).status == 200


async def test_claims_and_volumes_are_created_with_their_protection(api: Any) -> None:
    claim = await create(api, f'{CORE}/persistentvolumeclaims', 'c', spec=CLAIM)
    spec = {'accessModes': ['ReadWriteOnce'], 'capacity': {'storage': '1Gi'}, 'hostPath': {'path': '/a'}}
    volume = await create(api, '/api/v1/persistentvolumes', 'v', spec=spec, metadata={'finalizers': ['a.io/b']})
    assert claim['metadata']['finalizers'] == ['kubernetes.io/pvc-protection']
    assert volume['metadata']['finalizers'] == ['a.io/b', 'kubernetes.io/pv-protection']


async def test_an_account_can_restrict_the_secrets_of_its_pods(api: Any) -> None:
    metadata = {'annotations': {'kubernetes.io/enforce-mountable-secrets': 'true'}}
    await create(api, f'{CORE}/serviceaccounts', 'a', metadata=metadata, secrets=[{'name': 'mine'}])
    mine, other = ([{'name': 'v', 'secret': {'secretName': name}}] for name in ('mine', 'other'))
    assert await refusal(api.post(f'{CORE}/pods', pod(serviceAccountName='a', volumes=other))) == (
        'volume with secret.secretName="other" is not allowed because service account a does not reference that secret'
    )
    pulling = pod(serviceAccountName='a', imagePullSecrets=[{'name': 'mine'}])
    assert 'imagePullSecrets[0].name="mine"' in await refusal(api.post(f'{CORE}/pods', pulling))
    assert (await api.post(f'{CORE}/pods', pod(serviceAccountName='a', volumes=mine))).status == 201
    debugger = {'name': 'd', 'image': 'i', 'envFrom': [{'secretRef': {'name': 'other'}}]}
    added = api.patch(f'{CORE}/pods/p/ephemeralcontainers', {'spec': {'ephemeralContainers': [debugger]}})
    assert (await refusal(added)).startswith('ephemeral container d with envFrom referencing')
    mirror = pod(nodeName='n', imagePullSecrets=[{'name': 'mine'}])
    mirror['metadata']['annotations'] = {'kubernetes.io/config.mirror': 'x'}
    assert await refusal(api.post(f'{CORE}/pods', mirror)) == 'a mirror pod may not reference secrets'


async def test_a_runtime_class_merges_tolerations_and_compares_overhead_by_amount(api: Any) -> None:
    wide = {'key': 'a', 'operator': 'Exists'}
    narrow = {'key': 'a', 'operator': 'Equal', 'value': 'b'}
    fields = {'overhead': {'podFixed': {'memory': '1Ki'}}, 'scheduling': {'tolerations': [wide]}}
    await create(api, '/apis/node.k8s.io/v1/runtimeclasses', 'r', handler='h', **fields)
    made = await api.post(f'{CORE}/pods', pod(runtimeClassName='r', tolerations=[narrow], overhead={'memory': '1024'}))
    assert [t for t in made.json['spec']['tolerations'] if t['key'] == 'a'] == [wide]


async def test_a_limit_range_quotes_amounts_as_written_and_spares_a_claim_that_is_being_deleted(api: Any) -> None:
    await create(api, f'{CORE}/persistentvolumeclaims', 'c', spec=CLAIM)
    limits = [{'type': 'PersistentVolumeClaim', 'min': {'storage': '2Gi'}}, {'type': 'Pod', 'max': {'memory': '1Gi'}}]
    await create(api, f'{CORE}/limitranges', 'l', spec={'limits': limits})
    large = api.post(f'{CORE}/pods', pod(resources={'limits': {'memory': '2Gi'}}))
    assert await refusal(large) == 'maximum memory usage per Pod is 1Gi, but limit is 2Gi'
    path = f'{CORE}/persistentvolumeclaims/c'
    release = {'metadata': {'finalizers': None}}
    text = await refusal(api.patch(path, release))
    assert text == 'minimum storage usage per PersistentVolumeClaim is 2Gi, but request is 1Gi'
    await api.delete(path)
    assert (await api.patch(path, release)).status == 200


async def test_a_pod_that_enters_the_scope_of_a_quota_is_counted_in_full(api: Any) -> None:
    await api.post(f'{CORE}/pods', pod())
    await create(api, f'{CORE}/resourcequotas', 'q', spec={'hard': {'pods': '0'}, 'scopes': ['Terminating']})
    assert 'exceeded quota: q' in await refusal(api.patch(f'{CORE}/pods/p', {'spec': {'activeDeadlineSeconds': 5}}))


async def test_an_enforced_level_warns_about_templates_and_rechecks_a_running_pod_only_for_a_new_image(
    api: Any,
) -> None:
    await api.post(f'{CORE}/pods', pod(hostPID=True))
    await label(api, enforce='baseline')
    made = await api.post(f'{CORE}/podtemplates', {'metadata': {'name': 't'}, 'template': pod(hostPID=True)})
    assert 'would violate PodSecurity' in made.headers['Warning']
    harmless = {'metadata': {'annotations': {'a': 'b'}}, 'spec': {'activeDeadlineSeconds': 5}}
    assert (await api.patch(f'{CORE}/pods/p', harmless)).status == 200
    image = [{'op': 'replace', 'path': '/spec/containers/0/image', 'value': 'j'}]
    changed = api.patch(f'{CORE}/pods/p', image, headers={'Content-Type': 'application/json-patch+json'})
    assert 'violates PodSecurity' in await refusal(changed)


def test_the_flags_accept_plugins_that_act_only_behind_a_closed_gate() -> None:
    plugins = [SimpleNamespace(name='Priority', gate=''), SimpleNamespace(name='Later', gate='WatchList')]
    assert PluginSwitches(on=('Later',)).chosen(plugins, gates_of('1.33')) == plugins[:1]
    assert PluginSwitches(off=('JobValidation',)).chosen(plugins, gates_of('1.36')) == plugins
    with pytest.raises(BadSetting, match='JobValidation is unknown'):
        PluginSwitches(off=('JobValidation',)).chosen(plugins, gates_of('1.35'))
