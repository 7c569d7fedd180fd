"""`kctl diff`: what `apply` would change, or what has changed in a namespace."""

from collections.abc import Iterator
from typing import Any

import click

from kclient.blocking.errors import CommandError
from kcore.meta.objects import Obj
from kctl.verbs import apply, diff_manifests
from kctl.verbs.lib import flags, writing
from kctl.verbs.lib.history import OUTPUT, STATUS, ask, field_lines, moment, show
from kctl.verbs.lib.session import Session, Verb, warn, with_session
from kctl.verbs.lib.targets import Target, choose
from kubeling.text.explanations import author, label, local_time


@click.command('diff', cls=Verb)
@with_session
@click.argument('args', nargs=-1, metavar='[TYPE[,TYPE] | TYPE/NAME]')
@click.option('--from', 'start', default='', help='An age (10m) or a time ("2026-01-31 14:00").')
@click.option('--to', 'end', default='', help='An age or a time; default: now.')
@click.option('-A', '--all-namespaces', is_flag=True, help='The whole cluster, with cluster-scoped objects.')
@STATUS
@OUTPUT
@flags.FILES
@flags.KUSTOMIZE
@flags.SELECTOR
@apply.SERVER_SIDE
@writing.FIELD_MANAGER
@click.option('--show-managed-fields', is_flag=True, help='With -f: compare managedFields too.')
def command(session: Session, args: tuple[str, ...], **options: Any) -> int:
    """Compare with manifests or with the past: `diff -f app.yaml`, `diff --from 10m`, `diff deploy --from 2h --to 1h`.

    With -f, the exit code is 0 if `apply` would change nothing, 1 if it would, and 2 after an error.
    KUBECTL_EXTERNAL_DIFF names another program than `diff`.
    """
    is_past = any(options[name] for name in ('start', 'end', 'all_namespaces', 'status', 'output')) or args
    if is_past and any(options[name] for name in ('files', 'selector', 'server_side', 'show_managed_fields')):
        raise CommandError('-f and its flags cannot be used with arguments, --from or its flags')
    if options['files']:
        return diff_manifests.compare(session, options)
    if not options['start']:
        raise CommandError('`kctl diff -f FILE` compares with a file, and `kctl diff --from 10m` with the past')
    _with_past(session, args, options)
    return 0


def _with_past(session: Session, args: tuple[str, ...], options: dict[str, Any]) -> None:
    targets = choose(session, {'args': args}, bare=True) if args else []
    names = [t.known.resource.qualified + (f'/{t.name}' if isinstance(t, Target) else '') for t in targets]
    params = {
        'from': moment(options['start']),
        'to': moment(options['end']),
        'status': str(options['status']).lower(),
        'namespace': '' if options['all_namespaces'] else session.namespace,
        'resources': ','.join(names),
    }
    answer = ask(session, 'diff', params)
    show(answer, options['output'], _item_lines(answer['items'], namespaces=options['all_namespaces']))
    if not answer['items']:
        warn(f'No changes between {local_time(answer["from"])} and {local_time(answer["to"])}.')
    if answer['more']:
        warn(f'Only the first {len(answer["items"])} objects are shown. Name a type, or choose a shorter period.')
    if answer['forbidden']:
        warn(f'Not compared, because you may not list them: {", ".join(answer["forbidden"])}.')


def _item_lines(items: list[Obj], *, namespaces: bool) -> Iterator[str]:
    for item in items:
        ref = item['object']
        place = f' in {ref["namespace"]}' if namespaces and 'namespace' in ref else ''
        yield f'{label(ref)}{place} {item["type"]}, by {author(item["author"])}'
        yield from field_lines(item['fields'])
