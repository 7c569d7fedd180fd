"""The verbs of the command line that look after a cluster: members, leadership, backups, disasters."""

import argparse
import asyncio
import math
import os
import sys
from collections.abc import Awaitable, Callable, Iterable
from functools import partial
from pathlib import Path
from typing import Any

from pydantic_core import ValidationError

from kcore import gitignore
from kcore.env import Env
from kcore.ip import join_address
from kcore.settings import explain
from kstore.client import StoreClient
from kstore.config import StoreConfig
from kstore.datadir import IDENTITY_FILE
from kstore.errors import Refused, StoreError
from kstore.member.space import WARN_SHARE
from kstore.ops import arguments, backup
from kstore.ops.output import Output, UsageError, show
from kstore.raft.errors import LogCorrupt

POLL_S = 0.02
SLOW_S = 60.0
"""The shortest deadline of a verb that reads the whole store."""
_ETCD_FLAGS = ('name', 'initial_cluster', 'initial_cluster_token', 'initial_advertise_peer_urls')

__all__ = ['OFFLINE', 'LogCorrupt', 'add_verbs', 'each']


async def each(args: argparse.Namespace) -> tuple[list[dict[str, Any]], int]:
    """Every endpoint's own status, with an `endpoint` field; exit code 1 when one does not answer."""
    found = []
    code = 0
    for host, port in args.endpoints:
        try:
            async with StoreClient([(host, port)], Env.real(), tls=args.tls, deadline_s=args.timeout) as one:
                found.append({'endpoint': join_address(host, port), **await one.status()})
        except StoreError as e:
            code = 1
            where = join_address(host, port)
            print(f'kstore: {e}' if where in str(e) else f'kstore: {where}: {e}', file=sys.stderr)
    return found, code


async def members(client: StoreClient, args: argparse.Namespace, out: Output) -> int:
    """List the members, or add, promote or remove one."""
    if args.action != 'list' and not args.member:
        raise UsageError(f'members {args.action} wants a member id')
    match args.action:
        case 'add':
            if not args.address:
                raise UsageError('members add wants ID HOST:PORT')
            await client.member_add(args.member, args.address)
            if not args.json:
                known = {**(await client.status())['members'], args.member: args.address}
                peers = ','.join(f'{m}={a}' for m, a in known.items())
                print(f'start it: python -m kstore --id {args.member} --join --listen {args.address} --peers {peers}')
                print(f'then:     python -m kstore members promote {args.member}')
        case 'promote':
            await client.member_promote(args.member)
        case 'remove':
            await client.member_remove(args.member)
    await client.revision()  # makes the following status current
    status = await client.status()
    rows: Iterable[tuple[Any, ...]] = (
        (m, address, 'learner' if m in status['learners'] else 'voter', m == status['leader'])
        for m, address in status['members'].items()
        if m in status['voters'] or m in status['learners']
    )
    out.rows(('member', 'address', 'role', 'leader'), list(rows))
    return 0


async def move_leader(client: StoreClient, args: argparse.Namespace, out: Output) -> int:
    """Transfer leadership, and wait until the member leads. The exit code is 1 when it does not in time."""
    await client.move_leader(args.member)
    try:
        async with asyncio.timeout(args.timeout):
            while (leader := (await client.status())['leader']) != args.member:  # noqa: ASYNC110 — another process decides
                await asyncio.sleep(POLL_S)
    except TimeoutError:
        print(f'kstore: member {args.member} did not take over within {args.timeout:g} s', file=sys.stderr)
        return 1
    out.object({'leader': leader})
    return 0


async def defrag(client: StoreClient, args: argparse.Namespace, out: Output) -> int:
    """Defragment each endpoint in turn, online. The quota never needs that, because freed pages are reused anyway."""
    rows = []
    for host, port in args.endpoints:
        async with _one(args, host, port) as one:
            before, after = await one.defragment()
        rows.append((join_address(host, port), before, after))
    out.rows(('endpoint', 'before_bytes', 'after_bytes'), rows)
    return 0


async def content_hash(client: StoreClient, args: argparse.Namespace, out: Output) -> int:
    """Print each endpoint's checksum at one revision. The exit code is 1 when they differ."""
    revision = args.rev or await client.revision()
    rows = []
    for host, port in args.endpoints:
        async with _one(args, host, port) as one:
            await one.revision()  # it has caught up with us
            rows.append((join_address(host, port), revision, f'{(await one.content_hash(revision))[1]:08x}'))
    out.rows(('endpoint', 'revision', 'hash'), rows)
    return int(len({row[2] for row in rows}) > 1)


async def usage(client: StoreClient, args: argparse.Namespace, out: Output) -> int:
    """Live keys and their bytes by prefix, the biggest first."""
    found = await client.usage(os.fsencode(args.prefix), depth=args.depth)
    total = sum(size for _, _, size in found) or 1
    rows = [(show(name) or '(others)', keys, size, f'{size / total:.1%}') for name, keys, size in found]
    out.rows(('prefix', 'keys', 'bytes', 'share'), rows)
    return 0


async def alarm(client: StoreClient, args: argparse.Namespace, out: Output) -> int:
    """Print each member's active alarms, which end by themselves. The exit code is 1 when there is one."""
    found, code = await each(args)
    rows = [(s['endpoint'], s['member'], name) for s in found for name in s['alarms']]
    out.rows(('endpoint', 'member', 'alarm'), rows)
    return code or int(bool(rows))


def _one(args: argparse.Namespace, host: str, port: int) -> StoreClient:
    return StoreClient([(host, port)], Env.real(), tls=args.tls, deadline_s=max(args.timeout, SLOW_S))


async def snapshot_save(client: StoreClient, args: argparse.Namespace, out: Output) -> int:
    env = Env.real()
    size = await backup.save(client.snapshot(), args.file, env)
    out.object({'file': show(bytes(args.file)), **backup.summarize(args.file)._asdict(), 'size_bytes': size})
    return 0


async def snapshot_status(args: argparse.Namespace, out: Output) -> int:
    found = backup.summarize(args.file, check_hash=not args.skip_hash_check)
    out.object({'file': show(bytes(args.file)), **found._asdict()})
    return 0


async def snapshot_restore(args: argparse.Namespace, out: Output) -> int:
    """Make a data directory for a member with the store's own flags, or for one with etcd's."""
    env = Env.real()
    named = {name: value for name in _ETCD_FLAGS if (value := getattr(args, name)) is not None}
    restore = partial(backup.restore, args.file, env=env, bump=args.bump_revision, check_hash=not args.skip_hash_check)
    if named and args.members:
        raise UsageError('--members does not go together with --name and the --initial-* flags')
    if args.mark_compacted and not args.bump_revision:
        raise UsageError('--mark-compacted needs --bump-revision')
    if named or (args.like_etcd and not args.members):
        data_dir, found = await _restore_like_etcd(named | {'data_dir': args.data_dir}, restore, env)
    elif args.data_dir is None:
        raise UsageError('snapshot restore wants --data-dir')
    else:
        data_dir = args.data_dir
        found = await restore(args.data_dir, args.members or (1,))
    gitignore.write(env.disk, data_dir)  # it was empty, so all its files are ours
    used_bytes = backup.used_bytes(data_dir)
    out.object({'data_dir': show(bytes(data_dir)), **found._asdict(), 'used_bytes': used_bytes})
    _warn_of_quota(used_bytes, found.size_bytes)
    return 0


def _warn_of_quota(used_bytes: int, snapshot_bytes: int) -> None:
    """Say which quota the restored state needs, if one that suited the snapshot may be too small."""
    needed_mb = math.ceil(used_bytes / WARN_SHARE / (1 << 20))
    default_mb = StoreConfig.model_fields['quota_mb'].default
    if used_bytes > max(snapshot_bytes, 1 << 20) or needed_mb > default_mb:
        print(
            f'warning: the state uses {used_bytes} bytes here, and the snapshot has {snapshot_bytes}. Start with a '
            f'quota of at least {needed_mb} MiB (--quota-backend-bytes {needed_mb << 20}, or --quota-mb {needed_mb}); '
            f'the default is {default_mb} MiB',
            file=sys.stderr,
        )


async def _restore_like_etcd(
    given: dict[str, Any], restore: Callable[[Path, tuple[int, ...]], Awaitable[backup.BackupSummary]], env: Env
) -> tuple[Path, backup.BackupSummary]:
    from kstore.standalone import identity  # noqa: PLC0415 — the other verbs start without these
    from kstore.standalone.flags import EtcdFlags  # noqa: PLC0415

    try:
        flags = EtcdFlags.model_validate(given)
        founder = partial(identity.founder, flags.name, flags.first_members(), flags.initial_cluster_token)
    except ValueError as e:
        raise UsageError(explain(e)[0] if isinstance(e, ValidationError) else str(e)) from None
    found = await restore(flags.directory, tuple(founder().peers))
    founder(found.revision).save(flags.directory, env.disk)
    return flags.directory, found


async def recover(args: argparse.Namespace, out: Output) -> int:
    if Env.real().disk.exists(args.data_dir / IDENTITY_FILE):
        raise Refused(f"{args.data_dir} was made with etcd's flags: start it with --force-new-cluster instead")
    found = await backup.recover(args.data_dir, args.id, args.listen, Env.real())
    out.object({'data_dir': show(bytes(args.data_dir)), **found._asdict()})
    if not args.json:
        print(f'start it: python -m kstore --id {args.id} --listen {args.listen} --data-dir {args.data_dir}')
    return 0


OFFLINE = (snapshot_status, snapshot_restore, recover)
"""Verbs that work on files and need no server."""


def add_verbs(verb: Callable[[str, Any, str], argparse.ArgumentParser]) -> None:
    sub = verb('members', members, 'list members, add a learner, promote it, remove a member')
    sub.add_argument('action', nargs='?', default='list', choices=('list', 'add', 'promote', 'remove'))
    sub.add_argument('member', nargs='?', type=arguments.member, default=0, metavar='ID')
    sub.add_argument('address', nargs='?', type=arguments.address, metavar='HOST:PORT')
    sub = verb('usage', usage, 'who fills the store: keys and bytes by prefix')
    sub.add_argument('prefix', nargs='?', default='', help='only keys that begin with PREFIX')
    sub.add_argument('--depth', type=arguments.whole, default=2, help='parts of the key that tell prefixes apart')
    verb('defrag', defrag, 'give unused space of each member back to the disk')
    verb('hash', content_hash, "compare all members' contents").add_argument('--rev', type=arguments.whole, default=0)
    verb('alarm', alarm, 'what is wrong now').add_argument('action', nargs='?', default='list', choices=('list',))
    sub = verb('move-leader', move_leader, 'hand leadership to a member')
    sub.add_argument('member', type=arguments.member, metavar='ID')
    sub = verb(
        'recover',
        recover,
        'make this stopped member the only one, once the others are lost for good; writes that it lacks are lost',
    )
    sub.add_argument('--data-dir', type=Path, required=True)
    sub.add_argument('--id', type=arguments.member, required=True)
    sub.add_argument('--listen', type=arguments.address, required=True, metavar='HOST:PORT')


def add_snapshots(verbs: Any, common: argparse.ArgumentParser) -> None:
    text = 'write a backup, check one, or make a data directory from one'
    actions = verbs.add_parser('snapshot', help=text, description=text, allow_abbrev=False).add_subparsers(
        dest='action', required=True, metavar='ACTION'
    )

    def action(name: str, run: Any, text: str) -> argparse.ArgumentParser:
        sub: argparse.ArgumentParser = actions.add_parser(
            name, parents=[common], help=text, description=text, allow_abbrev=False
        )
        sub.set_defaults(run=run)
        sub.add_argument('file', type=Path, help='the backup')
        return sub

    action('save', snapshot_save, 'write a consistent backup while serving')
    status = action('status', snapshot_status, "check a backup, ours or etcd's")
    sub = action('restore', snapshot_restore, "make a data directory from a backup, ours or etcd's, for a new cluster")
    sub.add_argument('--data-dir', type=Path, help='to be made; empty or missing')
    sub.add_argument(
        '--members', type=arguments.ids, metavar='1,2,3', help='ids of all members to be, for `python -m kstore`'
    )
    for name in _ETCD_FLAGS:
        sub.add_argument(f'--{name.replace("_", "-")}', metavar='TEXT', help='as the member will be started')
    sub.add_argument(
        '--bump-revision', type=arguments.bump, default=0, metavar='N', help='make old watchers start over'
    )
    sub.add_argument('--mark-compacted', action='store_true', help='as in etcdutl; --bump-revision implies it')
    for parser in (status, sub):
        parser.add_argument('--skip-hash-check', action='store_true', help="for a stopped etcd's member/snap/db")
