"""`kctl api-resources` and `kctl api-versions`: what the server serves."""

from typing import Any

import click

from kclient.blocking.errors import CommandError, UnsupportedUsage
from kcore.columns import aligned
from kctl.verbs.lib import flags
from kctl.verbs.lib.session import Session, Verb, say, with_session


@click.command('api-resources', cls=Verb)
@with_session
@click.option('-o', '--output', default='', help='wide or name.')
@click.option(
    '--namespaced',
    cls=flags.Option,
    alone='true',
    type=bool,
    help='Only namespaced resources (true) or only others (false).',
)
@click.option('--api-group', help='Only this group.')
@click.option('--verbs', default='', help='Only resources that support all these verbs.')
@click.option('--sort-by', type=click.Choice(['name', 'kind']), help='Sort by this column. Default: by API group.')
@click.option('--no-headers', is_flag=True, help='Print no header line.')
def command(session: Session, **options: Any) -> None:
    """Print the resources of the server."""
    output = options['output']
    namespaced = options['namespaced']
    api_group = options['api_group']
    if output in ('json', 'yaml', 'kyaml'):
        raise UnsupportedUsage(f'`api-resources -o {output}` is for kubectl')
    if output not in ('', 'wide', 'name'):
        raise CommandError(f'--output {output} is not available')
    needed = {v for v in options['verbs'].split(',') if v}
    found = [
        k
        for k in session.catalog.preferred()
        if (namespaced is None or k.resource.namespaced == namespaced)
        and (api_group is None or k.resource.group == api_group)
        and needed <= set(k.verbs)
        and k.verbs
    ]
    found.sort(key=lambda k: (k.resource.group, k.resource.plural))
    if options['sort_by']:
        found.sort(key=lambda k: k.resource.kind if options['sort_by'] == 'kind' else k.resource.plural)
    if output == 'name':
        for k in found:
            say(k.resource.qualified)
        return
    rows = [
        [
            k.resource.plural,
            ','.join(k.short),
            k.resource.api_version,
            str(k.resource.namespaced).lower(),
            k.resource.kind,
        ]
        + ([','.join(k.verbs), ','.join(k.categories)] if output == 'wide' else [])
        for k in found
    ]
    if not options['no_headers']:
        titles = ['NAME', 'SHORTNAMES', 'APIVERSION', 'NAMESPACED', 'KIND']
        rows.insert(0, titles + (['VERBS', 'CATEGORIES'] if output == 'wide' else []))
    say(aligned(rows))


@click.command('api-versions', cls=Verb)
@with_session
def versions(session: Session) -> None:
    """Print the API versions of the server as group/version."""
    for version in sorted({k.resource.api_version for k in session.catalog.known}):
        say(version)
