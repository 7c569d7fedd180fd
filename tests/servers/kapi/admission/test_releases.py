"""What each release changed in access and admission. One server of each release answers all questions."""

from collections.abc import Awaitable, Callable
from typing import Any

import pytest

from kcore.meta.objects import Obj

CORE = '/api/v1/namespaces/default'
NODES = '/api/v1/nodes'
GROUP = '/apis/admissionregistration.k8s.io/v1'
ZONE = {'topology.kubernetes.io/zone': 'z'}
LIST = 'watch=1&sendInitialEvents=true&resourceVersionMatch=NotOlderThan&allowWatchBookmarks=true'
Question = Callable[[Any, Any], Awaitable[Any]]
CHANGES: dict[Question, tuple[int, Any, Any]] = {}


def since(minor: int, before: Any, after: Any) -> Callable[[Question], Question]:
    def note(question: Question) -> Question:
        CHANGES[question] = minor, before, after
        return question

    return note


def pod(name: str, container: Obj | None = None, **spec: Any) -> Obj:
    containers = [{'name': 'c', 'image': 'i', **(container or {})}]
    return {'metadata': {'name': name}, 'spec': {'containers': containers, **spec}}


async def refusal(api: Any, level: str, body: Obj) -> str:
    labels = {'pod-security.kubernetes.io/enforce': level}
    await api.post('/api/v1/namespaces', {'metadata': {'name': level, 'labels': labels}})
    return (await api.post(f'/api/v1/namespaces/{level}/pods', body)).json.get('message', '')


async def warning(api: Any, name: str, resource: str) -> tuple[int, str]:
    rule = {'operations': ['*'], 'apiGroups': ['authentication.k8s.io'], 'apiVersions': ['*'], 'resources': [resource]}
    hook = {
        'name': 'a.example.com',
        'clientConfig': {'url': 'https://127.0.0.1:1'},
        'rules': [rule],
        'sideEffects': 'None',
        'admissionReviewVersions': ['v1'],
    }
    body = {'metadata': {'name': name}, 'webhooks': [hook]}
    made = await api.post(f'{GROUP}/validatingwebhookconfigurations?dryRun=All', body)
    return made.status, made.headers.get('Warning', '')


@since(34, (201, False), (409, True))
async def a_token_request_names_the_uid(_: Any, api: Any) -> Any:
    uid = (await api.post(f'{CORE}/serviceaccounts', {'metadata': {'name': 'a'}})).json['metadata']['uid']
    other, own = [await api.post(f'{CORE}/serviceaccounts/a/token', {'metadata': {'uid': u}}) for u in ('x', uid)]
    return other.status, own.json['metadata'].get('uid') == uid


@since(34, False, True)
async def baseline_refuses_the_host_of_a_probe(_: Any, api: Any) -> Any:
    probe = {'livenessProbe': {'tcpSocket': {'port': 1, 'host': 'example.com'}}}
    return 'probe or lifecycle host' in await refusal(api, 'baseline', pod('probe', probe))


@since(35, True, False)
async def restricted_refuses_root_in_a_user_namespace(_: Any, api: Any) -> Any:
    body = pod('root', {'securityContext': {'runAsUser': 0}}, hostUsers=False)
    return 'runAsUser=0' in await refusal(api, 'restricted', body)


@since(35, True, False)
async def baseline_refuses_an_unmasked_proc_in_a_user_namespace(_: Any, api: Any) -> Any:
    body = pod('proc', {'securityContext': {'procMount': 'Unmasked'}}, hostUsers=False)
    return 'procMount' in await refusal(api, 'baseline', body)


@since(37, True, False)
async def baseline_refuses_a_new_sysctl(_: Any, api: Any) -> Any:
    context = {'sysctls': [{'name': 'net.ipv4.tcp_notsent_lowat', 'value': '1'}]}
    return 'forbidden sysctls' in await refusal(api, 'baseline', pod('sysctl', securityContext=context))


@since(35, [403, 404], [403, 403])
async def a_plain_get_of_exec_needs_create_beside_get(world: Any, api: Any) -> Any:
    rbac = '/apis/rbac.authorization.k8s.io/v1/namespaces/default'
    answers = []
    for verb in ('create', 'get'):
        meta = {'metadata': {'name': verb}}
        rule = {'apiGroups': [''], 'resources': ['pods/exec'], 'verbs': [verb]}
        await api.post(f'{rbac}/roles', {**meta, 'rules': [rule]})
        subjects = [{'kind': 'User', 'name': verb}]
        await api.post(
            f'{rbac}/rolebindings', {**meta, 'roleRef': {'kind': 'Role', 'name': verb}, 'subjects': subjects}
        )
        await api.get(f'{rbac}/rolebindings')
        answers.append((await api.get(f'{CORE}/pods/none/exec', headers={'Impersonate-User': verb})).status)
    return answers


@since(35, (None, None, 'n'), (ZONE, ZONE, None))
async def a_pod_gets_the_zone_of_its_node_and_loses_its_nomination(_: Any, api: Any) -> Any:
    placed = (await api.post(f'{CORE}/pods', pod('placed', nodeName='n'))).json
    await api.post(f'{CORE}/pods', pod('bound'))
    await api.patch(f'{CORE}/pods/bound/status', {'status': {'nominatedNodeName': 'n'}})
    binding = {'metadata': {'name': 'bound'}, 'target': {'kind': 'Node', 'name': 'n'}}
    assert (await api.post(f'{CORE}/pods/bound/binding', binding)).status == 201
    bound = (await api.get(f'{CORE}/pods/bound')).json
    return placed['metadata'].get('labels'), bound['metadata'].get('labels'), bound['status'].get('nominatedNodeName')


@since(36, [None, None], [None, [{'reason': 'NodeCapacity'}]])
async def a_resize_must_fit_the_node(_: Any, api: Any) -> Any:
    await api.post(f'{CORE}/pods', pod('small', {'resources': {'requests': {'cpu': '1'}}}, nodeName='n'))
    patches = ({'spec': {'containers': [{'name': 'c', 'resources': {'requests': {'cpu': cpu}}}]}} for cpu in '23')
    answers = [await api.patch(f'{CORE}/pods/small/resize', patch, 'strategic-merge-patch') for patch in patches]
    return [None if answer.status == 200 else answer.json['details']['causes'] for answer in answers]


@since(36, 422, 403)
async def the_resize_of_an_init_container_needs_a_node_that_declares_it(_: Any, api: Any) -> Any:
    def init(cpu: str) -> list[Obj]:
        return [{'name': 'i', 'image': 'i', 'resources': {'requests': {'cpu': cpu}}}]

    await api.post(f'{CORE}/pods', pod('init', nodeName='n', initContainers=init('1')))
    patch = {'spec': {'initContainers': init('2')}}
    return (await api.patch(f'{CORE}/pods/init/resize', patch, 'strategic-merge-patch')).status


@since(36, [404] * 3, [200] * 3)
async def later_paths_are_served(_: Any, api: Any) -> Any:
    return [(await api.get(path)).status for path in ('/statusz', '/flagz', f'{GROUP}/mutatingadmissionpolicies')]


@since(36, False, True)
async def the_names_of_manifests_are_reserved(_: Any, api: Any) -> Any:
    status, text = await warning(api, 'a.static.k8s.io', 'other')
    return status == 422 or 'are reserved' in text


@since(37, 201, 422)
async def a_reserved_name_is_refused(_: Any, api: Any) -> Any:
    return (await warning(api, 'a.static.k8s.io', 'other'))[0]


@since(37, False, True)
async def a_webhook_for_reviews_gets_a_warning(_: Any, api: Any) -> Any:
    return 'tokenreviews.authentication.k8s.io is excluded' in (await warning(api, 'a', 'tokenreviews'))[1]


@since(34, 422, 200)
async def a_streaming_list_is_served(_: Any, api: Any) -> Any:
    async with api.session.get(f'{api.base}{NODES}?{LIST}') as reply:
        return reply.status


@since(37, None, 'gzip')
async def a_streaming_list_is_compressed(_: Any, api: Any) -> Any:
    async with api.session.get(f'{api.base}{NODES}?{LIST}', headers={'Accept-Encoding': 'gzip'}) as reply:
        assert reply.status == 422 or b'"ADDED"' in await reply.content.readline()
        return reply.headers.get('Content-Encoding')


@since(37, [200, 200, 404, 404], [409, 422, 422, 404])
async def an_unsafe_deletion_spares_a_readable_object(_: Any, api: Any) -> Any:
    await api.post(f'{CORE}/configmaps', {'metadata': {'name': 'c'}})
    unsafe = {'ignoreStoreReadErrorWithClusterBreakingPotential': True}
    asked = (('/c', unsafe), ('', unsafe), ('/c', unsafe | {'gracePeriodSeconds': 0}), ('/none', unsafe))
    return [(await api.delete(f'{CORE}/configmaps{name}', options)).status for name, options in asked]


@pytest.mark.parametrize('minor', range(33, 38))
async def test_each_release_gives_its_own_answers(serve: Any, minor: int) -> None:
    async with serve(kubernetes_version=f'1.{minor}') as world:
        api = await world.user('admin', 'system:masters')
        node = {'metadata': {'name': 'n', 'labels': {**ZONE, 'a': 'b'}}, 'status': {'allocatable': {'cpu': '2'}}}
        await api.post(NODES, node)
        await api.get(NODES)
        answers = {question.__name__: await question(world, api) for question in CHANGES}
    assert answers == {q.__name__: after if minor >= first else before for q, (first, before, after) in CHANGES.items()}


@pytest.mark.parametrize('value', ['true', 'false'])
async def test_a_watch_may_not_name_initial_events_in_1_33(serve: Any, value: str) -> None:
    async with serve(kubernetes_version='1.33') as world:
        api = await world.user('admin', 'system:masters')
        refused = await api.get(f'{NODES}?{LIST.replace("Events=true", f"Events={value}")}&timeoutSeconds=1')
    assert refused.status == 422
    assert refused.json['message'] == (
        'ListOptions.meta.k8s.io "" is invalid: sendInitialEvents: Forbidden: '
        'sendInitialEvents is forbidden for watch unless the WatchList feature gate is enabled'
    )


async def test_a_label_for_later_standards_is_accepted_and_means_those_of_the_release(serve: Any) -> None:
    prefix = 'pod-security.kubernetes.io/'
    labels = {f'{prefix}enforce': 'baseline', f'{prefix}enforce-version': 'v1.37'}
    later_allowed = pod('sysctl', securityContext={'sysctls': [{'name': 'net.ipv4.tcp_notsent_lowat', 'value': '1'}]})
    later_refused = pod('probe', {'livenessProbe': {'tcpSocket': {'port': 1, 'host': 'example.com'}}})
    async with serve(kubernetes_version='1.33') as world:
        api = await world.user('admin', 'system:masters')
        for change in (labels, {'other': 'label'}):
            patched = await api.patch(CORE, {'metadata': {'labels': change}})
            assert (patched.status, patched.headers.get('Warning')) == (200, None)
        await api.get('/api/v1/namespaces')
        refused = await api.post(f'{CORE}/pods', later_allowed)
        assert 'violates PodSecurity "baseline:v1.37": forbidden sysctls' in refused.json.get('message', '')
        assert (await api.post(f'{CORE}/pods', later_refused)).status == 201


async def test_statusz_and_flagz_are_text_or_objects(api: Any) -> None:
    assert '\nanonymous-auth=true\n' in (await api.get('/flagz')).text
    accept = {'Accept': 'application/json;g=config.k8s.io;v=v1beta1;as=Statusz'}
    status = (await api.get('/statusz', headers=accept)).json
    assert status['kind'] == 'Statusz'
    assert status['emulationVersion'] == '1.37'
    assert '/flagz' in status['paths']
    assert (await api.get('/flagz', headers=accept)).status == 406


async def test_quotas_and_limit_ranges_count_the_resources_of_the_whole_pod(api: Any) -> None:
    limits = [{'type': 'Pod', 'max': {'cpu': '2'}}]
    await api.post(f'{CORE}/limitranges', {'metadata': {'name': 'l'}, 'spec': {'limits': limits}})
    spec = {'hard': {'requests.cpu': '3'}, 'scopes': ['NotBestEffort']}
    await api.post(f'{CORE}/resourcequotas', {'metadata': {'name': 'q'}, 'spec': spec})
    await api.get(f'{CORE}/resourcequotas')
    pods = [pod(f'p{n}', resources={'limits': {'cpu': cpu}}) for n, cpu in enumerate('322')]
    large, first, second = [await api.post(f'{CORE}/pods', body) for body in pods]
    assert 'maximum cpu usage per Pod is 2, but limit is 3' in large.text
    assert first.status == 201
    assert 'exceeded quota' in second.text


async def test_a_quota_counts_the_claims_that_are_moved_to_its_attributes_class(api: Any) -> None:
    scope = {'scopeName': 'VolumeAttributesClass', 'operator': 'In', 'values': ['gold']}
    spec = {'hard': {'persistentvolumeclaims': '1'}, 'scopeSelector': {'matchExpressions': [scope]}}
    await api.post(f'{CORE}/resourcequotas', {'metadata': {'name': 'q'}, 'spec': spec})
    await api.get(f'{CORE}/resourcequotas')
    claims = f'{CORE}/persistentvolumeclaims'
    for name in ('gold', 'silver'):
        claim = {'accessModes': ['ReadWriteOnce'], 'resources': {'requests': {'storage': '1'}}}
        made = await api.post(claims, {'metadata': {'name': name}, 'spec': claim | {'volumeAttributesClassName': name}})
        assert made.status == 201
    await api.patch(f'{claims}/silver/status', {'status': {'phase': 'Bound'}})
    moved = await api.patch(f'{claims}/silver', {'spec': {'volumeAttributesClassName': 'gold'}})
    assert 'exceeded quota' in moved.text


async def test_always_pull_images_covers_image_volumes(serve: Any) -> None:
    async with serve(enable_admission_plugins=('AlwaysPullImages',)) as world:
        api = await world.user('admin', 'system:masters')
        volume = {'name': 'v', 'image': {'reference': 'private:1', 'pullPolicy': 'Never'}}
        made = await api.post(f'{CORE}/pods', pod('p', volumes=[volume]))
    assert made.json['spec']['volumes'][0]['image']['pullPolicy'] == 'Always'
