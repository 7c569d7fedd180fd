"""An HTTPS server that plays an admission webhook, and the objects that configure admission."""

import asyncio
import base64
import ssl
from collections.abc import Callable
from typing import Any

import orjson
import pytest
from aiohttp import web

CORE = '/api/v1/namespaces/default'
GROUP = '/apis/admissionregistration.k8s.io/v1'
RULE = {'operations': ['*'], 'apiGroups': [''], 'apiVersions': ['v1'], 'resources': ['configmaps']}


class Hook:
    """An HTTPS server; `answer` makes the response from the request, `seen` are the requests."""

    def __init__(self) -> None:
        self.seen: list[dict[str, Any]] = []
        self.agents: set[str] = set()
        self.answer: Callable[[dict[str, Any]], dict[str, Any]] = lambda _: {'allowed': True}
        self.hold: asyncio.Event | None = None
        self.port = 0

    async def handle(self, request: web.Request) -> web.Response:
        review = orjson.loads(await request.read())
        self.seen.append(review['request'])
        self.agents.add(request.headers['User-Agent'])
        if self.hold is not None:
            await self.hold.wait()
        response = {'uid': review['request']['uid'], **self.answer(review['request'])}
        return web.json_response({'apiVersion': review['apiVersion'], 'kind': review['kind'], 'response': response})


@pytest.fixture
async def hook(authority: Any) -> Any:
    found = Hook()
    app = web.Application()
    app.router.add_post('/{path:.*}', found.handle)
    runner = web.AppRunner(app, shutdown_timeout=0.1)
    await runner.setup()
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(*authority.issue('server', 'kubernetes'))
    await web.TCPSite(runner, '127.0.0.1', 0, ssl_context=tls).start()
    found.port = runner.addresses[0][1]
    yield found
    if found.hold is not None:
        found.hold.set()
    await runner.cleanup()


def configuration(authority: Any, port: int, name: str = 'w', **more: Any) -> dict[str, Any]:
    bundle = base64.b64encode((authority.directory / 'ca.crt').read_bytes()).decode()
    client = {'url': f'https://localhost:{port}/hook', 'caBundle': bundle}
    hook = {
        'name': f'{name}.example.com',
        'clientConfig': client,
        'rules': [RULE],
        'sideEffects': 'None',
        'admissionReviewVersions': ['v1'],
        'timeoutSeconds': 30,
        **more,
    }
    return {'metadata': {'name': name}, 'webhooks': [hook]}


def binding(*actions: str, **spec: Any) -> dict[str, Any]:
    return {'metadata': {'name': 'b'}, 'spec': {'policyName': 'p', 'validationActions': list(actions), **spec}}


async def install(api: Any, kind: str, body: dict[str, Any]) -> None:
    made = await api.post(f'{GROUP}/{kind}webhookconfigurations', body)
    assert made.status == 201, made.text
    await api.get(f'{GROUP}/{kind}webhookconfigurations')


def patch(*operations: dict[str, Any]) -> dict[str, Any]:
    encoded = base64.b64encode(orjson.dumps(operations)).decode()
    return {'allowed': True, 'patchType': 'JSONPatch', 'patch': encoded}
