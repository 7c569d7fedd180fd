"""Lists and watches: options, selectors and pages."""

from typing import Any

from tests.twin.cases._objects import config_map, deployment, named, pod, thing, things
from tests.twin.session import Session

_METADATA = {'Accept': 'application/json;as=PartialObjectMetadataList;g=meta.k8s.io;v=v1'}
_LABEL_SELECTORS = (
    'a', '!a', 'a=1', 'a==1', 'a!=1', 'a=', 'a in (1,2)', 'a notin (1)', 'a in ()', 'a in (1,)', 'a>1', 'a<2', 'a>x',
    'a=1,b', ' a = 1 ', 'a,', ',', 'a b', 'a in 1', 'a in (1', '!a=1', '=1', 'a=!', 'a/b/c', 'a=-', 'in', 'in in (in)',
    'a=1=2', '(', 'a' * 64, 'a=' + 'b' * 64,
)  # fmt: skip
_FIELD_SELECTORS = (
    'metadata.name=a', 'metadata.name==a', 'metadata.name!=a', 'metadata.name=', 'metadata.name', 'metadata.name=a,',
    ',', '=a', 'metadata.name=a,metadata.name=b', 'metadata.namespace=x', 'metadata.name = a', 'metadata.name=a=b',
    r'metadata.name=a\,b', r'metadata.name=a\b', 'metadata.name in (a)', 'data.a=b',
)  # fmt: skip


def _three(api: Session) -> None:
    for name, labels in (('a', {'a': '1'}), ('b', {'a': '2', 'b': ''}), ('c', {})):
        api.given(config_map(name, labels=labels))


def selectors_are_parsed(api: Session) -> None:
    _three(api)
    for option, selectors in (('labelSelector', _LABEL_SELECTORS), ('fieldSelector', _FIELD_SELECTORS)):
        for selector in selectors:
            api.note = selector
            api.list(config_map(), headers=_METADATA, **{option: selector})


def each_kind_has_its_selectable_fields(api: Session) -> None:
    api.define(things())
    fields = (
        'metadata.namespace',
        'spec.nodeName',
        'spec.host',
        'spec.hostNetwork',
        'status.podIP',
        'status.podIPs',
        'status.phase',
        'type',
        'spec.type',
        'spec.clusterIP',
        'spec.unschedulable',
        'status.replicas',
        'status.successful',
        'involvedObject.name',
        'regarding.name',
        'source',
        'reportingComponent',
        'spec.signerName',
        'name',
    )
    core = ('Service', 'Secret', 'Event', 'Node', 'Namespace', 'ReplicationController')
    others = (
        ('batch/v1', 'Job'),
        ('apps/v1', 'ReplicaSet'),
        ('apps/v1', 'StatefulSet'),
        ('events.k8s.io/v1', 'Event'),
        ('certificates.k8s.io/v1', 'CertificateSigningRequest'),
    )
    for obj in (
        pod(),
        deployment(),
        thing(),
        *(named('v1', kind) for kind in core),
        *(named(*other) for other in others),
    ):
        for field in fields:
            api.note = f'{obj["kind"]} {field}'
            api.list(obj, fieldSelector=f'{field}=x')


def options_are_checked(api: Session) -> None:
    _three(api)
    match = 'resourceVersionMatch'
    queries: tuple[dict[str, Any], ...] = (
        {'limit': 'x'},
        {'limit': -1},
        {'limit': 2, 'resourceVersion': '0'},
        {'resourceVersion': 'x'},
        {'resourceVersion': '-1'},
        {match: 'Exact'},
        {match: 'x', 'resourceVersion': '1'},
        {match: 'Exact', 'resourceVersion': '0'},
        {match: 'NotOlderThan', 'resourceVersion': '0'},
        {'continue': 'x'},
        {'continue': 'e30'},
        {'timeoutSeconds': 'x'},
        {'sendInitialEvents': True},
        {'allowWatchBookmarks': True},
        {'timeout': 'x'},
    )
    for query in queries:
        api.note = str(query)
        api.list(config_map(), headers=_METADATA, **query)
    for query in (
        {'resourceVersion': 'x'},
        {match: 'NotOlderThan', 'resourceVersion': '0'},
        {'labelSelector': '('},
        {'fieldSelector': 'a=b'},
    ):
        api.note = f'watch {query}'
        api.list(config_map(), watch=True, timeoutSeconds=1, **query)
    for version in ('x', '0', '1'):
        api.get(config_map(), resourceVersion=version)


def pages_show_one_version(api: Session) -> None:
    _three(api)
    token = api.list(config_map(), limit=1).body['metadata']['continue']
    api.delete(config_map('b'))
    for query in (
        {'limit': 1},
        {},
        {'resourceVersion': '1'},
        {'resourceVersion': '0'},
        {'labelSelector': 'a', 'limit': 1},
    ):
        api.list(config_map(), headers=_METADATA, **{'continue': token}, **query)


def a_watch_follows_a_selector(api: Session) -> None:
    version = api.given(config_map())['metadata']['resourceVersion']
    for labels in ({'a': '1'}, {'b': '1'}, {'a': None}):
        api.patch(config_map(), {'metadata': {'labels': labels}})
    api.list(config_map(), watch=True, timeoutSeconds=1, resourceVersion=version, labelSelector='a')
    api.send('GET', f'/api/v1/watch/namespaces/{api.namespace}/configmaps/a', timeoutSeconds=1)
    api.get(config_map(), watch=True, timeoutSeconds=1)
