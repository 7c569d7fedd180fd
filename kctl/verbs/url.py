"""`kctl url`: a URL at which this machine and its browser reach a Service or an Ingress.

An Ingress is served on two ports of localhost. A Service gets a load balancer beside it, which all agents serve.
"""

import hashlib
from collections.abc import Iterator
from contextlib import closing, suppress
from pathlib import Path

import click

from kclient.blocking.errors import CommandError
from kclient.blocking.http import ANSWER_S
from kclient.errors import ApiError
from kcore import ports
from kcore.contracts import catchup
from kcore.contracts.balancer import CONDITION, entries_of, served_port
from kcore.contracts.ingress import INGRESSES, LOCALHOST_DOMAIN
from kcore.env import Env
from kcore.meta.gvk import SERVICES
from kcore.meta.objects import Obj, controller_of, get_condition, get_path, name_of, spec_of, uid_of
from kctl.verbs.lib.forwarding import has_container
from kctl.verbs.lib.session import GlobalFlags, Session, Verb, say, with_session
from kctl.verbs.lib.targets import Target, named
from kctl.verbs.lib.watching import states
from kubeling.cluster.directory.supervisors import data_of
from kubeling.cluster.settings.layout import Layout
from kubeling.cluster.settings.systems import IS_LINUX

WAIT_S = 30.0
FIRST_PORTS = range(18_080, 19_000, 100)
"""Where the ports of a Service's load balancer begin: at the first of these that no other program has."""
NAME_MAX = 63
ELSEWHERE = '`kctl port-forward` reaches it from here'


@click.command('url', cls=Verb)
@with_session
@click.argument('target')
def command(session: Session, target: str) -> None:
    """Print the URLs of a Service or an Ingress for this machine: `url web`, `url ingress/shop`.

    A Service has one for each TCP port, and an Ingress one for each host. Unless the Service is a load balancer, this
    creates the Service NAME-url for it, which is deleted with it.
    """
    say('\n'.join(urls(session, target)))


def of_example(kubeconfig: Path, name: str) -> str:
    """The URL of a Service in the namespace `default`. Raises CommandError, ApiError."""
    with closing(Session(GlobalFlags(str(kubeconfig), namespace='default'))) as session:
        return urls(session, name)[0]


def urls(session: Session, text: str) -> list[str]:
    """The URLs of `KIND/NAME`, or of the Service with this name, once they work. Raises CommandError, ApiError."""
    target = named(session, [text], default_kind='services')[0]
    if target.known.resource.kind not in {SERVICES.kind, INGRESSES.kind}:
        raise CommandError(f'{target.label} is neither a Service nor an Ingress; `kctl expose` creates a Service')
    obj = session.http.get(target.path)
    layout = _local_cluster(session)
    found = _of_service(session, target, obj) if obj['kind'] == SERVICES.kind else _of_ingress(session, target, layout)
    session.http.wait_for(catchup.CAUGHT_UP_PATH, {'timeout': f'{WAIT_S:f}s'}, within_s=WAIT_S + ANSWER_S)
    return found


def _local_cluster(session: Session) -> Layout:
    env = Env.real()
    data = data_of(session.flags.files(), session.flags.context, env)
    layout = data and IS_LINUX and not has_container(data) and Layout.load(data, env)
    if not (layout and layout.settings.nodes):
        raise CommandError(f'the cluster has no node with real pods on this machine; {ELSEWHERE}')
    return layout


def _of_service(session: Session, target: Target, service: Obj) -> list[str]:
    own = [port for port in spec_of(service).get('ports') or () if port['protocol'] == 'TCP']
    if not own:
        raise CommandError(f'{target.label} has no TCP port')
    numbers = [port['port'] for port in own]
    entries = []
    if spec_of(service).get('type') == 'LoadBalancer' and 'loadBalancerClass' not in spec_of(service):
        entries = entries_of(_assigned(session, target))
    if not entries:
        entries, numbers = _load_balancer_for(session, target, service, own)
    address = entries[0].get('ip') or entries[0]['hostname']
    return [f'{_scheme(port)}://{address}:{served_port(entries[0], n)}' for port, n in zip(own, numbers, strict=True)]


def _scheme(port: Obj) -> str:
    return 'https' if 'https' in (port.get('name'), port.get('appProtocol')) or port['port'] == 443 else 'http'


def _assigned(session: Session, target: Target) -> Obj:
    """A load balancer, once it has an address or has been refused one. Raises CommandError."""
    for service in filter(None, states(session, target, WAIT_S)):
        if entries_of(service) or get_condition(service, CONDITION):
            return service
    raise CommandError(f'{target.label} got no address within {WAIT_S:g} s; `kctl why {target.label}` says why')


def _load_balancer_for(session: Session, target: Target, service: Obj, own: list[Obj]) -> tuple[list[Obj], list[int]]:
    """Give a Service a load balancer with the same pods. Returns its addresses, and its port for each of `own`."""
    if not spec_of(service).get('selector'):
        raise CommandError(f'{target.label} has no selector; `kctl shell` reaches it')
    beside = Target(target.known, _name_beside(target.name), target.namespace)
    present = {}
    with suppress(ApiError):  # the apply below reports any other reason than its absence
        present = session.http.get(beside.path)
    if present and (controller_of(present) or {}).get('name') != target.name:
        raise CommandError(f'{beside.label} exists, and does not belong to {target.label}')
    earlier = [port['port'] for port in spec_of(present).get('ports') or ()][:1] if entries_of(present) else []
    for first in (*earlier, *FIRST_PORTS):  # a URL that was printed before stays
        numbers = [*range(first, first + len(own))]
        if not any(ports.is_taken(ports.spare_address(), number, 'TCP') for number in numbers):
            break
    options = {'fieldManager': 'kctl-url', 'force': 'true'}
    body = _manifest(beside.name, service, own, numbers)
    session.http.call('PATCH', beside.path, options, body, {'Content-Type': 'application/apply-patch+yaml'})
    session.http.wait_for(catchup.CAUGHT_UP_PATH, {'timeout': f'{WAIT_S:f}s'}, within_s=WAIT_S + ANSWER_S)
    assigned = _assigned(session, beside)
    if not entries_of(assigned):
        raise CommandError(f'{beside.label} gets no address: {(get_condition(assigned, CONDITION) or {})["message"]}')
    return entries_of(assigned), numbers


def _name_beside(name: str) -> str:
    if len(f'{name}-url') <= NAME_MAX:
        return f'{name}-url'
    return f'{name[: NAME_MAX - 12]}-{hashlib.sha256(name.encode()).hexdigest()[:7]}-url'


def _manifest(name: str, service: Obj, own: list[Obj], numbers: list[int]) -> Obj:
    owner = {
        'apiVersion': 'v1',
        'kind': 'Service',
        'name': name_of(service),
        'uid': uid_of(service),
        'controller': True,
    }
    kept = ('selector', 'sessionAffinity', 'publishNotReadyAddresses', 'ipFamilies', 'ipFamilyPolicy')
    return {
        'apiVersion': 'v1',
        'kind': 'Service',
        'metadata': {'name': name, 'ownerReferences': [owner]},
        'spec': {
            **{key: value for key, value in spec_of(service).items() if key in kept},
            'type': 'LoadBalancer',
            'allocateLoadBalancerNodePorts': False,
            'ports': [
                {'name': f'port-{port["port"]}', 'port': number, 'protocol': 'TCP', 'targetPort': port['targetPort']}
                for port, number in zip(own, numbers, strict=True)
            ],
        },
    }


def _of_ingress(session: Session, target: Target, layout: Layout) -> list[str]:
    if not layout.is_server:
        raise CommandError(f'only servers run the ingress; run this command on one, or {ELSEWHERE}')
    ingress = next(filter(entries_of, filter(None, states(session, target, WAIT_S))), None)
    if ingress is None:
        raise CommandError(f'{target.label} is not served after {WAIT_S:g} s; `kctl why {target.label}` says why')
    if entries_of(ingress)[0].get('ip') not in (entry.get('ip') for entry in _built_in_addresses(session)):
        raise CommandError(
            f"{target.label} belongs to another controller; ask for the URL of that controller's Service"
        )
    plain, secure = layout.ingress_ports
    for port in (plain, secure):
        if ports.is_taken('127.0.0.1', port, 'TCP'):
            raise CommandError(f"another program has the port {port}, which is the ingress's; stop that program")
    with_tls = {host for entry in spec_of(ingress).get('tls') or () for host in entry.get('hosts') or ()}
    found = (
        f'https://{_local_name(host)}:{secure}{path}'
        if host in with_tls
        else f'http://{_local_name(host)}:{plain}{path}'
        for host, path in _entrances(ingress)
    )
    return [*dict.fromkeys(found)]


def _built_in_addresses(session: Session) -> list[Obj]:
    try:
        return entries_of(session.http.get(SERVICES.path('kube-system', 'kubeling-ingress')))
    except ApiError as e:
        if e.code != 404:
            raise
        return []


def _entrances(ingress: Obj) -> Iterator[tuple[str, str]]:
    """Each host of an Ingress, with its shortest path that is no expression."""
    for rule in spec_of(ingress).get('rules') or [{}]:
        paths = (entry.get('path') or '/' for entry in get_path(rule, 'http.paths') or ())
        yield rule.get('host') or '', min((path.partition('(')[0] or '/' for path in paths), key=len, default='/')


def _local_name(host: str) -> str:
    """The name by which browsers and curl find localhost, and the ingress finds the host."""
    name = host.replace('*', 'www')
    return name if f'.{name}'.endswith(LOCALHOST_DOMAIN) else f'{name}{LOCALHOST_DOMAIN}'.lstrip('.')
