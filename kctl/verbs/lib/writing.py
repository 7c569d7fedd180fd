"""The shared part of verbs that write: --dry-run, -o, --validate, sending the request and printing its result."""

import json
from typing import Any

import click

from kclient.blocking.errors import CommandError
from kcore.meta.objects import Obj
from kctl import printers
from kctl.verbs.lib import flags
from kctl.verbs.lib.session import Session, say
from kctl.verbs.lib.targets import Options

PATCH_TYPES = {
    'json': 'application/json-patch+json',
    'merge': 'application/merge-patch+json',
    'strategic': 'application/strategic-merge-patch+json',
    'apply': 'application/apply-patch+yaml',
}
SUFFIXES = {'none': '', 'client': ' (dry run)', 'server': ' (server dry run)'}
_LEVELS = {'strict': 'Strict', 'true': 'Strict', 'warn': 'Warn', 'ignore': 'Ignore', 'false': 'Ignore'}


def _dry_run(ctx: click.Context, option: click.Parameter, value: str) -> str:
    if value not in SUFFIXES:
        raise CommandError(f'Invalid dry-run value ({value}). Must be "none", "server", or "client".')
    return value


def _validation(ctx: click.Context, option: click.Parameter, value: str) -> str:
    if value not in _LEVELS:
        raise CommandError(
            f'invalid - validate option "{value}"; must be one of: strict (or true), warn, ignore (or false)'
        )
    return _LEVELS[value]


DRY_RUN = click.option(
    '--dry-run',
    cls=flags.Option,
    alone='client',
    default='none',
    callback=_dry_run,
    help='client: send no change; server: let the server check it without storing it.',
)
VALIDATE = click.option(
    '--validate',
    cls=flags.Option,
    alone='strict',
    default='strict',
    callback=_validation,
    help='What an unknown field causes: strict, warn or ignore.',
)
OUTPUT = click.option('-o', '--output', default='', help='name, yaml, json, jsonpath=…')
LOCAL = click.option('--local', is_flag=True, help='Change the objects of -f without a server, and only print them.')
FIELD_MANAGER = click.option('--field-manager', default='', help='Name of the manager that owns the fields.')


class Writer:
    """Sends and reports the changes of one command. A wrong -o is refused before anything is sent."""

    def __init__(self, session: Session, options: Options, manager: str = '') -> None:
        self._session = session
        self._dry_run = options.get('dry_run', 'none')
        self.format = printers.Format(options.get('output', ''))
        if options.get('local') and self._dry_run == 'server':
            raise CommandError('cannot specify --local and --dry-run=server - did you mean --dry-run=client?')
        self.offline = self._dry_run == 'client' or bool(options.get('local'))
        """Whether nothing may be sent to the server, as with `--dry-run=client`."""
        self._params = {
            'fieldManager': options.get('field_manager') or manager,
            'fieldValidation': options.get('validate'),
            'dryRun': 'All' if self._dry_run == 'server' else None,
        }

    def send(self, method: str, path: str, obj: Obj) -> Obj:
        """Send a write and return the stored object. Offline, it returns the given one."""
        return obj if self.offline else self._session.http.call(method, path, self._params, obj)

    def patch(self, path: str, kind: str, patch: Any, unpatched: Obj, **params: str) -> Obj:
        """The patched object; offline, the patch is applied here. Raises CommandError, ApiError."""
        if self.offline:
            return patched(unpatched, kind, patch)
        headers = {'Content-Type': PATCH_TYPES[kind]}
        return self._session.http.call('PATCH', path, self._params | params, json.dumps(patch).encode(), headers)

    def report(self, obj: Obj, done: str) -> None:
        if self.format.name:
            self.format.print(obj)
        else:
            say(f'{printers.label(obj)} {done}{SUFFIXES[self._dry_run]}')


def patched(obj: Obj, kind: str, patch: Any) -> Obj:
    """Apply a patch as the server would. Raises CommandError."""
    from kapi.schemas import builtin  # noqa: PLC0415 — few commands patch by themselves
    from kcore.meta import patch as patches  # noqa: PLC0415

    group, _, version = obj['apiVersion'].rpartition('/')
    try:
        if kind == 'json':
            return patches.json_patch(obj, patch)
        if kind == 'strategic' and (schema := builtin.find_builtin_schema(group, version, obj['kind'])):
            return patches.strategic_merge_patch(obj, patch, schema.root)
        merged: Obj = patches.merge_patch(obj, patch)
    except patches.PatchError as e:
        raise CommandError(str(e)) from None
    return merged
