"""`kctl top`: what nodes, pods and containers use, as metrics.k8s.io says.

Source of columns and units: kubectl pkg/metricsutil/metrics_printer.go.
"""

from collections.abc import Iterable, Mapping
from typing import Any

import click

from kclient.blocking.errors import CommandError
from kclient.errors import ApiError
from kcore.columns import aligned
from kcore.meta import quantity
from kcore.meta.objects import Obj, status_of
from kctl.verbs.lib.session import Family, Session, Verb, say, warn, with_session

Use = Mapping[str, int]

METRICS = '/apis/metrics.k8s.io/v1beta1'
MIB = 1 << 20
SORTS = click.Choice(['cpu', 'memory'])


@click.group('top', cls=Family, aliases={'nodes': 'node', 'no': 'node', 'pods': 'pod', 'po': 'pod'})
def command() -> None:
    """Show the use of CPU and memory: `top node`, `top pod --containers`."""


@command.command('node', cls=Verb)
@with_session
@click.argument('name', default='')
@click.option('-l', '--selector', default='', help='Label selector.')
@click.option('--sort-by', type=SORTS, help='Sort by usage, highest first.')
@click.option('--no-headers', is_flag=True, help='Print no header line.')
def node(session: Session, name: str, **options: Any) -> None:
    """Show the CPU and memory use of nodes. Percentages refer to a node's allocatable resources."""
    items = _ask(session, f'{METRICS}/nodes', name, options['selector'])
    nodes = session.items(session.catalog.find('nodes'), labels=options['selector'])
    allocatable = {n['metadata']['name']: status_of(n).get('allocatable') or {} for n in nodes}
    used = _sorted([(i['metadata']['name'], _use([i['usage']])) for i in items], options['sort_by'])
    rows = [_node_row(who, use, allocatable.get(who, {})) for who, use in used]
    silent = [] if name else sorted(allocatable.keys() - {who for who, _ in used})
    rows += [[who, *['<unknown>'] * 4] for who in silent]
    header = [] if options['no_headers'] else [['NAME', 'CPU(cores)', 'CPU(%)', 'MEMORY(bytes)', 'MEMORY(%)']]
    say(aligned([[*row, ''] for row in (*header, *rows)]))


def _node_row(name: str, use: Use, allocatable: Obj) -> list[str]:
    cpu, memory = _shown(use)
    return [
        name,
        cpu,
        _share(use['cpu'], allocatable.get('cpu')),
        memory,
        _share(use['memory'], allocatable.get('memory')),
    ]


def _share(used: int, of: str | None) -> str:
    """The usage as a percentage of the quantity `of`. used: in thousandths."""
    return f'{used * 100 // max(1, quantity.milli(of))}%' if of else '<unknown>'


@command.command('pod', cls=Verb)
@with_session
@click.argument('name', default='')
@click.option('-l', '--selector', default='', help='Label selector.')
@click.option('-A', '--all-namespaces', is_flag=True, help='Select in all namespaces.')
@click.option('--containers', is_flag=True, help='One line for each container.')
@click.option('--sort-by', type=SORTS, help='Sort by usage, highest first.')
@click.option('--sum', 'sum_', is_flag=True, help='Add the sum of all.')
@click.option('--no-headers', is_flag=True, help='Print no header line.')
def pod(session: Session, name: str, **options: Any) -> None:
    """Show the CPU and memory use of pods."""
    wide = options['all_namespaces']
    parts = options['containers']
    where = '' if wide else f'/namespaces/{session.namespace}'
    items = _ask(session, f'{METRICS}{where}/pods', name, options['selector'])
    if not items:
        warn('No resources found' if wide else f'No resources found in {session.namespace} namespace.')
        return
    used = _sorted([(i, _use(c['usage'] for c in i['containers'])) for i in items], options['sort_by'])
    rows = [row for item, use in used for row in _pod_rows(item, use, split=parts)]
    if options['sum_']:
        total = {k: sum(use[k] for _, use in used) for k in ('cpu', 'memory')}
        blank = ['', ''] if parts else ['']
        rows += [['', *blank, '________', '________'], ['', *blank, *_shown(total)]]
    header = ['NAMESPACE', *(['POD', 'NAME'] if parts else ['NAME']), 'CPU(cores)', 'MEMORY(bytes)']
    shown = rows if options['no_headers'] else [header, *rows]
    first_column = 0 if wide else 1
    say(aligned([[*row[first_column:], ''] for row in shown]))


def _pod_rows(item: Obj, use: Use, *, split: bool) -> list[list[str]]:
    who = [item['metadata'].get('namespace', ''), item['metadata']['name']]
    if not split:
        return [[*who, *_shown(use)]]
    return [[*who, c['name'], *_shown(_use([c['usage']]))] for c in item['containers']]


def _ask(session: Session, path: str, name: str, selector: str) -> list[Obj]:
    """Fetch metrics from metrics.k8s.io. Raises CommandError, ApiError."""
    if name and selector:
        raise CommandError('only one of NAME or selector can be provided')
    try:
        if name:
            return [session.http.get(f'{path}/{name}')]
        found: list[Obj] = session.http.get(path, {'labelSelector': selector}).get('items') or []
    except ApiError as e:
        if e.code == 404 and not name:
            raise CommandError('Metrics API not available') from None
        raise
    return found


def _use(usages: Iterable[Obj]) -> Use:
    """The total usage, in thousandths of cores and of bytes."""
    listed = list(usages)
    return {k: sum(quantity.milli(u.get(k) or 0) for u in listed) for k in ('cpu', 'memory')}


def _shown(use: Use) -> list[str]:
    return [f'{use["cpu"]}m', f'{use["memory"] // 1000 // MIB}Mi']


def _sorted(used: list[tuple[Any, Use]], by: str | None) -> list[tuple[Any, Use]]:
    """Sort by usage, highest first. Without `by`, the server's order stays."""
    return sorted(used, key=lambda u: -u[1][by]) if by else used
