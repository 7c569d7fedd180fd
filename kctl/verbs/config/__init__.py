"""`kctl config`: show the kubeconfig, and select, rename and delete its entries. Source: kubectl pkg/cmd/config."""

from typing import Any

import click

from kclient.blocking.errors import CommandError
from kclient.kubefile import FILE_FIELDS, SECTIONS, Entry
from kcore.columns import aligned
from kcore.meta.objects import Obj
from kctl import printers
from kctl.verbs.config import setters
from kctl.verbs.config.store import Store, listed
from kctl.verbs.lib import completing
from kctl.verbs.lib.session import Family, Session, Verb, say, warn, with_session
from kubeling.cluster.access import merging

MASKS = {**{f'{field}-data': 'DATA+OMITTED' for field in FILE_FIELDS}, 'token': 'REDACTED', 'password': 'REDACTED'}


@click.group('config', cls=Family, commands=setters.COMMANDS, aliases={'use': 'use-context'})
def command() -> None:
    """Show and change the kubeconfig: `config use-context kubeling`, `config set-context --current -n team`."""


@command.command('view', cls=Verb)
@with_session
@click.option('--minify', is_flag=True, help='Show only what the current context uses.')
@click.option('--raw', is_flag=True, help='Show certificates, keys and tokens too.')
@click.option('--flatten', is_flag=True, help='As --raw, and embed the files that the entries name.')
@click.option('--merge/--no-merge', default=True, hidden=True)
@click.option('-o', '--output', default='yaml', help='yaml, json or jsonpath=…')
def view(session: Session, **options: Any) -> None:
    """Print the merged kubeconfig."""
    if options['output'] == 'name':
        raise CommandError('a kubeconfig has no name to print')
    output = printers.Format(options['output'] or 'yaml')
    store = Store(session)
    if session.flags.kubeconfig and not store.files.contents:
        raise CommandError(f'{session.flags.kubeconfig}: no such kubeconfig file')
    if not (options['merge'] or session.flags.kubeconfig):
        raise CommandError('if merge==false a precise file must be specified')
    current = store.files.current_context
    sections = {section: store.entries(section) for section in SECTIONS}
    if options['minify']:
        current = session.flags.context or current
        sections = _used_by(current, sections)

    def shown(entry: Entry) -> Obj:
        if options['flatten']:
            return store.embedded(entry)
        masks = {} if options['raw'] else MASKS
        return {field: value and masks.get(field, value) for field, value in entry.body.items()}

    lists = {
        section: listed(section, {name: shown(e) for name, e in sections[section].items()}) for section in SECTIONS
    }
    output.print({'apiVersion': 'v1', 'kind': 'Config', 'current-context': current, **lists, **store.settings()})


def _used_by(name: str, sections: dict[str, dict[str, Entry]]) -> dict[str, dict[str, Entry]]:
    """A context, its cluster and its user. Raises CommandError."""
    if not name:
        raise CommandError('current-context must exist in order to minify')
    if name not in sections['contexts']:
        raise CommandError(f'cannot locate context {name}')
    context = sections['contexts'][name]
    used = {'contexts': {name: context}, 'clusters': {}, 'users': {}}
    for section in ('clusters', 'users'):
        if named := context.body.get(SECTIONS[section]):
            if named not in sections[section]:
                raise CommandError(f'cannot locate {SECTIONS[section]} {named}')
            used[section][named] = sections[section][named]
    return used


@command.command('current-context', cls=Verb)
@with_session
def current_context(session: Session) -> None:
    """Print the name of the current context."""
    name = Store(session).files.current_context
    if not name:
        raise CommandError('current-context is not set')
    say(name)


@command.command('use-context', cls=Verb)
@with_session
@click.argument('name', shell_complete=completing.contexts)
def use_context(session: Session, name: str) -> None:
    """Make a context the current one."""
    store = Store(session)
    if not name:
        raise CommandError('empty context names are not allowed')
    if name not in store.entries('contexts'):
        raise CommandError(f'no context exists with the name: "{name}"')
    if name != store.files.current_context:
        store.select(name)
    say(f'Switched to context "{name}".')


@command.command('get-contexts', cls=Verb)
@with_session
@click.argument('names', nargs=-1, shell_complete=completing.contexts)
@click.option('--no-headers', is_flag=True, help='Print no header line.')
@click.option('-o', '--output', type=click.Choice(['name']), help='name prints only the names.')
def get_contexts(session: Session, names: tuple[str, ...], no_headers: bool, output: str | None) -> None:
    """List the contexts."""
    store = Store(session)
    contexts = store.entries('contexts')
    session.failures += [CommandError(f'context {name} not found') for name in names if name not in contexts]
    rows = [] if no_headers or output else [['CURRENT', 'NAME', 'CLUSTER', 'AUTHINFO', 'NAMESPACE']]
    for name in sorted(name for name in names or contexts if name in contexts):
        fields = (str(contexts[name].body.get(field) or '') for field in ('cluster', 'user', 'namespace'))
        rows.append([name] if output else ['*' if name == store.files.current_context else ' ', name, *fields])
    if rows:
        say(aligned(rows))


@command.command('get-clusters', cls=Verb)
@with_session
def get_clusters(session: Session) -> None:
    """List the clusters."""
    say('\n'.join(['NAME', *Store(session).entries('clusters')]))


@command.command('get-users', cls=Verb)
@with_session
def get_users(session: Session) -> None:
    """List the users."""
    say('\n'.join(['NAME', *Store(session).entries('users')]))


@command.command('rename-context', cls=Verb)
@with_session
@click.argument('name', shell_complete=completing.contexts)
@click.argument('new_name')
def rename_context(session: Session, name: str, new_name: str) -> None:
    """Give a context another name."""
    store = Store(session)
    if not new_name:
        raise CommandError('You must specify a new non-empty context name')
    if name not in store.entries('contexts'):
        raise CommandError(f'cannot rename the context "{name}", it\'s not in {store.default_file}')
    if new_name in store.entries('contexts'):
        raise CommandError(
            f'cannot rename the context "{name}", the context "{new_name}" already exists in {store.default_file}'
        )
    with store.changing(store.file_of('contexts', name)) as document:
        merging.entry(document, 'contexts', name)['name'] = new_name
    if store.files.current_context == name:
        store.select(new_name)
    say(f'Context "{name}" renamed to "{new_name}".')


def _add_deletion(section: str, kind: str) -> None:
    @command.command(f'delete-{kind}', cls=Verb, help=f'Delete a {kind} from the kubeconfig.')
    @with_session
    @click.argument('name')
    def delete(session: Session, name: str) -> None:
        store = Store(session)
        if name not in store.entries(section):
            raise CommandError(f'cannot delete {kind} {name}, not in {store.default_file}')
        if kind == 'context' and name == store.files.current_context:
            warn('warning: this removed your active context, use "kctl config use-context" to select a different one')
        store.delete(section, name)
        say(f'deleted {kind} {name} from {store.file_of(section, name)}')


for _section, _kind in SECTIONS.items():
    _add_deletion(_section, _kind)
