"""Tables and bare metadata in both versions of meta.k8s.io: of objects, lists, subresources and watches."""

from tests.twin.cases._objects import config_map, deployment, named, pod, thing, things
from tests.twin.cases._served import each_kind, given_and_settled
from tests.twin.session import Session

_VERSIONS = ('v1', 'v1beta1')


def _accept(version: str, form: str = 'Table', fallback: str = '') -> dict[str, str]:
    return {'Accept': f'application/json;as={form};v={version};g=meta.k8s.io{fallback}'}


def every_kind_and_subresource_is_asked_for_a_table(api: Session) -> None:
    for obj, subresources in each_kind(api):
        given_and_settled(api, obj)
        api.get(obj, headers=_accept('v1beta1'))
        api.list(obj, headers=_accept('v1beta1'), fieldSelector=f'metadata.name={obj["metadata"]["name"]}')
        for subresource in subresources:
            for version in _VERSIONS:
                api.get(obj, subresource, headers=_accept(version))
            api.get(obj, subresource, headers=_accept('v1', 'PartialObjectMetadata'))
            api.patch(obj, {}, sub=subresource, headers=_accept('v1', fallback=',application/json'), dryRun='All')


def a_scale_of_zero_is_printed(api: Session) -> None:
    api.define(things())
    for obj in (deployment(replicas=0), thing(spec={'replicas': 0})):
        api.given(obj)
        for include in ('None', 'Metadata', 'Object', 'Other'):
            api.get(obj, 'scale', headers=_accept('v1'), includeObject=include)


def what_is_only_written_is_asked_for_a_table(api: Session) -> None:
    running = api.given(pod())
    account = named('v1', 'ServiceAccount', 'default')
    namespace = named('v1', 'Namespace', api.namespace)
    binding = named('v1', 'Binding', target={'name': 'n'})
    review = {'apiVersion': 'authentication.k8s.io/v1', 'kind': 'SelfSubjectReview'}
    for method, path, body in (
        ('POST', api.path(running, 'binding'), binding),
        ('POST', api.collection(binding), binding),
        ('POST', api.path(running, 'eviction'), named('policy/v1', 'Eviction')),
        ('POST', api.path(account, 'token'), named('authentication.k8s.io/v1', 'TokenRequest', 'default')),
        ('POST', api.collection(review), review),
        ('PUT', api.path(namespace, 'finalize'), namespace),
    ):
        for fallback in ('', ',application/json'):
            api.send(method, path, body, headers=_accept('v1', fallback=fallback))


def a_log_is_asked_for_a_table(api: Session) -> None:
    api.get(pod('none'), 'log', headers=_accept('v1'))


def a_watch_sends_tables(api: Session) -> None:
    obj = api.given(config_map())
    for version in _VERSIONS:
        api.list(obj, headers=_accept(version), watch=True, timeoutSeconds=1, fieldSelector='metadata.name=a')
