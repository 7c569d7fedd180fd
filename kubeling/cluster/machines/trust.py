"""Whether a server is of this machine's cluster, and why the two no longer accept each other's certificates.

The server is not authenticated here. So the result only chooses a message, or leads to a join, whose token does that.
"""

import asyncio
import contextlib
import ssl
from collections.abc import Collection, Mapping
from dataclasses import replace
from enum import Enum
from pathlib import Path
from typing import NoReturn
from urllib.parse import urlsplit

from cryptography import x509
from cryptography.exceptions import InvalidSignature

from kclient.api import Client
from kclient.confirm import read
from kclient.errors import ClientError, Unauthorized
from kclient.kubeconfig import ClientConfig, load
from kcore.contracts.users import NODE_USER
from kcore.env import Env
from kcore.meta.gvk import NODES
from knode.agent.discovery import JoinError, NotAdmitted, authority_of, cluster_info, fingerprints
from kubeling.cluster.directory import hints
from kubeling.cluster.machines import ways_back
from kubeling.cluster.machines.members import CONNECT_S
from kubeling.cluster.machines.plan import credentials
from kubeling.cluster.machines.probe import UNKNOWN_ISSUER
from kubeling.cluster.machines.roster import ANSWER_S, Roster, verified
from kubeling.cluster.settings.layout import MachineLayout

WATCH_S, FIRST_CONTACT_S = 15.0, 1.0
"""The intervals at which a running machine checks that it is admitted: after it has seen its Node, and before."""


class Lockout(Enum):
    """Why a machine and a server do not work together. The value is a sentence about the server at a URL."""

    OTHER_CLUSTER = '{} is a server of another cluster'
    NEW_KEYS = 'This machine does not trust the certificates of {}: a rotation or a restore has changed the keys'
    REFUSED = "{} refuses this machine's certificate, as it does after `kctl machines remove` or a restore"


def is_own_cluster(known: Roster, uid: str, data: Mapping[str, str]) -> bool:
    """Whether a cluster-info is that of the saved roster's cluster. uid: this machine's. Raises JoinError."""
    authority = authority_of(data.get('kubeconfig', ''))
    if not set(fingerprints(authority)).isdisjoint(fingerprints(known.authority.encode())):
        return True
    theirs = verified(data, authority.decode())
    if theirs is None:
        return False
    # A roster without an origin got another id by a recovery or a restore, but kept the list of removed machines.
    return theirs.cluster_id == known.cluster_id or not theirs.uids.isdisjoint({uid, *known.uids})


async def lockout(layout: MachineLayout, url: str, env: Env) -> Lockout | None:
    """What keeps this machine from the server at a URL; None if nothing does, or if that server does not answer."""
    known = Roster.load(layout, env)
    try:
        async with asyncio.timeout(ANSWER_S):
            data, _ = await cluster_info((url,), env)
        if not is_own_cluster(known, layout.uid, data):
            return Lockout.OTHER_CLUSTER
        theirs = verified(data, authority_of(data.get('kubeconfig', '')).decode())
    except NotAdmitted:
        theirs = None
        if await _has_unknown_issuer(url, known.authority, env):
            return Lockout.NEW_KEYS
    except JoinError, TimeoutError:
        return None
    if theirs and not verified(data, known.authority):
        return Lockout.NEW_KEYS
    if layout.is_server:  # it renews its own certificates when it starts, and the roster says if it was removed
        return None
    # A server that does not know the issuer ends the handshake, which looks like a fault of the network.
    has_unknown_issuer = theirs is not None and not _is_issued_by(layout, theirs.authority, env)
    return Lockout.REFUSED if has_unknown_issuer or await _is_unauthorized(layout, url, env) else None


async def first_lockout(layout: MachineLayout, urls: Collection[str], env: Env) -> tuple[Lockout | None, str]:
    """Ask these servers at once. Returns the first lockout, with the URL of its server."""
    found = await asyncio.gather(*(lockout(layout, url, env) for url in urls))
    return next(((why, url) for why, url in zip(found, urls, strict=True) if why), (None, ''))


async def explain(layout: MachineLayout, env: Env) -> str:
    """Why the servers of its roster do not work with this machine, and the remedy; empty if none says so."""
    why, url = await first_lockout(layout, Roster.load(layout, env).urls(without=layout.machine), env)
    return advice(layout, why, url) if why else ''


def lockout_file(layout: MachineLayout) -> Path:
    """The file in which the coordinator leaves an explanation for the terminal."""
    return layout.data / 'run' / 'lockout'


async def watch(layout: MachineLayout, client: Client) -> NoReturn:
    """Explain a lockout or a loss of the Node while the machine runs. The greeting explains those at its start."""
    env = client.env
    was_admitted = False
    had_node = False
    while True:
        why = ''
        try:
            node = await read(client.within(ANSWER_S), NODES, layout.machine)
            was_admitted = True
            if node:
                had_node = True
            elif had_node:
                why = missing_node(layout)
        except ClientError:
            why = await explain(layout, env) if was_admitted else ''
        if why:
            env.disk.replace(lockout_file(layout), why.encode())
        else:
            env.disk.remove(lockout_file(layout))
        await asyncio.sleep(WATCH_S if had_node else FIRST_CONTACT_S)


def advice(layout: MachineLayout, why: Lockout, url: str) -> str:
    """The reason of a lockout, and its remedy."""
    reason = why.value.format(url)
    if why is Lockout.OTHER_CLUSTER:
        return f'{reason}. To join that one, name another --data-dir; to keep this one, restore its servers.'
    if layout.is_server:
        there = f'`kctl machines remove {layout.machine} --force` if it is left, and `kctl token create --role server`'
        here = f'kctl server --join {url}'
    else:
        there = '`kctl token create`'
        here = f'kctl agent --server {url}'
    steps = (
        f'{reason}.\n  To join again with its volumes, stop this machine. On that server, run {there}. Then run here:\n'
        f'  {here} --token-file -{hints.data_dir_option(layout)}'
    )
    return '\n  '.join([steps, *ways_back.if_newer(layout.machine)]) if layout.settings.stores else steps


def missing_node(layout: MachineLayout) -> str:
    """The advice for a running machine whose Node is gone. Its node agent registers only when it starts."""
    return (
        f'The cluster has no Node {layout.machine}: it was deleted, or the store is back at a time before it joined.\n'
        f'  Unless you are removing this machine, stop it and run `kctl {layout.command}` again.'
    )


def own_client(layout: MachineLayout, urls: Collection[str], env: Env) -> Client:
    """A client with this machine's credentials, which needs no running balancer. Raises ConfigError, OSError."""
    if layout.is_server:
        access = replace(load(layout.kubeconfig, env), servers=tuple(urls), origin=None)
    else:  # its kubeconfig has absolute paths, which are outdated after the directory has moved
        own = credentials(layout, env)
        certificate, key = map(env.disk.read, own.pair('client'))
        access = ClientConfig(tuple(urls), env.disk.read(own.authority), certificate, key)
    return Client(access, env, user_agent=f'kctl/{layout.machine}')


async def runs_node(address: tuple[str, int], name: str, authority: str, env: Env) -> bool:
    """Whether the agent of this node listens at an address. Another machine may have the address by now."""
    try:
        return await _certified_name(address, authority, env) == NODE_USER + name
    except OSError:
        return False


async def _certified_name(address: tuple[str, int], authority: str, env: Env) -> str:
    """The common name in the certificate at an address. Raises OSError, also if the authority has not signed it."""
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    tls.check_hostname = False
    tls.load_verify_locations(cadata=authority)
    async with asyncio.timeout(CONNECT_S):
        transport, _ = await env.net.connect(asyncio.Protocol, *address, tls=tls)
    subject = dict(part for parts in transport.get_extra_info('peercert')['subject'] for part in parts)
    transport.abort()
    return str(subject.get('commonName', ''))


async def _has_unknown_issuer(url: str, authority: str, env: Env) -> bool:
    parts = urlsplit(url)
    try:
        await _certified_name((parts.hostname or '', parts.port or 443), authority, env)
    except OSError as e:
        return isinstance(e, ssl.SSLCertVerificationError) and e.verify_code in UNKNOWN_ISSUER
    return False


def _is_issued_by(layout: MachineLayout, authority: str, env: Env) -> bool:
    """Whether an agent's client certificate is from one of these authorities."""
    with contextlib.suppress(FileNotFoundError, ValueError):
        own = x509.load_pem_x509_certificate(env.disk.read(credentials(layout, env).pair('client')[0]))
        for issuer in x509.load_pem_x509_certificates(authority.encode()):
            with contextlib.suppress(ValueError, TypeError, InvalidSignature):
                own.verify_directly_issued_by(issuer)
                return True
    return False


async def _is_unauthorized(layout: MachineLayout, url: str, env: Env) -> bool:
    try:
        async with asyncio.timeout(ANSWER_S), own_client(layout, (url,), env) as client:
            await client.get(NODES, layout.machine)
    except (ClientError, OSError) as e:
        return isinstance(e, Unauthorized)
    return False
