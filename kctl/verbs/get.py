"""`kctl get`: lists and objects, as the server's Table or in another format; -w follows."""

import itertools
import json
from collections.abc import Iterator, Sequence
from typing import Any
from urllib.parse import parse_qs, unquote

import click

from kclient.blocking.errors import CommandError
from kclient.errors import ApiError
from kcore.meta.objects import Obj
from kctl import printers
from kctl.verbs.lib import flags, targets
from kctl.verbs.lib.session import Session, Verb, say, warn, with_session
from kctl.verbs.lib.targets import Selection, Target

Chosen = Target | Selection

TABLE = ','.join(f'application/json;as=Table;v={v};g=meta.k8s.io' for v in ('v1', 'v1beta1')) + ',application/json'


@click.command('get', cls=Verb)
@with_session
@flags.ARGS
@click.option('-o', '--output', default='', help='wide, name, yaml, json, jsonpath=…, custom-columns=…')
@flags.ALL_NAMESPACES
@flags.SELECTOR
@flags.FIELD_SELECTOR
@click.option('-w', '--watch', is_flag=True, help='After listing, watch for changes.')
@click.option('--watch-only', is_flag=True, help='Watch for changes without listing first.')
@click.option('--sort-by', default='', help='A JSONPath such as .metadata.creationTimestamp.')
@click.option('--show-kind', is_flag=True, help='Name the rows TYPE/NAME.')
@click.option('--show-labels', is_flag=True, help='Add a column with all labels.')
@click.option('-L', '--label-columns', multiple=True, callback=flags.listed, help='Labels to show as columns.')
@click.option('--no-headers', is_flag=True, help='Print no header line.')
@click.option('--show-managed-fields', is_flag=True, help='Keep managedFields in JSON and YAML.')
@click.option('--ignore-not-found', is_flag=True, help='A missing object is no error.')
@click.option('--chunk-size', type=int, default=targets.PAGE, help='Objects per page of a list; 0: all.')
@click.option('--raw', default='', metavar='PATH', help='Print the raw response for this URL path.')
@click.option('--subresource', default='', help='status or scale.')
@click.option('--as-of', default='', help='Show the state at an age (5m) or a time ("2026-01-31 14:00").')
@flags.FILES
def command(session: Session, **options: Any) -> None:
    """Show one or many resources: `get pods`, `get pod/a svc/b`, `get nodes,pods -o wide`."""
    if options['raw']:
        return _raw(session, options)
    request = Getting(session, options)
    chosen: Sequence[Chosen]
    if options['files'] and options['selector']:
        chosen = [target for target, _ in targets.objects(session, options)]
    else:
        chosen = targets.choose(session, options, bare=True)
    if options['subresource'] and any(isinstance(each, Selection) for each in chosen):
        raise CommandError('subresource cannot be used when bulk resources are specified')
    if options['watch'] or options['watch_only']:
        return request.watch(chosen)
    return request.tables(chosen) if request.as_table else request.objects(chosen)


def _raw(session: Session, options: dict[str, Any]) -> None:
    if options['args'] or options['files']:
        raise CommandError('arguments may not be passed when --raw is specified')
    if any(options[flag] for flag in ('watch', 'watch_only', 'selector', 'field_selector', 'output', 'as_of')):
        raise CommandError(
            '--raw may not be specified with other flags that filter the server request or alter the output'
        )
    path, _, query = options['raw'].partition('?')
    for chunk in session.http.stream(unquote(path), parse_qs(query, keep_blank_values=True)):
        click.echo(chunk, nl=False)


class Getting:
    """One invocation of `kctl get`."""

    def __init__(self, session: Session, options: dict[str, Any]) -> None:
        self.session = session
        self.options = options
        self.format = printers.Format(
            options['output'], tables=True, headers=not options['no_headers'], managed=options['show_managed_fields']
        )
        self.as_table = self.format.name in ('', 'wide')
        if options['show_labels'] and not self.as_table:
            raise CommandError(f'--show-labels option cannot be used with {self.format.name} printer')
        self.how = {'accept': TABLE} if self.as_table else {}
        self.params = _past(session, options)
        if options['sort_by'] and self.as_table:
            self.params['includeObject'] = 'Object'

    def _pages(self, chosen: Chosen) -> Iterator[Obj]:
        if isinstance(chosen, Target):
            yield targets.fetch(self.session, chosen, self.options['subresource'], self.params, **self.how)
        else:
            limit = 0 if self.options['sort_by'] else self.options['chunk_size']
            yield from chosen.pages(self.session, {**self.params, 'limit': limit}, **self.how)

    def _each(self, chosen: Sequence[Chosen]) -> Iterator[tuple[Chosen, Obj]]:
        """Yield the API's responses for each chosen object or selection. A failed read does not stop the others."""
        for each in chosen:
            with self.session.going_on(missing_ok=self.options['ignore_not_found']):
                yield from [(each, page) for page in self._pages(each)]

    def tables(self, chosen: Sequence[Chosen]) -> None:
        """Print the chosen objects as one table for each resource.

        Tables of several resources are separated by an empty line, their rows named `pod/x`.
        """
        several = len({each.known for each in chosen}) > 1
        shown = False
        for _, group in itertools.groupby(self._each(chosen), lambda pair: pair[0].known):
            pairs = list(group)
            tables = [_table(page) for _, page in pairs]
            lines = self._printer(pairs[0][0], several).lines({**tables[0], 'rows': self._sorted_rows(tables)})
            if lines:
                say(('\n' if shown and not self.options['no_headers'] else '') + '\n'.join(lines))
                shown = True
        if not (shown or self.session.failures or self.options['ignore_not_found']):
            namespaced = any(each.namespace for each in chosen)
            warn(f'No resources found in {self.session.namespace} namespace.' if namespaced else 'No resources found')

    def _sorted_rows(self, tables: Sequence[Obj]) -> list[Obj]:
        rows = [row for table in tables for row in table.get('rows') or ()]
        return printers.in_order(rows, self.options['sort_by'], lambda row: row['object'])

    def _printer(self, chosen: Chosen, several: bool) -> printers.TablePrinter:
        options = self.options
        return printers.TablePrinter(
            wide=self.format.name == 'wide',
            namespaces=options['all_namespaces'] and chosen.known.resource.namespaced,
            show_labels=options['show_labels'],
            headers=not options['no_headers'],
            prefix=chosen.known.label if several or options['show_kind'] else '',
        ).with_labels(options['label_columns'])

    def objects(self, chosen: Sequence[Chosen]) -> None:
        items = [item for each, page in self._each(chosen) for item in _items(each, page)]
        items = printers.in_order(items, self.options['sort_by'], lambda item: item)
        if len(chosen) == 1 and isinstance(chosen[0], Target) and '-' not in self.options['files']:
            for item in items:
                self.format.print(item)
        elif items or not self.options['ignore_not_found']:
            self.format.print_list(items)

    def watch(self, chosen: Sequence[Chosen]) -> None:
        if len(chosen) != 1:
            raise CommandError('you may only specify a single resource type')
        if self.options['subresource']:
            raise CommandError('--subresource cannot be used with a watch')
        if self.options['sort_by'] and self.options['watch']:
            warn('warning: --watch requested, --sort-by will be ignored for watch events received')
        elif self.options['sort_by']:
            warn('warning: --watch-only requested, --sort-by will be ignored')
        [what] = chosen
        printer = self._printer(what, several=False)
        pages = list(self._pages(what))
        for page in () if self.options['watch_only'] else pages:
            if self.as_table:
                table = _table(page)
                self._show([table | {'rows': self._sorted_rows([table])}], printer)
            else:
                self._show(_items(what, page), printer)
        seen = pages[0]['metadata'].get('resourceVersion')
        params = {'watch': 'true', 'resourceVersion': seen}
        if isinstance(what, Target):  # the version of an object may be too old to watch from
            params |= {'resourceVersion': '0', 'fieldSelector': f'metadata.name={what.name}'}
        else:
            params |= {'labelSelector': what.labels, 'fieldSelector': what.fields}
        path = what.known.resource.path(what.namespace)
        for line in self.session.http.lines(path, params, silence_s=None, **self.how):
            event = json.loads(line)
            kind = event['type']
            obj = event['object']
            if kind == 'ERROR':
                raise ApiError(obj)
            if kind != 'BOOKMARK' and not (kind == 'ADDED' and obj['metadata'].get('resourceVersion') == seen):
                self._show([obj], printer)

    def _show(self, objects: Sequence[Obj], printer: printers.TablePrinter) -> None:
        for obj in objects:
            if not self.as_table:
                self.format.print(obj)
            elif lines := printer.lines(_table(obj)):
                say('\n'.join(lines))


def _items(chosen: Chosen, page: Obj) -> list[Obj]:
    return chosen.items(page) if isinstance(chosen, Selection) else [page]


def _past(session: Session, options: dict[str, Any]) -> dict[str, str]:
    """The parameter for --as-of. Raises CommandError."""
    if not options['as_of']:
        return {}
    if options['watch'] or options['watch_only']:
        raise CommandError('--as-of cannot be combined with --watch')
    from kctl.verbs.lib import history  # noqa: PLC0415 — a plain `get` starts sooner

    past = {'asOf': history.moment(options['as_of'])}
    history.ask(session, 'timeline', {'since': '0s'})  # a server without a history would ignore the parameter
    return past


def _table(body: Obj) -> Obj:
    """Return a response as a Table. If the server sent none, build one of names and creation times."""
    if body.get('kind') == 'Table':
        return body
    items = body.get('items', [body])
    columns = [{'name': 'Name'}, {'name': 'Created At'}]
    rows = [
        {'cells': [i['metadata']['name'], i['metadata'].get('creationTimestamp')], 'object': i} for i in items or ()
    ]
    return {'kind': 'Table', 'metadata': body.get('metadata') or {}, 'columnDefinitions': columns, 'rows': rows}
