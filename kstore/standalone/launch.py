"""Starts a member from etcd's flags."""

import asyncio
import contextlib
import os
import socket
import sys
import textwrap
from collections.abc import Sequence

import structlog
from pydantic_core import ValidationError

# etcd's API is loaded now, because a client that fails over to this member would have to wait for the import.
import kstore.etcdapi.dispatch
import kstore.etcdapi.frontend
import kstore.etcdapi.services  # noqa: F401
from kcore import gitignore, process
from kcore.bad_setting import BadSetting
from kcore.env import Env
from kcore.etcd import ETCD_VERSION
from kcore.ip import split_address
from kcore.network.tls import ClientTls
from kcore.settings import explain
from kcore.tasks import start
from kstore import __version__, datadir, server
from kstore.config import StoreConfig
from kstore.errors import BadRequest, Corrupt, StoreError
from kstore.member.member import Member
from kstore.standalone import certificates, identity, presence, sources
from kstore.standalone.flags import EtcdFlags, listening_address
from kstore.standalone.identity import REPLACE, Identity
from kstore.urls import address_of, is_secure

log = structlog.get_logger('kstore.server')

REMEDY = (
    f'If a majority of the members is healthy, replace this one. {REPLACE}. '
    'Otherwise restore a backup (`kstore snapshot restore`), which loses the writes after it'
)


def main(argv: Sequence[str]) -> int:
    """Run a member until it is signalled. A mistake in the flags prints one line for each, and gives exit code 2."""
    if {'-h', '-help', '--help'} & set(argv):
        print(_help())
        return 0
    if {'-version', '--version'} & set(argv):
        print(f'kstore Version: {__version__}\netcd Version: {ETCD_VERSION}')
        return 0
    try:
        flags = EtcdFlags.model_validate(sources.collect(argv, os.environ, Env.real().disk, _warn))
        for line in flags.ignored():
            _warn(line)
        _direct_log(flags.log_outputs.partition(',')[0])
    except (sources.BadFlags, ValidationError) as e:
        for line in explain(e) if isinstance(e, ValidationError) else e.args:
            print(f'kstore: {line.removeprefix("flags: ")}', file=sys.stderr)
        return 2
    return process.main('kstore', run, flags, ready=_notify_systemd)


def _warn(line: str) -> None:
    print(f'kstore: warning: {line}', file=sys.stderr)


async def run(flags: EtcdFlags, env: Env, ready: process.Ready) -> None:
    """Serve until cancelled or removed. `ready` is called once the member list has this member's name.

    Raises BadSetting, `server.Unusable`.
    """
    unknown = sources.unknown_variables(os.environ)
    if unknown:
        log.warning('variables are unknown and ignored', names=unknown)
    try:
        datadir.check_not_etcd(flags.directory, env.disk)
        await _run(flags, env, ready)
    except server.Unusable:
        raise
    except Corrupt as e:
        raise server.Unusable(f'{e}. {REMEDY}') from e
    except (StoreError, OSError) as e:
        raise BadSetting(str(e)) from None
    except ValidationError as e:  # the member's own settings also come from the variables KSTORE_*
        raise BadSetting('; '.join(explain(e))) from None


async def _run(flags: EtcdFlags, env: Env, ready: process.Ready) -> None:
    client_tls = certificates.for_clients(flags, env)
    (peer_tls, dialling) = certificates.for_peers(flags, env)
    me = await _identify(flags, env, dialling)
    config = StoreConfig(
        id=me.id,
        data_dir=flags.directory,
        listen=me.peers[me.id],
        peers=me.peers,
        join=me.join,
        cluster=me.cluster,
        remedy=REMEDY,
        **flags.tuning(),
    )
    ports = [server.Port(listening_address(url), peer_tls, clients=False) for url in flags.listen_peer_urls]
    ports += [
        server.Port(listening_address(url), client_tls if is_secure(url) else None, peers=False)
        for url in flags.listen_client_urls
    ]
    own = {'name': flags.name, 'client_urls': list(flags.client_urls)}

    def settled() -> None:
        log.info('ready to serve client requests', name=flags.name, member=f'{me.id:x}', urls=own['client_urls'])
        ready()

    async def attend(member: Member) -> None:
        member.profile = own | {'scheme': 'https' if dialling else 'http'}
        async with asyncio.TaskGroup() as group:
            start(group, 'settle', presence.settle(member, own, me.peer_urls, settled))
            start(group, 'removal', presence.wait_for_removal(member, env, dialling))

    try:
        await server.run(config, env, lambda: None, server.Site(ports, dialling, attend))
    except* presence.Removed:
        log.warning('the member has been permanently removed from the cluster', directory=str(flags.directory))


async def _identify(flags: EtcdFlags, env: Env, tls: ClientTls) -> Identity:
    """Read the member's identity from its directory, or give an empty directory one."""
    directory = flags.directory
    disk = env.disk
    gitignore.make_directory(disk, directory)
    with datadir.lock_directory(directory):
        me = identity.load(directory, disk)
        if me is None:
            if any(disk.exists(directory / name) for name in (datadir.OWNER, 'wal', 'state')):
                raise BadSetting(
                    f'{directory} holds a store but no {datadir.IDENTITY_FILE}. If `python -m kstore` made it, '
                    'start it with that command and its flags. '
                    'If a restore was interrupted, delete it and restore again'
                )
            me = await _first_identity(flags, env, tls)
            me.save(directory, disk)
            return me
    if flags.force_new_cluster:
        return await _go_alone(me, flags, env)
    if me.name != flags.name and len(me.peers) > 1:
        raise BadSetting(f'{directory} holds the data of member {me.name}, not of {flags.name}: was it copied?')
    return me


async def _first_identity(flags: EtcdFlags, env: Env, tls: ClientTls) -> Identity:
    members = _first_members(flags)
    for url in (*flags.listen_peer_urls, *flags.listen_client_urls):  # the directory must not keep a URL that is taken
        (await env.net.listen(asyncio.Protocol, *split_address(listening_address(url)))).close()
    if flags.initial_cluster_state == 'existing':
        return await identity.join(flags.name, members, env, tls)
    return await identity.found(flags.name, members, flags.initial_cluster_token, env, tls)


def _first_members(flags: EtcdFlags) -> identity.Members:
    try:
        members = flags.first_members()
    except ValueError as e:
        raise BadSetting(str(e)) from None
    if any(is_secure(url) != is_secure(flags.listen_peer_urls[0]) for urls in members.values() for url in urls):
        raise BadSetting('the peer URLs of all members must have the scheme of --listen-peer-urls')
    return members


async def _go_alone(me: Identity, flags: EtcdFlags, env: Env) -> Identity:
    from kstore.ops import backup  # noqa: PLC0415 — only after a disaster

    urls = list(_first_members(flags)[flags.name])
    try:
        await backup.recover(flags.directory, me.id, address_of(urls[0]), env)
    except BadRequest as e:
        raise BadSetting(str(e)) from None
    log.warning('this is now the only member; remove --force-new-cluster, or each start drops the others again')
    me = me._replace(name=flags.name, peers={me.id: address_of(urls[0])}, join=False, peer_urls=urls)
    me.save(flags.directory, env.disk)
    return me


def _direct_log(target: str) -> None:
    """Point standard error, where the log goes, at `--log-outputs`."""
    if target == 'stdout':
        os.dup2(1, 2)
    elif target not in ('default', 'stderr', 'systemd/journal'):  # systemd connects standard error to its journal
        try:
            file = os.open(target, os.O_WRONLY | os.O_CREAT | os.O_APPEND, 0o600)
        except OSError as e:
            raise sources.BadFlags(f'--log-outputs {target}: {e.strerror}') from None
        os.dup2(file, 2)
        os.close(file)


def _notify_systemd() -> None:
    """Tell systemd that the member is ready, because etcd's units have `Type=notify`. Source: sd_notify(3)."""
    path = os.environ.get('NOTIFY_SOCKET')
    if path:
        with contextlib.closing(socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)) as sock:
            try:
                sock.sendto(b'READY=1', '\0' + path[1:] if path.startswith('@') else path)
            except OSError as e:
                log.warning('systemd was not notified', err=str(e))


def _help() -> str:
    lines = [
        'usage: kstore [FLAGS]',
        '',
        EtcdFlags.__doc__ or '',
        "The flags are etcd's. --name is also ETCD_NAME.",
        '',
    ]
    for name, field in sources.SUPPORTED.items():
        default = ','.join(field.default) if isinstance(field.default, tuple) else field.default
        lines.append(f'  --{name}' + (f' ({default})' if default else ''))
        lines += textwrap.wrap(field.description, 100, initial_indent=' ' * 6, subsequent_indent=' ' * 6)
    return '\n'.join(
        [*lines, '', '`python -m kstore --help` lists the flags that the members of a Kubeling cluster have.']
    )
