"""Subresources: status, scale, binding, eviction and token."""

from kcore.meta.objects import Obj
from tests.twin.cases._objects import CONTAINER, LABELS, config_map, deployment, named, pod, thing, things
from tests.twin.cases._served import each_kind
from tests.twin.session import Session


def status_keeps_some_metadata(api: Session) -> None:
    api.define(things())
    owner = {'apiVersion': 'v1', 'kind': 'ConfigMap', 'name': 'a', 'uid': 'x'}
    metadata = {'labels': LABELS, 'annotations': LABELS, 'finalizers': ['a.b/c'], 'ownerReferences': [owner]}
    for obj in (
        deployment(),
        pod(),
        thing(),
        named('v1', 'Service', spec={'ports': [{'port': 1}]}),
        named('v1', 'ResourceQuota'),
    ):
        api.note = obj['kind']
        stored = api.given(obj)
        api.get(obj, 'status')
        api.patch(obj, {'metadata': metadata, 'spec': {'replicas': 5}}, sub='status', dryRun='All')
        api.update(obj, 'status', dryRun='All')
        api.update(stored | {'metadata': stored['metadata'] | {'resourceVersion': '1'}}, 'status')
        for method in ('POST', 'DELETE'):
            api.send(method, api.path(obj, 'status'), obj)
    api.get(api.given(config_map()), 'status')
    api.update(pod('none'), 'status')


def a_scale_is_read_and_written(api: Session) -> None:
    api.define(things())
    template = {'metadata': {'labels': LABELS}, 'spec': {'containers': [CONTAINER]}}
    for obj in (
        deployment(),
        thing(spec={'replicas': 1}),
        named('v1', 'ReplicationController', spec={'template': template}),
    ):
        api.note = obj['kind']
        api.get(obj, 'scale')
        api.given(obj)
        api.get(obj, 'scale')
        changes: tuple[Obj, ...] = (
            {'spec': {'replicas': 0}},
            {'spec': {'replicas': -1}},
            {'spec': {'replicas': '1'}},
            {'spec': None},
            {'spec': {'x': 1}},
            {'status': {'replicas': 7}},
            {'metadata': {'name': 'b'}},
            {'metadata': {'name': 'a', 'uid': 'x'}},
            {'metadata': {'name': 'a', 'resourceVersion': '1'}},
            {'metadata': {'name': 'a', 'labels': {'a': '!'}}},
        )
        for change in changes:
            api.note = f'{obj["kind"]} {change}'
            api.send('PUT', api.path(obj, 'scale'), named('autoscaling/v1', 'Scale') | change, dryRun='All')
            api.patch(obj, change, sub='scale', dryRun='All')
        api.patch(obj, {'spec': {'replicas': 2}}, 'strategic', 'scale')
        api.patch(obj, [{'op': 'replace', 'path': '/spec/replicas', 'value': 3}], 'json', 'scale')
        api.get(obj)


def a_pod_is_bound(api: Session) -> None:
    obj = api.given(pod())
    gated = api.given(pod('gated', schedulingGates=[{'name': 'a'}]))
    binding = named('v1', 'Binding', metadata={'annotations': LABELS, 'labels': LABELS}, target={'name': 'n'})
    changes: tuple[Obj, ...] = (
        {'target': {}},
        {'target': {'kind': 'Pod', 'name': 'n'}},
        {'metadata': {'name': 'b'}},
        {'metadata': {'name': 'a', 'uid': 'x'}},
        {'metadata': {'name': 'a', 'resourceVersion': '1'}},
        {},
        {},
    )
    for change in changes:
        api.note = str(change)
        api.send('POST', api.path(obj, 'binding'), binding | change)
    api.get(obj)
    for other in (gated, pod('none')):
        api.send('POST', api.path(other, 'binding'), binding | {'metadata': {'name': other['metadata']['name']}})


def a_pod_is_evicted(api: Session) -> None:
    obj = api.given(pod(nodeName='n') | {'metadata': {'name': 'a', 'labels': LABELS}})
    eviction = named('policy/v1', 'Eviction')
    path = api.path(obj, 'eviction')
    for change in (
        {'metadata': {'name': 'b'}},
        {'deleteOptions': {'preconditions': {'uid': 'x'}}},
        {'deleteOptions': {'dryRun': ['All']}},
    ):
        api.send('POST', path, eviction | change)
    api.patch(obj, {'status': {'phase': 'Running', 'conditions': [{'type': 'Ready', 'status': 'True'}]}}, sub='status')
    with api.temporary():
        budget = api.given(
            named('policy/v1', 'PodDisruptionBudget', spec={'minAvailable': 1, 'selector': {'matchLabels': LABELS}})
        )
        api.patch(budget, {'status': {'observedGeneration': 1, 'currentHealthy': 1, 'desiredHealthy': 1}}, sub='status')
        api.send('POST', path, eviction)
    api.send('POST', path, eviction)
    api.get(obj)
    api.send('POST', api.path(pod('none'), 'eviction'), named('policy/v1', 'Eviction', 'none'))


def a_token_request_is_refused(api: Session) -> None:
    account = api.given(named('v1', 'ServiceAccount'))
    refs = ({'kind': 'Pod', 'apiVersion': 'v1', 'name': 'none'}, {'kind': 'ConfigMap', 'apiVersion': 'v1', 'name': 'a'})
    for spec in ({'expirationSeconds': 1}, {'expirationSeconds': 2**33}, *({'boundObjectRef': ref} for ref in refs)):
        api.send('POST', api.path(account, 'token'), named('authentication.k8s.io/v1', 'TokenRequest', spec=spec))
    api.send('POST', api.path(account, 'token'), named('authentication.k8s.io/v1', 'TokenRequest', 'b'))
    api.get(account, 'token')


def a_pod_without_a_node_has_no_streams(api: Session) -> None:
    obj = api.given(pod())
    for query in (
        {},
        {'container': 'none'},
        {'tailLines': -1},
        {'limitBytes': 0},
        {'sinceSeconds': 1, 'sinceTime': '2020-01-01T00:00:00Z'},
    ):
        api.get(obj, 'log', **query)
    for sub in ('exec', 'attach', 'portforward', 'proxy', 'none', 'status/a'):
        api.get(obj, sub)


def the_subresources_of_a_missing_object_are_written(api: Session) -> None:
    for obj, subresources in each_kind(api):
        for subresource in subresources:
            body = named(obj['apiVersion'], obj['kind'], obj['metadata']['name'], status={})
            if subresource == 'scale':
                body = named('autoscaling/v1', 'Scale', obj['metadata']['name'], spec={'replicas': 1})
            with_uid = body | {'metadata': body['metadata'] | {'uid': 'x'}}
            api.patch(obj, {}, sub=subresource)
            for sent in (body, with_uid, body | {'unknown': 1}, body | {'kind': 'Other'}):
                api.patch(obj, sent, 'apply', subresource, fieldManager='twin', dryRun='All')
                api.send('PUT', api.path(obj, subresource), sent, dryRun='All')


def a_whole_object_is_written_to_the_status_of_a_missing_one(api: Session) -> None:
    """The Service needs no address, because one that upstream creates in this way gets none."""
    for obj, subresources in each_kind(api):
        if obj['kind'] == 'Service':
            obj['spec'] = {'type': 'ExternalName', 'externalName': 'a.example'}
        if 'status' in subresources:
            api.apply(obj, sub='status', dryRun='All')
            api.update(obj, 'status', dryRun='All')
