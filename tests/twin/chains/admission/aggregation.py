"""An aggregated API server, and the requests for it."""

from kcore.meta.objects import Obj
from tests.lab.rawclient import JSON, Request
from tests.twin.cases._objects import named
from tests.twin.chains.admission.case import AdmissionCase
from tests.twin.chains.dice import Dice
from tests.twin.chains.provider import SERVICE, Received, Reply

GROUP = 'aggregated.example'
ROOT = f'/apis/{GROUP}/v1'
_FISH = named(f'{GROUP}/v1', 'Fish')
_RESOURCE = {'name': 'fishes', 'singularName': 'fish', 'kind': 'Fish', 'namespaced': True, 'verbs': ['get', 'create']}
REPLIES = {
    'an object': Reply(_FISH),
    'a warning': Reply(_FISH, 201, {'Content-Type': JSON, 'Warning': '299 - "old"'}),
    'a refusal': Reply({'apiVersion': 'v1', 'kind': 'Status', 'status': 'Failure', 'code': 403, 'message': 'no'}, 403),
    'text': Reply(b'panic', 500, {'Content-Type': 'text/plain'}),
    'nothing': Reply(b'', 204, {}),
    'a redirect': Reply(b'', 302, {'Location': f'{ROOT}/elsewhere'}),
    'not modified': Reply(b'', 304, {}),
}
HEADERS = (
    {'X-Remote-User': 'root', 'X-Remote-Group': 'roots', 'X-Remote-Extra-Scope': 'all', 'X-Remote-Uid': '0'},
    {'X-Remote-Other': 'a', 'X-Own': 'b'},
    {'X-Forwarded-For': '127.0.0.9', 'X-Forwarded-Proto': 'http'},
    {'Connection': 'X-Hop', 'X-Hop': 'a'},
    {'Authorization': 'Bearer unused'},
    {'Accept': 'application/json;as=Table;v=v1;g=meta.k8s.io'},
    {'Impersonate-User': 'joe', 'Impersonate-Group': 'system:masters', 'Impersonate-Uid': '7'},
    {'Impersonate-User': 'joe', 'Impersonate-Group': 'system:masters', 'Impersonate-Extra-a.example%2fb': 'c'},
    {'Impersonate-User': 'joe'},
)


def api_service(port: int, ca_bundle: str) -> Obj:
    spec = {'group': GROUP, 'version': 'v1', 'groupPriorityMinimum': 100, 'versionPriority': 10}
    spec |= {'service': SERVICE | {'port': port}, 'caBundle': ca_bundle}
    return named('apiregistration.k8s.io/v1', 'APIService', f'v1.{GROUP}', spec=spec)


def add_request(dice: Dice, case: AdmissionCase) -> None:
    method = dice.one('GET', 'GET', 'POST', 'PUT', 'PATCH', 'DELETE')
    path = f'{ROOT}/namespaces/{case.namespace}/fishes' + dice.one('', '/a', '/a/status', '/a%20b', '/a/')
    query = dice.optional(0.25, labelSelector=['a in (b)'], dryRun=['All'])
    headers = {name: value for drawn in dice.some(HEADERS, 1, 2) for name, value in drawn.items()}
    case.request = Request(method, path, _FISH if method.startswith('P') else None, query, headers)
    case.aggregated = dice.one('an object', *REPLIES)


def respond(reply: str, received: Received) -> Reply:
    if '/fishes' in received.target:
        return REPLIES[reply]
    if received.target == ROOT:
        head = {'apiVersion': 'v1', 'kind': 'APIResourceList', 'groupVersion': f'{GROUP}/v1'}
        return Reply(head | {'resources': [_RESOURCE]})
    return Reply(b'', 404)
