"""The certificates of one pod's `podCertificate` sources. A task for each asks the signer, and asks again in time.

Private keys are only in this object and in the pod's volumes. So a new agent asks at once, and the old files stay until
it has the answer. Source: pkg/kubelet/podcertificate/podcertificatemanager.go.
"""

import asyncio
import base64
import contextlib
import math
from collections.abc import Callable
from dataclasses import dataclass, field

import structlog

from kclient.errors import ClientError
from kcore.backoff import Backoff
from kcore.contracts.certificates import POD_CERTIFICATE_REQUESTS, ProjectionPlace, answer_of, certificate_projections
from kcore.meta.gvk import NODES, SERVICEACCOUNTS
from kcore.meta.objects import Obj, key_of, name_of, namespace_of, uid_of
from kcore.meta.times import parse_time
from kcore.network import pem
from kcore.tasks import start_detached
from knode.node.errors import VolumeError
from knode.pods.host import NodeServices

log = structlog.get_logger('knode.volumes')

CERTIFICATES_MAX = 32
"""The most `podCertificate` sources of one pod. Each costs a key and requests to the API."""
PATIENCE_S = 2.0
"""How long a starting pod waits for its signers before it gets a FailedMount event."""
POLL_S_MIN = 0.05
POLL_S_MAX = 10.0
CLOCK_LOOK_S = 60.0
"""The longest pause between two reads of the wall clock, which also advances while the machine is suspended."""
JITTER_S = 300.0
OVERDUE_S = 600.0
PENDING = 'credential bundle is not issued yet'


@dataclass(frozen=True, slots=True)
class Credential:
    """The private key and the certificate chain of a `podCertificate` source."""

    key: bytes = field(repr=False)
    chain: bytes


@dataclass(slots=True)
class _Source:
    spec: Obj
    credential: Credential | None = None
    trouble: str = PENDING
    answered: asyncio.Event = field(default_factory=asyncio.Event)
    alarms: dict[tuple[str, str], float] = field(default_factory=dict)
    """The reason and message of each event that is due at a time, unless the certificate was renewed by then."""


class PodCertificates:
    """Obtains and renews the certificates of one pod."""

    def __init__(self, host: NodeServices, changed: Callable[[], None]) -> None:
        """changed:  called when a source has a new certificate."""
        self._host = host
        self._changed = changed
        self._sources: dict[ProjectionPlace, _Source] = {}
        self._tasks: list[asyncio.Task[None]] = []
        self._patient_until = -math.inf

    async def get(self, pod: Obj, place: ProjectionPlace) -> Credential:
        """The newest key and chain of a source. The first call asks for those of all sources. Raises VolumeError."""
        clock = self._host.env.clock
        if not self._sources:
            self._start(pod)
            self._patient_until = clock.monotonic() + PATIENCE_S
        source = self._sources[place]
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(self._patient_until - clock.monotonic()):
                await source.answered.wait()
        if source.credential is None:
            raise VolumeError(source.trouble)
        return source.credential

    def close(self) -> None:
        """Stop requesting certificates, and forget the keys."""
        for task in self._tasks:
            task.cancel()
        self._sources = {}
        self._tasks = []

    def _start(self, pod: Obj) -> None:
        sources = {place: _Source(spec) for place, spec in certificate_projections(pod['spec'])}
        if len(sources) > CERTIFICATES_MAX:
            raise VolumeError(f'a pod may have at most {CERTIFICATES_MAX} podCertificate sources')
        self._sources = sources
        self._tasks = [start_detached('pod certificate', self._run(pod, source)) for source in sources.values()]

    async def _run(self, pod: Obj, source: _Source) -> None:
        try:
            await self._keep(pod, source)
        except Exception:  # a bug must not cost the pod its other volumes
            log.exception('pod certificate crashed')

    async def _keep(self, pod: Obj, source: _Source) -> None:
        """Obtain and renew a source's certificate until its signer refuses. The last certificate then stays."""
        while True:
            key, stub = await self._generate(source.spec['keyType'])
            request = await self._answered(pod, source, stub)
            answer = answer_of(request)
            status = request['status']
            source.answered.set()
            if answer['type'] != 'Issued':
                break
            source.credential = Credential(key, pem.merged([status['certificateChain']]).encode())
            self._changed()
            refresh_at = parse_time(status['beginRefreshAt']).timestamp() + JITTER_S * self._host.env.rng.random()
            refresh_at = max(refresh_at, self._now() + CLOCK_LOOK_S)  # this machine's clock may be far ahead
            source.alarms = {
                ('CertificateOverdueForRefresh', 'PodCertificate refresh overdue'): refresh_at + OVERDUE_S,
                ('CertificateExpired', 'PodCertificate expired'): parse_time(status['notAfter']).timestamp(),
            }
            while (left_s := refresh_at - self._now()) > 0:  # noqa: ASYNC110 — no event tells of a change of the clock
                await asyncio.sleep(min(left_s, CLOCK_LOOK_S) + 0.001)
        outcome = 'was denied' if answer['type'] == 'Denied' else 'failed'
        why = f'reason="{answer["reason"]}", message="{answer.get("message", "")}"'
        source.trouble = f'PodCertificateRequest {key_of(request)} {outcome}, {why}'
        self._host.emit(pod, 'Warning', answer['type'], source.trouble)

    async def _generate(self, key_type: str) -> tuple[bytes, bytes]:
        from knode.pods.volumes.keys import generate  # noqa: PLC0415 — most agents never need its libraries

        if not key_type.startswith('RSA'):
            return generate(key_type)
        async with self._host.slow_keys:
            return await self._host.env.disk.offload(generate, key_type)

    async def _answered(self, pod: Obj, source: _Source, stub: bytes) -> Obj:
        """Create a request and return it with its answer. One that is deleted before that is created again."""
        backoff = Backoff(POLL_S_MIN, POLL_S_MAX, self._host.env.rng)
        objects = self._host.objects
        request = None
        while request is None or not answer_of(request):
            try:
                if request is None:
                    request = await objects.create(
                        POD_CERTIFICATE_REQUESTS, await self._request(pod, source.spec, stub)
                    )
                else:
                    await asyncio.sleep(backoff.next())
                    request = await objects.read(POD_CERTIFICATE_REQUESTS, name_of(request), namespace_of(pod))
                source.trouble = PENDING
            except (ClientError, VolumeError) as e:
                source.trouble = f'{PENDING}: {e}'
                await asyncio.sleep(backoff.next())
            for alarm in [alarm for alarm, at in source.alarms.items() if at < self._now()]:
                del source.alarms[alarm]
                self._host.emit(pod, 'Warning', *alarm)
        return request

    async def _request(self, pod: Obj, source: Obj, stub: bytes) -> Obj:
        """Build the PodCertificateRequest of a source. Raises ClientError, VolumeError."""
        spec = {
            'signerName': source['signerName'],
            'maxExpirationSeconds': source.get('maxExpirationSeconds'),
            'unverifiedUserAnnotations': source.get('userAnnotations'),
            'podName': name_of(pod),
            'podUID': uid_of(pod),
            'stubPKCS10Request': base64.b64encode(stub).decode(),
        }
        account = pod['spec'].get('serviceAccountName') or 'default'
        for what, resource, name in (
            ('serviceAccount', SERVICEACCOUNTS, account),
            ('node', NODES, self._host.node_name),
        ):
            found = await self._host.objects.read(resource, name, namespace_of(pod))
            if found is None:
                raise VolumeError(f'{resource.kind} "{name}" not found')
            spec |= {f'{what}Name': name, f'{what}UID': uid_of(found)}
        owner = {'apiVersion': 'v1', 'kind': 'Pod', 'name': name_of(pod), 'uid': uid_of(pod)}
        metadata = {'namespace': namespace_of(pod), 'generateName': 'req-', 'ownerReferences': [owner]}
        return {'metadata': metadata, 'spec': spec}

    def _now(self) -> float:
        return self._host.env.clock.wall().timestamp()
