"""`kctl expose`: a Service for the pods of a workload.

Source: kubectl pkg/cmd/expose/expose.go, pkg/polymorphichelpers (MapBasedSelectorForObject, PortsForObject).
"""

from collections.abc import Iterator
from typing import Any

import click

from kclient.blocking.errors import CommandError
from kcore.meta.gvk import SERVICES
from kcore.meta.objects import Obj, spec_of
from kctl.verbs.lib import flags, values, writing
from kctl.verbs.lib.making import OVERRIDES, SAVE_CONFIG, create, overridden, typed
from kctl.verbs.lib.session import Session, Verb, with_session
from kctl.verbs.lib.targets import objects

KINDS = ('Pod', 'Service', 'ReplicationController', 'Deployment', 'ReplicaSet', 'StatefulSet', 'DaemonSet')


@click.command('expose', cls=Verb)
@with_session
@flags.ARGS
@flags.FILES
@click.option('--port', type=int, help="Port of the Service; the containers' by default.")
@click.option('--target-port', default='', help='Port of the containers, or its name.')
@click.option('--protocol', default='', help='TCP, UDP or SCTP.')
@click.option('--name', default='', help="Name of the Service; the workload's by default.")
@click.option('--type', 'kind', default='', help='ClusterIP, NodePort or LoadBalancer.')
@click.option('--cluster-ip', default='', help='None makes a headless Service.')
@click.option('--selector', 'pods', default='', help="a=b,c=d; the workload's by default.")
@click.option('-l', '--labels', default='', help="Of the Service; the workload's by default.")
@OVERRIDES
@SAVE_CONFIG
@writing.FIELD_MANAGER
@writing.DRY_RUN
@writing.OUTPUT
def command(session: Session, **options: Any) -> None:
    """Make a Service: `expose deployment web --port=80 --target-port=8080`."""
    writer = writing.Writer(session, options, 'kctl-expose')
    for target, obj in objects(session, options, read=not options['files']):
        with session.going_on():
            if obj['kind'] not in KINDS:
                raise CommandError(f'cannot expose a {obj["kind"]}')
            selector = values.pairs(options['pods']) or _selector(obj)
            if not selector:
                raise CommandError(f'cannot expose {target.label}: it selects no pods by labels; --selector names some')
            spec = {'selector': selector, 'ports': _ports(obj, options)}
            spec = values.given(spec | {'type': options['kind'], 'clusterIP': options['cluster_ip']})
            labels = values.pairs(options['labels']) or obj['metadata'].get('labels')
            meta = values.given({'labels': labels})
            if target.namespace != session.namespace:
                meta['namespace'] = target.namespace
            fields = {'metadata': meta, 'spec': spec, 'status': {'loadBalancer': {}}}
            service = overridden(typed(session, SERVICES, options['name'] or target.name, fields), options)
            writer.report(create(session, writer, SERVICES, service, save_config=options['save_config']), 'exposed')


def _selector(obj: Obj) -> Obj:
    selector: Obj = spec_of(obj).get('selector') or {}
    if obj['kind'] == 'Pod':
        return obj['metadata'].get('labels') or {}
    if 'matchExpressions' in selector:
        raise CommandError("couldn't convert expressions to a map-based selector")
    return dict(selector.get('matchLabels', selector))


def _ports(obj: Obj, options: dict[str, Any]) -> list[Obj]:
    """The Service's ports: the one asked for, else the containers', each with its declared protocols.

    Raises CommandError.
    """
    declared: dict[int, list[str]] = {}
    for number, protocol in dict.fromkeys(_declared(obj)):
        declared.setdefault(number, []).append(protocol)
    numbers = list(declared) if options['port'] is None else [options['port']]
    if not numbers and options['cluster_ip'] != 'None':
        raise CommandError("couldn't find port via --port flag or introspection")
    target = options['target_port']
    ports = []
    for n, number in enumerate(numbers, 1):
        protocols = [options['protocol']] if options['protocol'] else declared.get(number, ['TCP'])
        for protocol in protocols:
            if len(protocols) > 1:
                name = f'port-{n}-{protocol.lower()}'
            elif len(numbers) > 1:
                name = f'port-{n}'
            else:
                name = ''
            to = values.int_or_string(target) or number
            ports.append(values.given({'name': name, 'port': number, 'protocol': protocol, 'targetPort': to}))
    return ports


def _declared(obj: Obj) -> Iterator[tuple[int, str]]:
    spec = spec_of(obj)
    for port in spec.get('ports') or ():  # of a Service
        yield port['port'], port.get('protocol') or 'TCP'
    template = spec if obj['kind'] == 'Pod' else spec_of(spec.get('template') or {})
    for container in template.get('containers') or ():
        for port in container.get('ports') or ():
            yield port['containerPort'], port.get('protocol') or 'TCP'
