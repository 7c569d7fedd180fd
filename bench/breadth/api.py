"""Requests to the API server, beside kube-apiserver. The CPU time is that of the whole control plane."""

import itertools
import shutil
from collections.abc import Callable, Iterator
from functools import partial

from bench.breadth.rows import Row, command, sizes
from bench.breadth.sites import Pair, Piece, Site, control_planes, reading
from bench.common import Settings
from bench.control_plane import objects
from bench.control_plane.planes import wait_for
from bench.definitions import LARGE, SMALL, schema
from bench.growth.api_client import METADATA, TABLE
from bench.growth.api_states import AGGREGATED, definition
from kcore import goyaml
from kcore.meta.gvk import CRDS
from kcore.meta.objects import Obj
from tests.lab.rawclient import JSON, PROTOBUF, Request

YAML = 'application/yaml'
APPLY = 'application/apply-patch+yaml'
CORE = '/api/v1/namespaces/default'
ADMISSION = '/apis/admissionregistration.k8s.io/v1'
GUARDED = 'guarded'
"""The namespace to which the admission policy applies."""
ROUTES = '/apis/bench.example.com/v1/routes'
Send = Callable[[Site, int], object]


def _each(count: int, send: Send) -> Piece:
    """So many requests. No number is given twice, so each round's requests are new."""
    numbers = itertools.count()
    return lambda site: lambda: [send(site, number) for number in itertools.islice(numbers, count)]


def _template(containers: int, turn: int) -> Obj:
    template: Obj = objects.deployment(0, 1)['spec']['template']
    [first] = template['spec']['containers']
    template['spec']['containers'] = [first | {'name': f'c{n}', 'image': f'shop:{turn}'} for n in range(containers)]
    return template


def _deployment(containers: int, turn: int) -> Obj:
    deployment = objects.deployment(0, 1)
    deployment['spec']['template'] = _template(containers, turn)
    return deployment


def _changes(pair: Pair, containers: int, count: int) -> Iterator[Row]:
    """Each way to write an object. A PodTemplate has the fields of a workload, and no controller."""
    name = f'of-{containers}'
    path = f'{CORE}/podtemplates/{name}'
    tried = '/apis/apps/v1/namespaces/{}/deployments?dryRun=All'.format

    def whole(turn: int) -> Obj:
        head = {'apiVersion': 'v1', 'kind': 'PodTemplate', 'metadata': {'name': name}}
        return head | {'template': _template(containers, turn)}

    def apply(site: Site, turn: int) -> None:
        site.send('PATCH', f'{path}?fieldManager=bench&force=true', goyaml.dump(whole(turn)).encode(), media=APPLY)

    def merge(site: Site, turn: int) -> None:
        patch = {'template': {'spec': {'containers': [{'name': 'c0', 'image': f'merged:{turn}'}]}}}
        site.send('PATCH', path, patch, media='application/strategic-merge-patch+json')

    def edit(site: Site, turn: int) -> None:
        patch = [{'op': 'replace', 'path': '/template/spec/containers/0/image', 'value': f'edited:{turn}'}]
        site.send('PATCH', path, patch, media='application/json-patch+json')

    def refused(site: Site, turn: int) -> None:
        deployment = _deployment(containers, turn)
        deployment['spec']['replicas'] = -1
        site.send('POST', tried('default'), deployment, code=422)

    ways: dict[str, Send] = {
        'server-side apply': apply,
        'strategic merge patch': merge,
        'JSON patch': edit,
        'replace': lambda site, turn: site.send('PUT', path, whole(turn)),
        'get as YAML': lambda site, _: site.read(path, 'kind: PodTemplate', YAML),
        'dry run': lambda site, turn: site.post(tried('default'), _deployment(containers, turn)),
        'admission policy': lambda site, turn: site.post(tried(GUARDED), _deployment(containers, turn)),
        'invalid object': refused,
    }
    for site in pair:
        site.post(f'{CORE}/podtemplates', whole(0))
    for way, send in ways.items():
        yield pair.row(f'{way}, {containers} containers', _each(count, send))


def _lists(pair: Pair, pods: int, times: int) -> Iterator[Row]:
    [path] = {site.stock(f'stock-{pods}', pods) for site in pair}

    def in_pages(site: Site, _: int) -> None:
        query = {'limit': pods // 5, 'continue': ''}
        while token := site.plane.admin.send(Request('GET', path, query=query)).body['metadata'].get('continue'):
            query['continue'] = token

    lists = {
        'as a table': reading(path, 'columnDefinitions', TABLE, times),
        'as metadata': reading(path, 'PartialObjectMetadata', METADATA, times),
        'as YAML': reading(path, 'kind: PodList', YAML),
        'by a label': reading(f'{path}?labelSelector=shard+in+(1,2)', 'shop-1', JSON, 3 * times),
        'by a field that none has': reading(f'{path}?fieldSelector=status.phase=Failed', 'PodList', JSON, 10 * times),
        'in pages': _each(times, in_pages),
    }
    for how, piece in lists.items():
        yield pair.row(f'list {pods} pods {how}', piece)


def _data(pair: Pair, kilobytes: int, count: int) -> Iterator[Row]:
    def create(site: Site, number: int) -> None:
        data = {f'key-{n}': f'{number:04}' * 250 for n in range(kilobytes)}
        site.post(f'{CORE}/secrets', {'metadata': {'name': site.name()}, 'stringData': data})

    yield pair.row(f'create Secrets of {kilobytes} kB', _each(count, create))


def _custom(pair: Pair, items: int, count: int) -> Iterator[Row]:
    def create(site: Site, number: int) -> None:
        rules = [{'name': f'rule-{number}-{n}', 'weight': n} for n in range(items)]
        head = {'apiVersion': 'bench.example.com/v1', 'kind': 'Routes', 'metadata': {'name': site.name()}}
        site.post(ROUTES, head | {'spec': {'rules': rules}})

    yield pair.row(f'custom resource with CEL rules, {items} items', _each(count, create))


def _definitions(pair: Pair, size: str, levels: int, count: int) -> Iterator[Row]:
    def made(plural: str) -> Obj:
        return definition(f'{size}.example.com', plural, schema(levels, plural))

    def check(site: Site, _: int) -> None:
        site.post(f'{CRDS.path()}?dryRun=All', made(site.name()))

    yield pair.row(f'check a {size} CRD', _each(count, check))
    for site in pair:
        site.post(CRDS.path(), made('things'))
    path = f'{CRDS.path()}/things.{size}.example.com'
    yield pair.row(f'get a {size} CRD as YAML', reading(path, 'openAPIV3Schema:', YAML, count))


def _small_requests(pair: Pair) -> Iterator[Row]:
    def review_access(site: Site, number: int) -> None:
        spec = {'user': f'user-{number}', 'resourceAttributes': {'verb': 'get', 'resource': 'pods'}}
        site.post('/apis/authorization.k8s.io/v1/subjectaccessreviews', {'spec': spec})

    def review_token(site: Site, _: int) -> None:
        token = site.post(f'{CORE}/serviceaccounts/default/token', {'spec': {}})['status']['token']
        site.post('/apis/authentication.k8s.io/v1/tokenreviews', {'spec': {'token': token}})

    def service(site: Site, _: int) -> None:
        name = site.name()
        site.post(f'{CORE}/services', {'metadata': {'name': name}, 'spec': {'ports': [{'port': 80}]}})
        site.send('DELETE', f'{CORE}/services/{name}')

    def connect(site: Site, _: int) -> None:
        site.plane.admin.close()
        site.read('/version', 'gitVersion')

    def first_list(site: Site) -> Callable[[], object]:
        return partial(site.read, site.stock('', 100), 'shop-99', PROTOBUF)

    yield pair.row('access reviews', _each(150, review_access))
    yield pair.row('issue and review tokens', _each(50, review_token))
    yield pair.row('create and delete Services', _each(15, service))
    yield pair.row('get what does not exist', _each(150, lambda site, n: site.read(f'{CORE}/pods/p{n}', 'NotFound')))
    yield pair.row('discovery', reading('/apis', 'deployments', AGGREGATED, 100))
    yield pair.row('OpenAPI v3', reading('/openapi/v3/apis/apps/v1', 'DeploymentSpec', JSON, 30))
    yield pair.row('metrics', reading('/metrics', 'apiserver_request_total', 'text/plain', 3))
    yield pair.row('new TLS connections', _each(40, connect), None)
    yield pair.row('first list of new pods as protobuf', first_list, None)


def _with_kubectl(pair: Pair) -> Iterator[Row]:
    """Go's client, which speaks HTTP/2."""

    def running(*words: str) -> Piece:
        return lambda site: lambda: command(*site.kubectl(*words))

    yield pair.row('kubectl get all', running('get', 'all', '--all-namespaces'))
    yield pair.row('kubectl describe of 30 pods', running('describe', 'pods', '--namespace=stock-30'))


def _declare(site: Site) -> None:
    """Create the definition with CEL rules, and the admission policy."""
    fields = {'name': {'type': 'string', 'maxLength': 40}, 'weight': {'type': 'integer'}}
    checks = [{'rule': "self.name.startsWith('rule-') && self.weight >= 0"}]
    rule = {'type': 'object', 'properties': fields, 'x-kubernetes-validations': checks}
    checks = [{'rule': 'self.map(r, r.weight).sum() < 100000'}]
    rules = {'type': 'array', 'maxItems': 500, 'items': rule, 'x-kubernetes-validations': checks}
    site.post(CRDS.path(), definition(objects.GROUP, 'routes', {'type': 'object', 'properties': {'rules': rules}}))
    site.namespace(GUARDED)
    created = {'apiGroups': ['apps'], 'apiVersions': ['v1'], 'operations': ['CREATE'], 'resources': ['deployments']}
    policy = {
        'matchConstraints': {
            'resourceRules': [created],
            'namespaceSelector': {'matchLabels': {'kubernetes.io/metadata.name': GUARDED}},
        },
        'validations': [{'expression': "object.spec.template.spec.containers.all(c, c.image.startsWith('shop:'))"}],
    }
    binding = {'policyName': GUARDED, 'validationActions': ['Deny']}
    site.post(f'{ADMISSION}/validatingadmissionpolicies', {'metadata': {'name': GUARDED}, 'spec': policy})
    site.post(f'{ADMISSION}/validatingadmissionpolicybindings', {'metadata': {'name': GUARDED}, 'spec': binding})
    denied = Request('POST', f'/apis/apps/v1/namespaces/{GUARDED}/deployments?dryRun=All', objects.deployment(0, 1))
    wait_for('the admission policy', lambda: not site.plane.admin.send(denied).ok)


def rows(settings: Settings) -> Iterator[Row]:
    with control_planes(settings) as pair:
        for site in pair:
            _declare(site)
        yield from _small_requests(pair)
        for containers, count in sizes(settings, (1, 30), (30, 4)):
            yield from _changes(pair, containers, count)
        for kilobytes, count in sizes(settings, (1, 40), (500, 4)):
            yield from _data(pair, kilobytes, count)
        for items, count in sizes(settings, (3, 30), (300, 5)):
            yield from _custom(pair, items, count)
        for size, levels, count in sizes(settings, ('small', SMALL, 20), ('large', LARGE, 1)):
            yield from _definitions(pair, size, levels, count)
        for pods, times in sizes(settings, (30, 20), (500, 2)):
            yield from _lists(pair, pods, times)
        if shutil.which('kubectl'):
            yield from _with_kubectl(pair)
