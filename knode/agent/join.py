"""How a machine becomes a node: a join token is exchanged for credentials of the node's own, which are then renewed.

The cluster describes itself in kube-public/cluster-info, readable without credentials and signed with the token: so the
token proves the cluster to the node before it proves the node to the cluster. With it the node asks for a client
certificate, with that for a serving one; later it renews both by themselves, when they grow old and when the cluster
has a new authority. Files of `<data-dir>/pki`, all replaced atomically: ca.crt; client.pem and serving.pem, each a
certificate and its key in one, so that no crash can part them; beside them the kubeconfig that names them.
Source: pkg/kubelet/certificate/bootstrap, kubeadm's token discovery.
"""

import asyncio
from collections.abc import Sequence
from datetime import timedelta
from pathlib import Path
from typing import NoReturn

import structlog
import yaml
from cryptography import x509
from cryptography.exceptions import InvalidSignature

from kclient import certificates, kubeconfig
from kclient.api import Client
from kclient.certificates import NODE_CLIENT_SIGNER, NODE_SERVING_SIGNER, REQUESTS
from kclient.errors import ClientError, Forbidden
from kclient.kubeconfig import ClientConfig
from kclient.servers import extensions
from kcore.contracts.users import NODE_USER, NODES_GROUP
from kcore.env import Env
from kcore.meta.gvk import CONFIGMAPS
from kcore.meta.objects import Obj
from kcore.meta.times import format_time
from knode.agent.discovery import DiscoveredCluster, Invitation, JoinError, authority_of, discover_cluster

log = structlog.get_logger('knode.join')

ISSUED_WITHIN_S = 60.0
"""How long a joining node waits for its certificate before it exits with an error."""
RENEW_AT = 0.7
"""Part of a certificate's life after which a new one is asked for; a random tenth is added."""
LOOK_S = 600.0
LOOK_S_MIN = 1.0
LOOKS_LEFT = 0.05
"""The share of a certificate's remaining life after which it is checked again, within `LOOK_S_MIN` and `LOOK_S`."""


class Credentials:
    """This node's certificates and keys on disk."""

    def __init__(self, env: Env, data_dir: Path, name: str, address: str) -> None:
        self._env = env
        self._name = name
        self._address = address
        self._pki = data_dir / 'pki'
        self.kubeconfig = data_dir / 'kubeconfig'

    @property
    def authority(self) -> Path:
        return self._pki / 'ca.crt'

    def pair(self, what: str) -> tuple[Path, Path]:
        """The certificate and key for `client` or `serving`."""
        file = self._pki / f'{what}.pem'
        return file, file

    def good(self) -> bool:
        """Whether there are unexpired credentials, so that no token is needed."""
        return self._env.disk.exists(self.kubeconfig) and all(
            self._left(w) > timedelta(0) for w in ('client', 'serving')
        )

    def _certificate(self, what: str) -> x509.Certificate:
        """Load the `client` or `serving` certificate. Raises FileNotFoundError, ValueError."""
        return x509.load_pem_x509_certificate(self._env.disk.read(self.pair(what)[0]))

    def _left(self, what: str) -> timedelta:
        try:
            return self._certificate(what).not_valid_after_utc - self._env.clock.wall()
        except FileNotFoundError, ValueError:
            return timedelta(0)

    async def join(self, invitation: Invitation) -> None:
        """Discover the cluster and obtain the node's credentials. Raises JoinError."""
        await self.request(await discover_cluster(invitation, self._env))

    async def request(self, found: DiscoveredCluster) -> None:
        """Obtain the first certificates. Raises JoinError."""
        self._env.disk.mkdir(self._pki)
        self._env.disk.replace(self.authority, found.authority, mode=0o644)
        try:
            await self._client_certificate(found.access)
            self.write_kubeconfig(found.access.servers)
            await self._serving_certificate()
        except ClientError as e:
            raise JoinError(f'the cluster gives no credentials: {e}') from e

    async def _client_certificate(self, config: ClientConfig) -> None:
        user = NODE_USER + self._name
        async with Client(config, self._env, user_agent=f'knode/{self._name}') as client:
            await self._obtain(client, 'client', user, NODE_CLIENT_SIGNER, ())

    async def _serving_certificate(self) -> None:
        user = NODE_USER + self._name
        config = kubeconfig.load(self.kubeconfig, self._env)
        async with Client(config, self._env, user_agent=f'knode/{self._name}') as client:
            await self._obtain(client, 'serving', user, NODE_SERVING_SIGNER, (self._name, self._address))

    async def _obtain(self, client: Client, what: str, user: str, signer: str, serves: Sequence[str]) -> None:
        """Obtain one certificate by a CertificateSigningRequest. Raises ClientError, JoinError."""
        key = certificates.new_key()
        csr = await client.create(
            REQUESTS, certificates.request(key, user, (NODES_GROUP,), signer=signer, serves=serves)
        )
        name = csr['metadata']['name']
        try:
            async with asyncio.timeout(ISSUED_WITHIN_S):
                pem = await _issued(client, name)
        except TimeoutError as e:
            hint = f'`kubectl certificate approve {name}` does it by hand'
            raise JoinError(f'request {name} was not approved and signed in {ISSUED_WITHIN_S:.0f} s; {hint}') from e
        except certificates.NotIssued as e:
            raise JoinError(f'the {what} certificate was not issued: {e}') from e
        self._require_valid(f'new {what} certificate', pem)
        self._env.disk.replace(self.pair(what)[0], certificates.key_pem(key) + pem)
        log.info('certificate obtained', what=what, node=self._name)

    def write_kubeconfig(self, servers: Sequence[str]) -> None:
        names = ['cluster', *(f'cluster-{n}' for n in range(2, len(servers) + 1))]
        certificate, key = self.pair('client')
        shared = {'certificate-authority': str(self.authority), 'extensions': extensions(servers)}
        document = {
            'apiVersion': 'v1',
            'kind': 'Config',
            'current-context': 'node',
            'clusters': [{'name': n, 'cluster': {'server': s, **shared}} for n, s in zip(names, servers, strict=True)],
            'contexts': [{'name': 'node', 'context': {'cluster': names[0], 'user': 'node'}}],
            'users': [{'name': 'node', 'user': {'client-certificate': str(certificate), 'client-key': str(key)}}],
        }
        self._env.disk.replace(self.kubeconfig, yaml.safe_dump(document, sort_keys=False).encode())

    async def keep(self) -> NoReturn:
        """Renew ageing certificates and follow the cluster's authority, until cancelled."""
        while True:
            try:
                await self.renew()
            except (ClientError, JoinError) as e:
                log.warning('credentials were not renewed', err=str(e))
            await asyncio.sleep(self.pause_s())

    def pause_s(self) -> float:
        """Seconds until the next check. The pause shrinks as certificates that were not renewed near their expiry."""
        left_s = min(self._left(w).total_seconds() for w in ('client', 'serving'))
        return min(LOOK_S, max(left_s * LOOKS_LEFT, LOOK_S_MIN))

    async def renew(self) -> None:
        """Renew the certificates that are due. Raises ClientError, JoinError."""
        await self._follow_authority(kubeconfig.load(self.kubeconfig, self._env))
        await self.replace(self.due())

    async def replace(self, which: Sequence[str] = ('client', 'serving')) -> None:
        """Obtain new keys and certificates. Raises ClientError, JoinError."""
        if 'client' in which:
            await self._client_certificate(kubeconfig.load(self.kubeconfig, self._env))
        if 'serving' in which:
            await self._serving_certificate()

    def due(self) -> list[str]:
        """The certificates to be renewed."""
        return [what for what in ('client', 'serving') if self._due(what)]

    def _due(self, what: str) -> bool:
        """Whether a certificate is old, is for an earlier address, or is not from the cluster's newest authority."""
        certificate = self._certificate(what)
        if what == 'serving':
            served = certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
            if not set(certificates.alternative_names((self._address,))) <= set(served):
                return True
        newest = x509.load_pem_x509_certificate(self._env.disk.read(self.authority))
        try:
            certificate.verify_directly_issued_by(newest)
        except ValueError, TypeError, InvalidSignature:
            return True
        lasts = certificate.not_valid_after_utc - certificate.not_valid_before_utc
        passed = self._env.clock.wall() - certificate.not_valid_before_utc
        return passed > lasts * (RENEW_AT + 0.1 * self._env.rng.random())

    async def _follow_authority(self, config: ClientConfig) -> None:
        """Adopt a rotated authority. It is fetched over a connection that the current authority has verified."""

        async def read(access: ClientConfig) -> Obj:
            async with Client(access, self._env, user_agent='knode/join') as client:
                return await client.get(CONFIGMAPS, 'cluster-info', 'kube-public')

        try:
            info = await read(config)
        except Forbidden:  # upstream's API server lets only anonymous users read it
            info = await read(ClientConfig(config.servers, config.ca_data))
        self.trust(authority_of(str((info.get('data') or {}).get('kubeconfig') or '')))

    def trust(self, authority: bytes) -> None:
        """Install the cluster's current authority. Raises JoinError."""
        if authority != self._env.disk.read(self.authority):
            self._require_valid("cluster's authority", authority)
            self._env.disk.replace(self.authority, authority, mode=0o644)
            log.info('the cluster has another CA certificate now', node=self._name)

    def _require_valid(self, what: str, pem: bytes) -> None:
        """Raise JoinError for a certificate that a wrong clock has dated. It would lock this node out."""
        begins, ends = certificates.validity_period(pem)
        now = self._env.clock.wall()
        if not begins <= now < ends:
            dates = f'from {format_time(begins)} to {format_time(ends)}, and it is {format_time(now)} here'
            raise JoinError(f'the {what} is valid {dates}; check the clocks of this machine and of the servers')


async def _issued(client: Client, name: str) -> bytes:
    """Wait until the request's certificate is issued, and return it. Raises NotIssued."""
    while True:
        page = await client.list(REQUESTS, field_selector=f'metadata.name={name}')
        for csr in page.items:
            pem = certificates.issued(csr)
            if pem is not None:
                return pem
        watch = client.watch(REQUESTS, field_selector=f'metadata.name={name}', resource_version=page.resource_version)
        async for event in watch:
            pem = certificates.issued(event.object) if event.type == 'MODIFIED' else None
            if pem is not None:
                return pem
