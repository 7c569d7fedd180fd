"""`kctl create service` and `kctl create ingress`.

Source: kubectl pkg/cmd/create/create_service.go, create_ingress.go.
"""

import re

import click

from kclient.blocking.errors import CommandError
from kcore.meta import names
from kcore.meta.gvk import SERVICES, Resource
from kcore.meta.objects import Obj
from kctl.verbs.create.form import Request, form
from kctl.verbs.lib import flags, values
from kctl.verbs.lib.session import Family

_TCP = click.option('--tcp', 'ports', multiple=True, callback=flags.listed, help='PORT[:TARGET-PORT]; may be repeated.')
_RULE = re.compile(
    r'(?P<host>[\w*.-]*)(?P<path>/[^=,]*)=(?P<backend>[\w-]+:[\w-]+)(?P<tls>,tls(?:=(?P<secret>[\w.-]*))?)?', re.ASCII
)


def _service(request: Request, kind: str, **more: str) -> Obj:
    if not (request.options['ports'] or kind == 'ExternalName' or more.get('clusterIP') == 'None'):
        raise CommandError('at least one tcp port specifier must be provided')
    node_port = values.given({'nodePort': request.options.get('node_port')})
    ports = [_port(text) | node_port for text in request.options['ports']]
    labels = {'app': request.name}
    spec = values.given({'type': kind, 'selector': labels, 'ports': ports, **more})
    return {'metadata': {'labels': labels}, 'spec': spec, 'status': {'loadBalancer': {}}}


def _port(text: str) -> Obj:
    number, *targets = map(values.int_or_string, text.split(':'))
    if not isinstance(number, int):
        raise CommandError(f'invalid port "{number}": a number is expected')
    target = targets[0] if targets else number
    if complaints := names.port_number(target) if isinstance(target, int) else names.port_name(target):
        raise CommandError(','.join(complaints))
    return {'name': text.replace(':', '-'), 'port': number, 'protocol': 'TCP', 'targetPort': target}


@form('clusterip', SERVICES)
@_TCP
@click.option('--clusterip', default='', help='Its address. None makes a headless Service.')
def cluster_ip(request: Request) -> Obj:
    """Create a Service of the type ClusterIP: `create service clusterip web --tcp=80:8080`."""
    return _service(request, 'ClusterIP', clusterIP=request.options['clusterip'])


@form('nodeport', SERVICES)
@_TCP
@click.option('--node-port', type=int, default=0, help='The port on each node.')
def node_port(request: Request) -> Obj:
    """Create a Service of the type NodePort."""
    return _service(request, 'NodePort')


@form('loadbalancer', SERVICES)
@_TCP
def load_balancer(request: Request) -> Obj:
    """Create a Service of the type LoadBalancer."""
    return _service(request, 'LoadBalancer')


@form('externalname', SERVICES)
@_TCP
@click.option('--external-name', required=True, help='The DNS name that it stands for.')
def external_name(request: Request) -> Obj:
    """Create a Service of the type ExternalName."""
    name = request.options['external_name']
    if names.dns_subdomain(name):
        raise CommandError(f'invalid service external name {name}')
    return _service(request, 'ExternalName', externalName=name)


@form('ingress', Resource('networking.k8s.io', 'v1', 'ingresses', 'Ingress'))
@click.option('--rule', 'rules', multiple=True, help='HOST/PATH[*]=SERVICE:PORT[,tls[=SECRET]]; may be repeated.')
@click.option('--class', 'class_name', default='', help='Name of the IngressClass.')
@click.option('--default-backend', default='', help='SERVICE:PORT for the requests that no rule matches.')
@click.option('--annotation', 'annotations', multiple=True, help='key=value; may be repeated.')
def ingress(request: Request) -> Obj:
    """Create an Ingress: `create ingress web --rule="example.test/*=web:80"`."""
    options = request.options
    default = options['default_backend']
    if not (default or options['rules']):
        raise CommandError('an ingress needs --default-backend or a --rule')
    if default and default.count(':') != 1:
        raise CommandError('default-backend should be in format servicename:serviceport')
    paths: dict[str, list[Obj]] = {}
    secrets: dict[str, str] = {}
    for text in options['rules']:
        rule = _RULE.fullmatch(text)
        if rule is None:
            raise CommandError(
                f'rule {text} is invalid and should be in format host/path=svcname:svcport[,tls[=secret]]'
            )
        kind = 'Prefix' if rule['path'].endswith('*') else 'Exact'
        path = {'path': rule['path'].removesuffix('*'), 'pathType': kind, 'backend': _backend(rule['backend'])}
        paths.setdefault(rule['host'], []).append(path)
        if rule['tls']:
            secrets.setdefault(rule['host'], rule['secret'] or '')
    spec = {
        'ingressClassName': options['class_name'],
        'defaultBackend': default and _backend(default),
        'rules': [values.given({'host': host, 'http': {'paths': each}}) for host, each in paths.items()],
        'tls': _tls(secrets),
    }
    annotations = dict(values.pair(text, 'annotation') for text in options['annotations'])
    meta = values.given({'annotations': annotations})
    return {'metadata': meta, 'spec': values.given(spec), 'status': {'loadBalancer': {}}}


def _backend(text: str) -> Obj:
    service, _, port_text = text.partition(':')
    port = values.int_or_string(port_text)
    return {'service': {'name': service, 'port': {'number' if isinstance(port, int) else 'name': port}}}


def _tls(secret_by_host: dict[str, str]) -> list[Obj]:
    """One entry for each Secret, with its hosts."""
    hosts: dict[str, list[str]] = {}
    for host, secret in secret_by_host.items():
        hosts.setdefault(secret, []).extend([host] if host else [])
    return [entry for secret, each in hosts.items() if (entry := values.given({'hosts': each, 'secretName': secret}))]


COMMANDS = (
    Family('service', [cluster_ip, node_port, load_balancer, external_name], help='Create a Service.'),
    ingress,
)
