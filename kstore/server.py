"""A store member as a process: disk and socket around `kstore.member.member`."""

import asyncio
import contextlib
import ssl
from collections.abc import Callable, Coroutine, Sequence
from functools import partial
from typing import Any, NamedTuple, NoReturn

import structlog

from kcore.env import Env
from kcore.ip import split_address
from kcore.network.tls import ClientTls, Identity
from kcore.process import Ready
from kcore.tasks import DataLost, causes, start, start_essential
from kstore import datadir
from kstore.config import StoreConfig
from kstore.engine.disk import LmdbBackend
from kstore.engine.layers import Engine
from kstore.errors import Corrupt, Refused
from kstore.etcdapi.lazy import LazyFrontend
from kstore.member.member import Member
from kstore.member.shutdown import shut_down
from kstore.raft.errors import LogCorrupt
from kstore.raft.messages import ConfState
from kstore.replication import wal

log = structlog.get_logger('kstore.server')

PROTOCOLS = ('h2', 'http/1.1')
"""What TLS offers to clients by ALPN."""


class Unusable(Corrupt, DataLost):
    """The member's data are damaged or missing. The text ends with the remedy."""


class Port(NamedTuple):
    """An address to listen at, and who may connect there."""

    address: str
    tls: ssl.SSLContext | None
    clients: bool = True
    peers: bool = True


class Site(NamedTuple):
    """How a member is reached, and how it reaches its peers."""

    ports: Sequence[Port]
    dialling: ClientTls
    attend: Callable[[Member], Coroutine[Any, Any, None]] | None = None
    """A task that runs beside the member."""


type Observe = Callable[[Member, LazyFrontend], None]


async def run(
    config: StoreConfig,
    env: Env,
    ready: Ready,
    site: Site | None = None,
    *,
    drains: bool = True,
    observe: Observe | None = None,
) -> None:
    """Serve until cancelled; `ready` is called once a leader is known. `site` replaces `--listen` and the TLS flags.

    drains: whether a cancellation begins an orderly stop (see `kstore.member.shutdown`). A second one cuts that short.
    observe: gets the member before it applies or serves anything.

    Raises Unusable; OSError when the address is taken; Refused when the data directory is in use, or another member's.
    """
    datadir.check_not_etcd(config.data_dir, env.disk)
    if site is None and env.disk.exists(config.data_dir / datadir.IDENTITY_FILE):
        raise Refused(f"{config.data_dir} was made with etcd's flags: start it with those, by the command `kstore`")
    env.disk.mkdir(config.data_dir)
    with datadir.lock_directory(config.data_dir):
        datadir.check_owner(config.data_dir, env.disk, config.id)
        try:
            _ensure_log(config, env)
            await _serve(config, env, ready, site or _one_port(config, env), drains=drains, observe=observe)
        except Exception as e:
            found = next((cause for cause in causes(e) if isinstance(cause, Corrupt | LogCorrupt)), None)
            if found is None:
                raise
            text = f'{found}. {config.advice}'
            datadir.note_damage(config.data_dir, env.disk, text)
            raise Unusable(text) from e


def _ensure_log(config: StoreConfig, env: Env) -> None:
    """Create a new member's log; raise LogCorrupt if an old member's is missing.

    A new member creates its log before all else, so any other file proves that there was one.
    """
    directory = config.data_dir / 'wal'
    if wal.has_log(directory, env.disk):
        return
    if config.existing or any(env.disk.exists(config.data_dir / name) for name in (datadir.OWNER, 'state')):
        raise LogCorrupt(f'{directory}: this member has run before, but its log is missing or begins with damage')
    new = wal.Wal(directory, env.disk)
    new.open(ConfState(config.founders))
    new.close()


def _one_port(config: StoreConfig, env: Env) -> Site:
    identity = tls_identity(config, env)
    listening, dialling = (identity.server(), identity.client) if identity is not None else (None, None)
    return Site([Port(config.listen, listening)], dialling)


async def _serve(
    config: StoreConfig, env: Env, ready: Ready, site: Site, *, drains: bool, observe: Observe | None
) -> None:
    claim = partial(datadir.claim_directory, config.data_dir, env.disk, config.id)
    backend = LmdbBackend(config.data_dir / 'state', converting=claim)
    with contextlib.ExitStack() as on_error:
        on_error.callback(backend.close)
        member = Member(config, env, Engine(backend))
        on_error.pop_all()
    frontend = member.http_frontend = LazyFrontend(member, env)
    member.verifier.urgent = backend.converted  # the checksums cannot tell what was damaged before
    try:
        if observe is not None:
            observe(member, frontend)
        claim()
        await member.node.recover()  # until then the tables may be older than what this member has acknowledged
        with contextlib.ExitStack() as listeners:
            for port in site.ports:
                accept = partial(member.connection, clients=port.clients, peers=port.peers)
                listeners.callback((await env.net.listen(accept, *split_address(port.address), tls=port.tls)).close)
            async with asyncio.TaskGroup() as group:
                start_essential(group, 'tables', _guard_tables(backend, member))
                running = start_essential(group, 'member', member.run(site.dialling))
                if site.attend is not None:
                    start(group, 'attendant', site.attend(member))
                if config.http is not None:
                    start_essential(group, 'http', frontend.serve_probes(config.http))
                log.info('store member serving', member=config.id, listen=config.listen, rv=member.store.revision)
                try:
                    await member.leader_known.wait()
                    env.disk.remove(config.data_dir / datadir.DAMAGE)
                    ready()
                    await asyncio.Event().wait()
                except asyncio.CancelledError:
                    has_failed = running.done() or running.cancelling()  # then it is the group that cancels
                    if drains and not has_failed:
                        # As a task of the group, it ends if another task fails meanwhile.
                        await start(group, 'shutdown', shut_down(member, stop_listening=listeners.close))
                    raise
    except ExceptionGroup:
        with contextlib.suppress(asyncio.CancelledError):  # a group that fails during a stop cancels its task again,
            await asyncio.sleep(0)  # which would end `close` and hide the failure
        raise
    finally:
        await member.close()


async def _guard_tables(backend: LmdbBackend, member: Member) -> NoReturn:
    """Verify all rows at intervals. Raises Corrupt once that, or any other read, has found damage."""
    found: asyncio.Future[Corrupt] = asyncio.get_running_loop().create_future()

    def damaged(error: Corrupt) -> None:
        member.verifier.corrupt = str(error)
        member.stop_serving()  # a command or an event may be half done
        found.set_result(error)

    backend.on_damage = damaged
    while not (await asyncio.wait([found], timeout=member.config.hash_check_s or None))[0]:
        try:
            await backend.scrub()
        except OSError as e:
            log.info('tables were not verified', err=str(e))
    raise found.result()


def tls_identity(config: StoreConfig, env: Env) -> Identity | None:
    """The member's TLS identity towards clients and peers, which all show a certificate of the CA.

    Raises BadCertificate.
    """
    if config.tls_cert is None or config.tls_key is None or config.tls_ca is None:
        return None
    return Identity(env, (config.tls_cert, config.tls_key), (config.tls_ca,), protocols=PROTOCOLS)
