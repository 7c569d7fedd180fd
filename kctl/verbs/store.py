"""`kctl store …`: where a cluster keeps its objects."""

import asyncio
import shlex
from pathlib import Path

import click

from kcore import imports
from kcore.env import Env
from kctl.verbs.lib.clusters import DATA_DIR, SHOWN_DATA_DIR, loaded, one_line_errors
from kctl.verbs.lib.suggestions import SuggestingGroup
from kubeling.cluster.errors import ClusterError
from kubeling.cluster.settings.layout import host_and_port

BUILTIN = 'builtin'


@click.group('store', cls=SuggestingGroup)
def command() -> None:
    """Show the cluster's store, point etcdctl at it, or move its objects to etcd and back."""


@command.command()
@SHOWN_DATA_DIR
@one_line_errors
def status(data_dir: Path) -> None:
    """Show which store the cluster uses, and the members of an etcd."""
    with imports.quickly():
        from kubeling.cluster import external_store  # noqa: PLC0415
        from kubeling.cluster.machines.plan import require_server  # noqa: PLC0415

    env = Env.real()
    layout = loaded(data_dir, env)
    require_server(layout)
    print(f'The cluster uses {external_store.shown(layout.settings.storage)}.')
    if layout.settings.storage.startswith(external_store.SCHEME):
        print(asyncio.run(external_store.describe(layout.settings.storage, env)))


@command.command('env')
@SHOWN_DATA_DIR
@click.option('--member', type=click.IntRange(1), default=1, metavar='N', help='The member store-N of this machine.')
@one_line_errors
def variables(data_dir: Path, member: int) -> None:
    """Print the variables that point etcdctl at the built-in store: eval "$(kctl store env)"."""
    with imports.quickly():
        from kubeling.cluster import external_store  # noqa: PLC0415
        from kubeling.cluster.machines.plan import plan_of, require_server  # noqa: PLC0415

    env = Env.real()
    layout = loaded(data_dir, env)
    require_server(layout)
    if layout.settings.storage:
        raise ClusterError(f'The cluster uses {external_store.shown(layout.settings.storage)}, not the built-in store.')
    if member > layout.settings.stores:
        raise ClusterError(f'This machine has no store-{member}.')
    ca, cert, key = plan_of(layout, env).store_credentials()
    endpoint = f'https://{host_and_port(layout.address("store", member))}'
    for name, value in {'ENDPOINTS': endpoint, 'CACERT': ca, 'CERT': cert, 'KEY': key}.items():
        print(f'export ETCDCTL_{name}={shlex.quote(str(value))}')


@command.command()
@DATA_DIR
@click.option('--to', metavar='URL', required=True, help=f'etcd://a,b,c, or "{BUILTIN}".')
@one_line_errors
def move(data_dir: Path, to: str) -> None:
    """Copy all objects to another store, compare them, and switch. The API pauses; pods keep running."""
    with imports.quickly():
        from kubeling.cluster import external_store  # noqa: PLC0415
        from kubeling.cluster.archives.store.move import StoreMove, layout_after_move  # noqa: PLC0415
        from kubeling.cluster.directory.lock import exclusive_lock  # noqa: PLC0415
        from kubeling.cluster.machines.plan import require_server  # noqa: PLC0415

    if to != BUILTIN and not to.startswith(external_store.SCHEME):
        raise ClusterError(f'--to must be "{BUILTIN}" or begin with {external_store.SCHEME}.')
    env = Env.real()
    url = '' if to == BUILTIN else external_store.normalized(to, '--to')
    with exclusive_lock(loaded(data_dir, env), env, click.echo):
        old = loaded(data_dir, env)
        require_server(old)
        if old.settings.storage == url:
            click.echo(f'The cluster already uses {external_store.shown(url)}.')
            return
        new = layout_after_move(old, url, env)
        try:
            asyncio.run(StoreMove(old, new, env, click.echo).run())
        finally:
            if loaded(data_dir, env) == old:
                click.echo(f'The cluster still uses {external_store.shown(old.settings.storage)}.')
