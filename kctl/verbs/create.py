"""`kctl create -f`, the short forms `create deployment|configmap|secret … NAME`, and `create user NAME`."""

from __future__ import annotations

from collections.abc import Collection
from typing import Any

import click
from click.core import ParameterSource

from kclient.blocking import manifests
from kclient.blocking.errors import CommandError
from kctl.verbs.lib import flags, makers, targets, values, writing
from kctl.verbs.lib.making import annotated, create
from kctl.verbs.lib.session import GLOBAL, Session, Verb, with_session
from kctl.verbs.lib.targets import resolve
from kctl.verbs.lib.users import create_user
from kctl.verbs.lib.writing import Writer

WRITING = ('dry_run', 'output', 'validate', 'field_manager', 'save_config')
"""The options that every form of `kctl create` takes, except `create user`."""


@click.command('create', cls=Verb)
@with_session
@flags.ARGS
@flags.FILES
@flags.KUSTOMIZE
@flags.SELECTOR
@values.options
@click.option('--image', 'images', multiple=True, callback=flags.listed, help='For a deployment or job.')
@click.option('-r', '--replicas', type=int, default=1, help='For a deployment.')
@click.option('--port', type=int, help='For a deployment: a port of its container.')
@click.option('--from', 'source', default='', help='For a job: cronjob/NAME.')
@click.option('--type', 'kind', default='', help='For a generic secret.')
@click.option('--cert', help='For a tls secret: file with the certificate.')
@click.option('--key', help='For a tls secret: file with the key.')
@click.option('--docker-server', default='https://index.docker.io/v1/', help='For a docker-registry secret.')
@click.option('--docker-username', default='', help='For a docker-registry secret.')
@click.option('--docker-password', default='', help='For a docker-registry secret.')
@click.option('--docker-email', default='', help='For a docker-registry secret.')
@click.option('--group', 'groups', multiple=True, help='For a user: a group that it is in; may be repeated.')
@click.option(
    '--lasts', default='', help='For a user: how long its certificate is valid, such as 720h. Default: a year.'
)
@click.option('--save-config', is_flag=True, help='Record the object as `apply` does.')
@writing.FIELD_MANAGER
@writing.VALIDATE
@writing.DRY_RUN
@writing.OUTPUT
def command(session: Session, **options: Any) -> None:
    """Create objects from manifests or by name: `create namespace x`, `create secret generic x --from-literal=a=b`.

    `create user alice --group dev` prints a kubeconfig with a certificate of its own.
    """
    args = options['args']
    writer = Writer(session, options, 'kctl-create')
    if args[:1] == ('user',):
        _allow(('groups', 'lasts'))
        if len(args) != 2:
            raise CommandError(f'exactly one NAME is required, got {len(args) - 1}')
        print(create_user(session, args[1], options['groups'], options['lasts']).decode(), end='')
    elif args and not options['files']:
        form, name, rest = makers.form_of(args)
        _allow((*WRITING, *form.options))
        if options['source']:
            options['source'] = targets.fetch(session, targets.named(session, [options['source']])[0])
        obj = form.make(name, rest, options)
        create(session, writer, annotated(obj) if options['save_config'] else obj)
    elif args:
        raise CommandError(f'Unexpected args: [{" ".join(args)}]')
    elif options['files']:
        _allow((*WRITING, 'files', 'recursive', 'selector'))
        _from_files(session, writer, options)
    else:
        raise CommandError('must specify one of -f and -k')


def _allow(names: Collection[str]) -> None:
    """Raise a usage error for a given flag that is neither global nor in `names`."""
    ctx = click.get_current_context()
    for option in ctx.command.params:
        given = ctx.get_parameter_source(option.name or '') is ParameterSource.COMMANDLINE
        if given and option.name not in (*names, *GLOBAL, 'args'):
            raise click.UsageError(f'unknown flag: {option.opts[-1]}', ctx)


def _from_files(session: Session, writer: Writer, options: dict[str, Any]) -> None:
    """Create the objects of manifests. They need no name, so they are not handled as targets."""
    found = manifests.read(options['files'], recursive=options['recursive'])
    found = [manifest for manifest in found if targets.selected(options, manifest.obj)]
    if not found:
        raise CommandError('no objects passed to create')
    for manifest in found:
        with session.going_on(manifest.doing('creating')):
            resource = resolve(session, manifest).resource
            obj = manifest.obj
            path = resource.path(obj['metadata'].get('namespace'))
            writer.report(writer.send('POST', path, annotated(obj) if options['save_config'] else obj), 'created')
