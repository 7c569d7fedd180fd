"""`kctl create token`: a token of a ServiceAccount. Source: kubectl pkg/cmd/create/create_token.go."""

import sys
from typing import Any

import click

from kclient.blocking.errors import CommandError
from kcore.meta.gvk import SERVICEACCOUNTS
from kcore.meta.objects import Obj
from kctl import printers
from kctl.verbs.create.form import one_name
from kctl.verbs.lib import values, writing
from kctl.verbs.lib.session import Session, Verb, with_session
from kubeling.text.durations import parse_seconds


@click.command('token', cls=Verb)
@with_session
@click.argument('args', nargs=-1, metavar='SERVICEACCOUNT')
@click.option(
    '--audience', 'audiences', multiple=True, help='Who accepts it; may be repeated. Default: the API server.'
)
@click.option('--duration', default='0s', help="How long it is valid. Default: the server's choice.")
@click.option('--bound-object-kind', type=click.Choice(['Node', 'Pod', 'Secret']), help='It ends with this object.')
@click.option('--bound-object-name', default='', help='Name of that object.')
@click.option('--bound-object-uid', default='', help='UID of that object. Default: its present one.')
@writing.OUTPUT
def command(session: Session, args: tuple[str, ...], **options: Any) -> None:
    """Print a new token of a ServiceAccount: `create token default --duration=1h`."""
    name = one_name(args)
    output = printers.Format(options['output'])
    request = {'apiVersion': 'authentication.k8s.io/v1', 'kind': 'TokenRequest', 'metadata': {}, 'spec': _spec(options)}
    response = session.http.call('POST', SERVICEACCOUNTS.object_path(session.namespace, name, 'token'), None, request)
    if output.name:
        output.print(response)
    else:
        click.echo(response['status']['token'], nl=sys.stdout.isatty())


def _spec(options: dict[str, Any]) -> Obj:
    duration_s = parse_seconds(options['duration'])
    if duration_s < 0:
        raise CommandError('--duration must be greater than or equal to 0')
    if duration_s % 1:
        raise CommandError('--duration cannot be expressed in units less than seconds')
    if '' in options['audiences']:
        raise CommandError('--audience must not be an empty string')
    bound = values.given({field: options[f'bound_object_{field}'] for field in ('kind', 'name', 'uid')})
    if bound and 'kind' not in bound:
        raise CommandError(f'--bound-object-{next(iter(bound))} can only be set if --bound-object-kind is provided')
    if bound and 'name' not in bound:
        raise CommandError('--bound-object-name is required if --bound-object-kind is provided')
    return values.given(
        {
            'audiences': list(options['audiences']),
            'expirationSeconds': int(duration_s),
            'boundObjectRef': bound and {'apiVersion': 'v1', **bound},
        }
    )
