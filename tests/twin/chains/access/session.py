"""Sends cases to one server, plays its webhooks and issuers, and collects what is compared."""

import http.client
import json
import re
import ssl
from collections import Counter
from collections.abc import Iterator, Sequence
from functools import cached_property, partial
from typing import Any
from urllib.parse import urlsplit

from kclient import kubeconfig
from kcore.env import Env
from kcore.meta.objects import Obj
from tests.lab.rawclient import JSON, TIMEOUT_S, Answer
from tests.twin.chains.access.case import ADMIN, PROXY, SHORT_WATCH, Case, Certificate
from tests.twin.chains.access.material import Material
from tests.twin.chains.access.settings import ACCESS_HOOKS, ISSUERS, TOKEN_HOOK
from tests.twin.chains.outcomes import Outcome
from tests.twin.chains.provider import Received, Reply
from tests.twin.chains.servers import Server

NO_HANDSHAKE = 0
"""The code of a request whose TLS handshake the server refused."""
_UNCOMPARED = re.compile(
    r'(RBAC: allowed) by .*'  # Of several bindings, upstream names a random one.
    r'|(^Internal Server Error: "[^"]*"|status.quantity and status.conditions): .*',  # Go's errors and structs follow.
    re.DOTALL,
)


class Session:
    def __init__(self, server: Server) -> None:
        self.material = Material(server)
        self._server = server
        self._responses: Obj = {}
        self._connections: dict[Certificate | None, http.client.HTTPSConnection] = {}
        server.provider.routes |= {route: partial(self._review, route) for route in (TOKEN_HOOK, *ACCESS_HOOKS)}
        server.provider.routes |= {route: partial(self._issuer, route) for route in ISSUERS}

    def _review(self, route: str, received: Received) -> Reply:
        drawn = self._responses.get(route, {})
        if isinstance(drawn, int):
            return Reply(b'no', drawn, {'Content-Type': 'text/plain'})
        return Reply(drawn if isinstance(drawn, bytes) else self.material.filled(received.body | drawn))

    def _issuer(self, route: str, received: Received) -> Reply:
        url = f'{self._server.provider.url}/{route}'
        discovery = {'issuer': url, 'jwks_uri': f'{url}/keys', 'id_token_signing_alg_values_supported': ['ES256']}
        return Reply(self.material.provider_keys() if received.target.endswith('/keys') else discovery)

    @cached_property
    def _address(self) -> str:
        return urlsplit(kubeconfig.load(self._server.side.kubeconfig, Env.real()).servers[0]).netloc

    def close(self) -> None:
        for connection in self._connections.values():
            connection.close()

    def send(self, case: Case, audit_id: str = 'setup') -> Answer:
        """Send a case with exactly its headers, also empty and repeated ones."""
        self._responses = case.responses
        if case.certificate not in self._connections:
            tls = self.material.tls(case.certificate)
            opened = http.client.HTTPSConnection(self._address, context=tls, timeout=TIMEOUT_S)
            self._connections[case.certificate] = opened
        connection = self._connections[case.certificate]
        if case.certificate in {None, ADMIN, PROXY}:
            return self._exchange(connection, case, audit_id)
        try:
            return self._exchange(connection, case, audit_id)
        except ssl.SSLError, ConnectionError:
            # A failed write stays in OpenSSL's error queue, and fails the thread's next read on any connection.
            # A handshake empties the queue, so all connections start anew. See CPython's issue 148594.
            self.close()
            return Answer(NO_HANDSHAKE, '')
        finally:
            connection.close()

    def _exchange(self, connection: http.client.HTTPSConnection, case: Case, audit_id: str) -> Answer:
        body = b'' if case.body is None else json.dumps(self.material.filled(case.body)).encode()
        media = 'application/merge-patch+json' if case.method == 'PATCH' else JSON
        usual = {'Audit-ID': audit_id, 'User-Agent': 'twin', 'Content-Type': media, 'Content-Length': len(body)}
        connection.putrequest(case.method, case.target)
        for name, value in (*usual.items(), *case.headers):
            connection.putheader(name, self.material.filled(value))
        connection.endheaders(body)
        with connection.getresponse() as response:
            if response.status == 200 and SHORT_WATCH in case.target:
                connection.close()
                return Answer(200, '')
            text = response.read().decode()
        is_json = text and response.headers.get_content_type() == JSON
        return Answer(response.status, json.loads(text) if is_json else text)

    def observe(self, seed: int, cases: Sequence[Case], setup: str) -> Iterator[Outcome]:
        """The response to each case, the reviews that it caused, and its audit event."""
        server = self._server
        server.provider.take()
        # The events are read afterwards, so that no case waits for the end of an earlier watch.
        played = [(self.send(case, f'case-{number}'), server.provider.take()) for number, case in enumerate(cases)]
        for number, (case, (answer, received)) in enumerate(zip(cases, played, strict=True)):
            seen = {
                'response': _response(case, answer),
                'reviews': [{'to': urlsplit(r.target).path, **r.body} for r in received if r.method == 'POST'],
                'audit': server.audit_event(f'case-{number}') if answer.code != NO_HANDSHAKE else {},
            }
            yield Outcome(seed, f'{case} ({setup})', _is_allowed(case, answer), _cut(server.masked(seen)))


def _is_allowed(case: Case, answer: Answer) -> bool:
    """Whether a review says yes, or another request has passed authentication and authorization."""
    if answer.code == 201 and case.target.endswith(('tokenreviews', 'accessreviews')):
        return any(map(answer.body['status'].get, ('authenticated', 'allowed')))
    return answer.code not in {NO_HANDSHAKE, 401, 403, 500}


def _response(case: Case, answer: Answer) -> Obj:
    """A refusal whole, the status of a review, and only the code of another success."""
    if not answer.ok or answer.code == NO_HANDSHAKE:
        return {'code': answer.code, 'body': answer.body}
    if not case.target.endswith('reviews'):
        return {'code': answer.code}
    status = answer.body['status']
    for field in status.keys() & {'resourceRules', 'nonResourceRules'}:  # Upstream's order is random.
        status[field] = Counter(json.dumps(rule, sort_keys=True) for rule in status[field])
    for field in status.keys() & ({'error', 'evaluationError'} if case.responses else {'error'}):
        status[field] = '<error>'  # These are the texts of Go's libraries for JSON, JWT and HTTP.
    return {'code': answer.code, 'status': status}


def _cut(value: Any) -> Any:
    if isinstance(value, dict):
        return {key: _cut(item) for key, item in value.items()}
    return _UNCOMPARED.sub(r'\1\2', value) if isinstance(value, str) else value
