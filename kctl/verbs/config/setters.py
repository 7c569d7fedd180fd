"""The subcommands of `kctl config` that set and unset fields. Source: kubectl pkg/cmd/config/set*.go, unset.go."""

import base64
import os
from pathlib import Path
from typing import Any

import click

from kclient.blocking.errors import CommandError
from kclient.kubefile import FILE_FIELDS
from kclient.servers import EXTENSION
from kcore.meta.objects import Obj
from kctl.verbs.config.store import Store
from kctl.verbs.lib import completing, flags, values
from kctl.verbs.lib.session import Session, Verb, say, with_session
from kubeling.files import read_argument_file

FIELDS = {
    'clusters': (
        'server', 'tls-server-name', 'insecure-skip-tls-verify', 'certificate-authority', 'certificate-authority-data',
        'proxy-url', 'disable-compression',
    ),
    'contexts': ('cluster', 'user', 'namespace'),
    'users': (
        'client-certificate', 'client-certificate-data', 'client-key', 'client-key-data', 'token', 'tokenFile', 'as',
        'as-uid', 'username', 'password',
    ),
}  # fmt: skip
"""The fields that `config set` takes."""
STRUCTURES = ('extensions', 'exec', 'auth-provider', 'as-groups', 'as-user-extra')
"""The further fields that `config unset` takes."""
SWITCHES = ('insecure-skip-tls-verify', 'disable-compression')
_EMBED = click.option('--embed-certs', is_flag=True, help='Store the content of the files instead of their names.')


def _given(options: dict[str, Any], *fields: str) -> Obj:
    """The values of those flags that were given, by field. An empty value removes the field."""
    found = {field: options[field.replace('-', '_')] for field in fields}
    return {field: value for field, value in found.items() if value is not None}


def _set_files(body: Obj, files: Obj, kubeconfig: Path, *, embed: bool) -> None:
    """Let an entry name or embed files. A path is relative only if it is below the kubeconfig's folder."""
    for field, name in files.items():
        body.pop(field, None)
        if not name:
            continue
        body.pop(f'{field}-data', None)
        path = Path(os.path.abspath(name))
        folder = Path(os.path.abspath(kubeconfig)).parent
        if embed:
            body[f'{field}-data'] = base64.b64encode(read_argument_file(Path(name))).decode()
        else:
            body[field] = str(path.relative_to(folder) if path.is_relative_to(folder) else path)


def _set_server(cluster: Obj, server: str) -> None:
    """Change a cluster's server. The list of its other servers goes, since the new one may be of another cluster."""
    if cluster.get('server') != server:
        cluster['extensions'] = [one for one in cluster.get('extensions') or () if one.get('name') != EXTENSION]
    cluster['server'] = server


@click.command('set-context', cls=Verb)
@with_session
@click.argument('name', default='', shell_complete=completing.contexts)
@click.option('--current', is_flag=True, help='Change the current context.')
@click.option('--cluster', help='Name of its cluster.')
@click.option('--user', help='Name of its user.')
def set_context(session: Session, name: str, **options: Any) -> None:
    """Make or change a context: `config set-context --current --namespace=team`."""
    store = Store(session)
    if name and options['current']:
        raise CommandError('you cannot specify both a context name and --current')
    if not (name or options['current']):
        raise CommandError('you must specify a non-empty context name or --current')
    name = name or store.files.current_context
    if not name:
        raise CommandError('no current context is set')
    with store.changing_entry('contexts', name) as context:
        context.update(_given(options | {'namespace': session.flags.namespace}, *FIELDS['contexts']))
    say(f'Context "{name}" {"modified" if name in store.entries("contexts") else "created"}.')


@click.command('set-cluster', cls=Verb)
@with_session
@click.argument('name')
@click.option('--server', help='URL of the API server.')
@click.option('--certificate-authority', help='File with the certificate of the CA.')
@click.option('--insecure-skip-tls-verify/--no-insecure-skip-tls-verify', default=None, help='Verify no certificate.')
@click.option('--tls-server-name', help="Name to expect in the server's certificate.")
@click.option('--proxy-url', help='URL of a proxy.')
@_EMBED
def set_cluster(session: Session, name: str, **options: Any) -> None:
    """Make or change a cluster: `config set-cluster lab --server=https://lab:6443 --certificate-authority=ca.crt`."""
    authority = options['certificate_authority']
    insecure = options['insecure_skip_tls_verify']
    if not name:
        raise CommandError('you must specify a non-empty cluster name')
    if insecure and authority:
        raise CommandError('you cannot specify a certificate authority and insecure mode at the same time')
    if options['embed_certs'] and not authority:
        raise CommandError('you must specify a --certificate-authority to embed')
    store = Store(session)
    with store.changing_entry('clusters', name) as cluster:
        if options['server'] is not None:
            _set_server(cluster, options['server'])
            cluster.pop('tls-server-name', None)
        if insecure or authority:
            cluster.update(
                dict.fromkeys(('certificate-authority', 'certificate-authority-data', 'insecure-skip-tls-verify'))
            )
        cluster.update(_given(options, 'tls-server-name', 'insecure-skip-tls-verify', 'proxy-url'))
        files = _given(options, 'certificate-authority')
        _set_files(cluster, files, store.file_of('clusters', name), embed=options['embed_certs'])
    say(f'Cluster "{name}" set.')


@click.command('set-credentials', cls=Verb)
@with_session
@click.argument('name')
@click.option('--client-certificate', help='File with the client certificate.')
@click.option('--client-key', help='File with its key.')
@_EMBED
@click.option('--token', help='Bearer token.')
@click.option('--username', help='User of basic authentication, which kctl itself does not use.')
@click.option('--password', help='Its password.')
@click.option('--exec-command', help='A program that prints credentials.')
@click.option('--exec-api-version', help='Its version of client.authentication.k8s.io.')
@click.option('--exec-arg', multiple=True, callback=flags.listed, help='Its arguments.')
@click.option('--exec-env', multiple=True, help='NAME=value for its environment, or NAME- to remove one.')
@click.option(
    '--exec-interactive-mode', type=click.Choice(['IfAvailable', 'Never', 'Always']), help='Its use of input.'
)
def set_credentials(session: Session, name: str, **options: Any) -> None:
    """Make or change a user: `config set-credentials robot --token=$TOKEN`."""
    files = _given(options, 'client-certificate', 'client-key')
    is_basic = options['username'] or options['password']
    if not name:
        raise CommandError('you must specify a non-empty user name')
    if options['token'] and is_basic:
        raise CommandError(
            'you cannot specify more than one authentication method at the same time: --token, --username/--password'
        )
    if options['embed_certs'] and not any(files.values()):
        raise CommandError('you must specify a --client-certificate or --client-key to embed')
    store = Store(session)
    with store.changing_entry('users', name) as user:
        _set_files(user, files, store.file_of('users', name), embed=options['embed_certs'])
        if options['token']:
            user.update(username=None, password=None)
        elif is_basic:
            user.update(token=None)
        user.update(_given(options, 'token', 'username', 'password'))
        if options['exec_command'] is not None:
            user['exec'] = (user.get('exec') or {}) | {'command': options['exec_command'], 'args': None}
        if user.get('exec'):
            _set_plugin(user['exec'], options)
    say(f'User "{name}" set.')


def _set_plugin(plugin: Obj, options: dict[str, Any]) -> None:
    env = {variable['name']: variable.get('value', '') for variable in plugin.get('env') or ()}
    for text in options['exec_env']:
        if '=' not in text and text.endswith('-'):
            env.pop(text[:-1], None)
        else:
            env.update([values.pair(text, 'exec-env')])
    plugin['env'] = [{'name': name, 'value': value} for name, value in env.items()] or None
    plugin |= values.given(
        {
            'apiVersion': options['exec_api_version'],
            'args': list(options['exec_arg']),
            'interactiveMode': options['exec_interactive_mode'],
        }
    )


def _located(path: str) -> tuple[str, str, str]:
    """Split `SECTION[.NAME[.FIELD]]`. A name may have dots. Raises CommandError."""
    section, *parts = path.split('.')
    if section not in FIELDS:
        raise CommandError(f'unable to parse {path}: current-context, clusters, contexts or users is expected first')
    ends = (at for at, part in enumerate(parts) if at and part in (*FIELDS[section], *STRUCTURES))
    end = next(ends, len(parts))
    if len(parts) > end + 1:
        raise CommandError(f'unable to parse one or more field values of {path}')
    return section, '.'.join(parts[:end]), ''.join(parts[end:])


def _parsed(field: str, text: str, *, is_raw: bool) -> str | bool:
    if field in SWITCHES:
        if text not in (*flags.TRUE, *flags.FALSE):
            raise CommandError(f'{field} is true or false, not "{text}"')
        return text in flags.TRUE
    if field.removesuffix('-data') not in FILE_FIELDS or field in FILE_FIELDS:
        return text
    try:
        data = (
            os.fsencode(text) if is_raw else base64.b64decode(text.replace('\n', '').replace('\r', ''), validate=True)
        )
    except ValueError as e:
        raise CommandError(f'error decoding input value: {e}') from None
    return base64.b64encode(data).decode()


@click.command('set', cls=Verb)
@with_session
@click.argument('path')
@click.argument('value')
@click.option('--set-raw-bytes', is_flag=True, help='The value of a -data field is not yet base64.')
def set_field(session: Session, path: str, value: str, set_raw_bytes: bool) -> None:
    """Set one field: `config set clusters.lab.server https://lab:6443`."""
    if not value:
        raise CommandError('you cannot use set to unset a property')
    store = Store(session)
    if path == 'current-context':
        store.select(value)
    else:
        section, name, field = _located(path)
        if field not in FIELDS[section]:
            raise CommandError(f'{path} does not end in one of the fields {", ".join(FIELDS[section])}')
        with store.changing_entry(section, name) as body:
            if field == 'server':
                _set_server(body, value)
            body[field] = _parsed(field, value, is_raw=set_raw_bytes)
    say(f'Property "{path}" set.')


@click.command('unset', cls=Verb)
@with_session
@click.argument('path')
def unset_field(session: Session, path: str) -> None:
    """Remove one field or entry: `config unset current-context`, `config unset users.robot`."""
    store = Store(session)
    if path == 'current-context':
        store.select('')
    else:
        section, name, field = _located(path)
        if not field:
            for each in store.entries(section):
                if name == each or path == section:
                    store.delete(section, each)
        elif name in store.entries(section):
            with store.changing_entry(section, name) as body:
                body.pop(field, None)
        else:
            raise CommandError(f'current map key `{name}` is invalid')
    say(f'Property "{path}" unset.')


COMMANDS = (set_context, set_cluster, set_credentials, set_field, unset_field)
