"""`kctl expose`: a Service for the pods of a workload.

Source: kubectl pkg/cmd/expose/expose.go, pkg/polymorphichelpers (MapBasedSelectorForObject, PortsForObject).
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import click

from kcore.meta.objects import Obj, spec_of
from kctl.verbs.lib import manifests
from kctl.verbs.lib.errors import CliError
from kctl.verbs.lib.making import DRY_RUN, create
from kctl.verbs.lib.session import Session, Verb, with_session
from kctl.verbs.lib.targets import named


@click.command('expose', cls=Verb)
@with_session
@click.argument('args', nargs=-1)
@click.option('--port', type=int, help="Port of the Service; the containers' by default.")
@click.option('--target-port', default='', help='Port of the containers, or its name.')
@click.option('--protocol', default='')
@click.option('--name', default='', help="Name of the Service; the workload's by default.")
@click.option('--type', 'kind', default='', type=click.Choice(['', 'ClusterIP', 'NodePort', 'LoadBalancer']))
@DRY_RUN
@click.option('-o', '--output', default='')
def command(session: Session, **options: Any) -> int:
    """Make a Service: `expose deployment web --port=80 --target-port=8080`."""
    found = []
    for target in named(session, options['args']):
        obj = session.http.get(target.path)
        selector = _selector(obj)
        if not selector:
            raise CliError(f'cannot expose {target.label}: it selects no pods by labels')
        spec: Obj = {'selector': selector, 'ports': _ports(obj, options)}
        if options['kind']:
            spec['type'] = options['kind']
        meta = {'name': options['name'] or target.name, 'labels': obj['metadata'].get('labels') or {}}
        service = {'apiVersion': 'v1', 'kind': 'Service', 'metadata': meta, 'spec': spec}
        found.append(manifests.Manifest(service, ''))
    return create(session, found, options, 'exposed')


def _selector(obj: Obj) -> Obj:
    spec = spec_of(obj)
    selector: Obj = spec.get('selector') or {}
    if obj['kind'] == 'Pod':
        return obj['metadata'].get('labels') or {}
    if 'matchExpressions' in selector:
        raise CliError("couldn't convert expressions to a map-based selector")
    return dict(selector.get('matchLabels', selector))


def _ports(obj: Obj, options: dict[str, Any]) -> list[Obj]:
    """Those asked for, else those that the containers name. Raises CliError."""
    if options['port']:
        target = options['target_port'] or str(options['port'])
        port = {'port': options['port'], 'targetPort': int(target) if target.isdigit() else target}
        return [{**port, 'protocol': options['protocol'] or 'TCP'}]
    found = [{'port': number, 'targetPort': number, 'protocol': protocol} for number, protocol in _declared(obj)]
    if not found:
        raise CliError("couldn't find port via --port flag or introspection")
    return [{**port, 'name': f'port-{n}'} for n, port in enumerate(found, 1)] if len(found) > 1 else found


def _declared(obj: Obj) -> Iterator[tuple[int, str]]:
    spec = spec_of(obj)
    for port in spec.get('ports') or ():  # of a Service
        yield port['port'], port.get('protocol') or 'TCP'
    template = spec if obj['kind'] == 'Pod' else spec_of(spec.get('template') or {})
    for container in template.get('containers') or ():
        for port in container.get('ports') or ():
            yield port['containerPort'], port.get('protocol') or 'TCP'
