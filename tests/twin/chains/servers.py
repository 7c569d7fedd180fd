"""Starts kube-apiserver or our API server with the same flags and files, and reads its audit log.

with program.server() as server:
    server.provider.routes['tokens'] = review_token
    server.start(f'--authentication-token-webhook-config-file={server.webhook_kubeconfig("tokens")}')
    response = server.side.client().send(Request('GET', '/api', headers={'Audit-ID': 'first'}))
    seen = {'reviews': server.provider.take(), 'audit': server.audit_event('first')}
"""

import contextlib
import json
import sys
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from kcore.features.gates import gates_of
from kcore.meta.objects import Obj
from kubeling.cluster.pki.credentials import Leaf, kubeconfig
from kubeling.cluster.plan import TOKEN_KEY
from kubeling.cluster.upstream.commands import arguments
from tests.lab.upstream import SetupError, Side, start_etcd
from tests.lab.waiting import until_sync
from tests.twin.chains.provider import Provider, providing
from tests.twin.masks import Mask
from tests.twin.sides import new_side

AUDIT_RULES = ({'level': 'None', 'users': ['system:apiserver']}, {'level': 'Metadata'})
AUDIT_WAIT_S = 10.0
_LATENCY = 'apiserver.latency.k8s.io/'
"""The prefix of the audit annotations that upstream adds to a slow request."""


@dataclass(frozen=True, slots=True)
class Program:
    """An API server that can be started: the real one, or ours."""

    release: str
    """Such as `1.34`."""
    real: Path | None = None
    """The folder with kube-apiserver and etcd. None stands for our server."""

    @contextlib.contextmanager
    def server(self) -> Iterator[Server]:
        """A new server that is not started yet. Its provider runs already."""
        with new_side('real' if self.real else 'ours', self.real) as side, providing(side.authority) as provider:
            side.gates = gates_of(self.release, ())
            yield Server(self, side, provider)


class Server:
    """An API server with empty storage, its own CA and its own provider."""

    def __init__(self, program: Program, side: Side, provider: Provider) -> None:
        self.side = side
        self.provider = provider
        self.program = program
        self._audit_log = side.folder / 'audit.log'
        self._audit_offset = 0
        self._events: dict[str, Obj] = {}

    def file(self, name: str, content: bytes | Obj) -> Path:
        """Write a file for a flag. An object is written as JSON."""
        path = self.side.folder / name
        path.write_bytes(content if isinstance(content, bytes) else json.dumps(content).encode())
        return path

    def webhook_kubeconfig(self, route: str) -> Path:
        """Write a kubeconfig that leads to one of the provider's routes."""
        authority = self.side.authority
        pair = authority.issue(Leaf('api', 'api'))
        content = kubeconfig([f'{self.provider.url}/{route}'], authority.certificate_pem, *pair, 'api')
        return self.file(f'{route}.kubeconfig', content)

    def start(self, *flags: str, without: Sequence[str] = (), audit_rules: Sequence[Obj] = AUDIT_RULES) -> None:
        """Start the server, and wait until it is ready. Raises SetupError, also if it refuses its flags.

        Each of `flags` has the form `--name=value`, and replaces the usual flag of that name.
        `without` names usual flags to leave out, such as `authorization-mode`.
        """
        side = self.side
        port, certificate, key = side.serving()
        side.authority.verifying_keys(TOKEN_KEY)
        policy = {'apiVersion': 'audit.k8s.io/v1', 'kind': 'Policy', 'omitStages': ['RequestReceived']}
        if self.program.real:
            etcd = start_etcd(side, '--unsafe-no-fsync')
            command = [side.program('kube-apiserver'), '--endpoint-reconciler-type=none']
        else:
            etcd = 'http://127.0.0.1:1'  # The flag is required, and `--storage` overrides it.
            command = [sys.executable, '-m', 'kubeling.cluster.compat.envtest', 'kube-apiserver']
            command += ['--storage=memory://', '--history-retention-s=0']
        usual = side.flags.api_server(port, (certificate, key), etcd) | {
            'advertise-address': '127.0.0.1',
            'cert-dir': side.folder,
            'emulated-version': self.program.release,
            'audit-policy-file': self.file('audit-policy.json', policy | {'rules': audit_rules}),
            'audit-log-path': self._audit_log,
            'audit-log-maxsize': 10_000,  # A rotation would hide events from `audit_event`.
        }
        for name in (*without, *(flag.removeprefix('--').partition('=')[0] for flag in flags)):
            usual.pop(name, None)
        side.start('api', *command, *arguments(usual), *flags)
        side.wait_until_ready()

    def audit_event(self, audit_id: str) -> Obj:
        """The last event of the request that had this header `Audit-ID`. It may be written after the response."""

        def look() -> Obj | None:
            self._read_audit_log()
            return self._events.pop(audit_id, None)

        what = f'the audit event of "{audit_id}"'
        event: Obj = until_sync(look, within_s=AUDIT_WAIT_S, every_s=0.002, what=what, failure=SetupError)
        annotations = event.get('annotations', {})
        event['annotations'] = {key: value for key, value in annotations.items() if not key.startswith(_LATENCY)}
        return event

    def _read_audit_log(self) -> None:
        with self._audit_log.open('rb') as log:
            log.seek(self._audit_offset)
            lines = [line for line in log if line.endswith(b'\n')]
        self._audit_offset += sum(map(len, lines))
        for event in map(json.loads, lines):
            # Upstream's only event of a request that fails authentication has the stage ResponseStarted.
            if event['stage'] != 'ResponseStarted' or event.get('responseStatus', {}).get('code') == 401:
                self._events[event['auditID']] = event

    def masked(self, value: Any, sent: str = '') -> Any:
        """A JSON value without what differs between two real servers. `sent` is the body of the request."""
        text = json.dumps(value).replace(self.provider.address, '<provider>')
        return Mask(sent)(json.loads(text))
