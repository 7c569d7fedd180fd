"""Runs the API server: opens the storage, loads the cache, creates the built-in objects and listens for HTTPS."""

import asyncio
import gc
import ssl
import zlib
from collections.abc import Awaitable, Callable
from functools import partial
from typing import NoReturn

import structlog
from aiohttp import web

from kapi.authn.build import check_front_proxy
from kapi.config import ApiConfig
from kapi.loops import endpoints
from kapi.loops.release import next_choice
from kapi.memo import expire_memos
from kapi.release import record
from kapi.schemas.builtin import builtin_definitions
from kapi.server.listener import Listener, ListeningSockets
from kapi.server.revoked import cut_off_revoked
from kapi.server.service import ApiServer
from kapi.storage.base import Storage, StorageError, StorageUnavailable
from kapi.storage.encryption import KEYS_LOOK_S, EncryptedStorage, with_encryption
from kapi.storage.urls import open_storage
from kcore import tasks
from kcore.bad_setting import BadSetting
from kcore.env import Env
from kcore.features.choice import ReleaseChoice, RequestedChoice, load
from kcore.features.gates import Gates
from kcore.ip import join_address, split_address
from kcore.network.tls import Identity
from kcore.process import Ready

log = structlog.get_logger('kapi')

SHUTDOWN_S = 2.0
"""How long open requests may finish at an orderly stop; watches are cut at once."""
STORAGE_RETRY_S = 0.2


def tls_context(config: ApiConfig, env: Env) -> ssl.SSLContext:
    """The server's TLS context. It requests a client certificate of the client CA, but does not require one.

    Raises BadCertificate.
    """
    proxies = config.requestheader_client_ca_file
    context = Identity(
        env,
        (config.tls_cert, config.tls_key),
        (config.client_ca, *((proxies,) if proxies is not None else ())),
        client_certificates=ssl.CERT_OPTIONAL,
        protocols=('h2', 'http/1.1'),
    ).server()
    context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN  # as in Go, a CA file may hold just an intermediate
    return context


async def run(config: ApiConfig, env: Env, ready: Ready) -> None:
    """Serve until cancelled. Raises OSError when the address is taken or a certificate cannot be read."""
    tls = tls_context(config, env)
    try:
        driver = open_storage(config.storage, env)
    except ValueError as e:
        raise BadSetting(f'--storage: {e}') from None
    storage = with_encryption(driver, config.encryption_key_file, env, skips=config.skip_unreadable_secrets)
    server = _build(config, env, storage, _expected(config, env))  # while the store elects its leader
    try:
        await _patiently(storage.start)
        choice = await _patiently(lambda: record.settle(storage, config, env.disk))
        while True:
            if choice != server.choice:
                await server.close(keep_storage=True)
                gc.unfreeze()  # lets the old server's objects be collected
                server = _build(server.config, env, storage, choice)
            check_front_proxy(config, env, choice.gates)
            record.note(choice, config, env.disk)
            choice = await _run_server(server, storage, tls, ready)
            log.info('the cluster has moved', to=str(choice))
    finally:
        await server.close()


async def _run_server(server: ApiServer, storage: Storage, tls: ssl.SSLContext, ready: Ready) -> ReleaseChoice:
    """Serve until the cluster's Kubernetes release or its API settings change, and return the new choice."""
    await _patiently(server.migrate)
    await _patiently(server.cache.load)
    async with asyncio.TaskGroup() as group:
        running = [tasks.start_essential(group, 'watch cache', server.cache.run())]
        await _bootstrap(server)
        loops = server.background()
        loops['expire memos'] = expire_memos
        if isinstance(storage, EncryptedStorage):
            loops['reseal secrets'] = partial(_keep_sealed, storage)
        running += [tasks.start_restarting(group, name, loop, server.env) for name, loop in loops.items()]
        choice = await _serve(server, tls, ready)
        for task in running:
            task.cancel()
    return choice


def _expected(config: ApiConfig, env: Env) -> ReleaseChoice:
    """The Kubernetes release and gates that the store probably has, judging by the release file or the flags."""
    noted = load(env.disk, config.release_file, ReleaseChoice) if config.release_file else None
    return noted or ReleaseChoice.of(RequestedChoice(config.kubernetes_version))


def _build(config: ApiConfig, env: Env, storage: Storage, choice: ReleaseChoice) -> ApiServer:
    _load_schemas(choice.gates)
    return ApiServer(config, env, storage, choice)


def _load_schemas(gates: Gates) -> None:
    """Load the schemas at the start. Without them the server would report ready and then fail every write."""
    try:
        builtin_definitions(gates)
    except (OSError, EOFError, ValueError, zlib.error) as e:
        why = f'cannot read the schemas of Kubernetes {gates.release}; reinstall Kubeling: {e}'
        raise BadSetting(why) from e


async def _patiently[T](step: Callable[[], Awaitable[T]]) -> T:
    """Repeat a step until the storage is reached."""
    while True:
        try:
            return await step()
        except StorageUnavailable as e:
            log.info('storage was not reached yet', err=str(e))
            await asyncio.sleep(STORAGE_RETRY_S)
        except StorageError as e:
            raise BadSetting(str(e)) from e


async def _bootstrap(server: ApiServer) -> None:
    while True:
        try:
            return await server.bootstrap()
        except StorageUnavailable as e:
            log.info('first objects were not written yet', err=str(e))
            await asyncio.sleep(STORAGE_RETRY_S)


async def _keep_sealed(storage: EncryptedStorage) -> NoReturn:
    """Re-encrypt Secrets with the first key, at the start and whenever the keys change."""
    while True:
        try:
            if storage.reseal_is_due:
                await storage.reseal()
            await asyncio.sleep(KEYS_LOOK_S)
        except StorageUnavailable as e:
            log.info('secrets were not sealed anew yet', err=str(e))
            await asyncio.sleep(STORAGE_RETRY_S)


async def _serve(server: ApiServer, tls: ssl.SSLContext, ready: Ready) -> ReleaseChoice:
    config = server.config
    low_level = Listener(server.handle, turns=server.fairness.loop_budget)
    runner = web.ServerRunner(low_level, access_log=None, shutdown_timeout=SHUTDOWN_S)
    await runner.setup()
    host, port = split_address(config.listen)
    acceptor = ListeningSockets(low_level, tls, server.fairness.loop_budget)
    try:
        port = await acceptor.open(server.env.net, host, port, shared=config.permit_port_sharing)
        if config.common_listen:
            common = split_address(config.common_listen)
            await acceptor.open_common(server.env.net, *common, is_fit=lambda: not server.cache.is_stale)
        bound = join_address(host, port)
        server.config = config.model_copy(update={'listen': bound})  # the next server of this process keeps the port
        address = config.advertise or bound
        server.relay.address = address
        async with asyncio.TaskGroup() as group:
            accepting = tasks.start_essential(group, 'acceptor', acceptor.run())
            cutting = tasks.start_essential(group, 'revocations', cut_off_revoked(low_level, server.cache))
            log.info('serving', address=address, rv=server.cache.revision)
            ready()
            listed = tasks.start_essential(group, 'endpoints', endpoints.keep(server.own, address))
            try:
                return await next_choice(server.cache, server.choice)
            finally:
                listed.cancel()
                await endpoints.leave(server.own, address)
                accepting.cancel()
                cutting.cancel()
    finally:
        server.cache.end_watches()
        await runner.cleanup()
