"""A blocking HTTP client that sends requests as they are given, also wrong ones, and retries nothing."""

import http.client
import itertools
import json
import select
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any
from urllib.parse import urlencode, urlsplit

from kapi.schemas import protobuf
from kclient import kubeconfig
from kcore.env import Env
from kcore.features.gates import DEFAULT, Gates

JSON = 'application/json'
PROTOBUF = 'application/vnd.kubernetes.protobuf'
TIMEOUT_S = 70.0


@dataclass(frozen=True, slots=True)
class Request:
    method: str
    path: str
    body: Any = None
    """The body. Bytes are sent unchanged, and other values are encoded as JSON."""
    query: Mapping[str, Any] = field(default_factory=dict)
    headers: Mapping[str, str] = field(default_factory=dict)

    @property
    def target(self) -> str:
        separator = '&' if '?' in self.path else '?'
        return self.path + (separator + urlencode(self.query, doseq=True) if self.query else '')

    @property
    def data(self) -> bytes | None:
        if self.body is None or isinstance(self.body, bytes):
            return self.body
        return json.dumps(self.body, separators=(',', ':')).encode()


@dataclass(frozen=True, slots=True)
class Answer:
    code: int
    body: Any
    """The decoded JSON or protobuf, the list of a watch's events, or else text."""
    warnings: tuple[str, ...] = ()

    @property
    def ok(self) -> bool:
        return self.code < 300


class Client:
    """One connection to the API server of a kubeconfig, or one to each of `addresses`, which take turns."""

    def __init__(self, path: Path, gates: Gates = DEFAULT, addresses: Sequence[str] = ()) -> None:
        self.gates = gates
        config = kubeconfig.load(path, Env.real())
        self._connections = [
            http.client.HTTPSConnection(address, context=config.ssl_context(), timeout=TIMEOUT_S)
            for address in addresses or [urlsplit(config.servers[0]).netloc]
        ]
        self._turns = itertools.cycle(self._connections)
        self._headers = {'Accept': JSON, 'Content-Type': JSON, 'User-Agent': 'twin'}
        if config.token:
            self._headers['Authorization'] = f'Bearer {config.token}'

    def send(self, request: Request) -> Answer:
        """Send a request, without the headers whose value is empty. Raises OSError and HTTPException."""
        connection = self._next()
        headers = {name: value for name, value in {**self._headers, **request.headers}.items() if value}
        try:
            connection.request(request.method, request.target, request.data, headers)
            response = connection.getresponse()
            data = response.read()
        except http.client.RemoteDisconnected:  # upstream's way to end a request whose handler panics
            connection.close()
            return Answer(500, 'the server closed the connection')
        except OSError, http.client.HTTPException:
            connection.close()
            raise
        body: Any = data.decode(errors='replace')
        if data and response.headers.get_content_type() == JSON:
            watch = response.status == 200 and (request.query.get('watch') or '/watch/' in request.path)
            body = [json.loads(line) for line in data.splitlines()] if watch else json.loads(data)
        elif response.headers.get('Content-Type') == PROTOBUF:
            body = protobuf.decode(data, gates=self.gates)
        return Answer(response.status, body, tuple(response.headers.get_all('Warning', ())))

    def read(self, path: str, media: str) -> bytes:
        """The body of a GET, which is not decoded."""
        connection = self._next()
        connection.request('GET', path, headers={**self._headers, 'Accept': media})
        return connection.getresponse().read()

    def _next(self) -> http.client.HTTPSConnection:
        connection = next(self._turns)
        if connection.sock and select.select([connection.sock], [], [], 0)[0]:  # the server has closed it
            connection.close()
        return connection

    def close(self) -> None:
        for connection in self._connections:
            connection.close()
