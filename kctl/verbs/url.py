"""`kctl url`: a URL at which this machine and its browser reach a Service or an Ingress.

An Ingress is served on two ports of localhost. Each port of a Service gets a port of 127.0.0.1, which all agents of the
machine serve. No object of the cluster changes for that; see `kubeling.cluster.directory.urls`.
"""

import re
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import click

from kclient.blocking.errors import CommandError
from kclient.blocking.http import ANSWER_S
from kclient.errors import ApiError
from kcore import ports
from kcore.contracts import catchup
from kcore.contracts.balancer import entries_of
from kcore.contracts.ingress import INGRESSES, LOCALHOST_DOMAIN, is_managed
from kcore.contracts.urls import URL_ADDRESS, tcp_ports
from kcore.env import Env
from kcore.meta.gvk import ENDPOINTSLICES, SERVICES
from kcore.meta.objects import Obj, get_path, spec_of
from kctl.verbs.lib.forwarding import has_container
from kctl.verbs.lib.session import GlobalFlags, Session, Verb, say, warn, with_session
from kctl.verbs.lib.targets import Target, named
from kctl.verbs.lib.watching import states
from kubeling.cluster.directory.supervisors import data_of
from kubeling.cluster.directory.urls import assign, await_agents
from kubeling.cluster.errors import ClusterError
from kubeling.cluster.settings.layout import Layout
from kubeling.cluster.settings.systems import IS_LINUX

WAIT_S = 30.0
ELSEWHERE = '`kctl port-forward` reaches it from here'
SCHEMES = {
    **dict.fromkeys(('https', 'wss', 'websecure'), 'https'),
    **dict.fromkeys(('http', 'ws', 'h2c', 'http2', 'grpc'), 'http'),
    **dict.fromkeys(('postgresql', 'postgres'), 'postgresql'),
    **dict.fromkeys(('mongodb', 'mongo'), 'mongodb'),
    **{name: name for name in ('redis', 'mysql', 'amqp', 'mqtt', 'nats', 'kafka', 'dns', 'smtp', 'ssh', 'ldap')},
}
"""The scheme of a port by its `appProtocol`, or by its name, which may also be `tcp-redis` or `https-admin`."""
USUAL_SCHEMES = {
    **dict.fromkeys((443, 6443, 8443, 9443), 'https'),
    1883: 'mqtt',
    3306: 'mysql',
    4222: 'nats',
    5432: 'postgresql',
    5672: 'amqp',
    6379: 'redis',
    27017: 'mongodb',
}
"""The scheme of a port that names no protocol, by its number."""


@click.command('url', cls=Verb)
@with_session
@click.argument('target')
def command(session: Session, target: str) -> None:
    """Print the URLs of a Service or an Ingress for this machine: `url web`, `url ingress/shop`.

    A Service has one for each TCP port, and an Ingress one for each host. A Service's URL follows its changes, and
    stays the same when it is installed again or the cluster restarts.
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
    if obj['kind'] == SERVICES.kind:
        return _of_service(session, target, obj, layout)
    found = _of_ingress(session, target, layout)
    _catch_up(session, layout)
    return found


def _catch_up(session: Session, layout: Layout) -> None:
    if not layout.settings.is_upstream:  # its API server does not know the question
        session.http.wait_for(catchup.CAUGHT_UP_PATH, {'timeout': f'{WAIT_S:f}s'}, within_s=WAIT_S + ANSWER_S)


def _local_cluster(session: Session) -> Layout:
    env = Env.real()
    data = data_of(session.flags.files(), session.flags.context, env)
    layout = data and (IS_LINUX or has_container(data)) and Layout.load(data, env)
    if not (layout and layout.settings.nodes):
        raise CommandError(f'the cluster has no node with real pods on this machine; {ELSEWHERE}')
    return layout


def _of_service(session: Session, target: Target, service: Obj, layout: Layout) -> list[str]:
    if spec_of(service).get('type') == 'ExternalName':
        raise CommandError(f'{target.label} is only another name for {spec_of(service)["externalName"]}')
    own = tcp_ports(service)
    if not own:
        raise CommandError(f'{target.label} has no TCP port')
    env = Env.real()
    try:
        numbers = assign(layout, service, env)
        _catch_up(session, layout)
        await_agents(layout, numbers, env)
    except (ClusterError, OSError) as e:
        raise CommandError(f'{target.label} gets no URL: {str(e).removesuffix(".")}') from e
    if not is_managed(service):  # the ingress serves its own Services without endpoints
        _warn_of_missing_pods(session, target, service)
    return [f'{_scheme(port)}://{URL_ADDRESS}:{number}' for port, number in zip(own, numbers, strict=True)]


def _scheme(port: Obj) -> str:
    """The scheme that a port declares, or that its name or number suggests. Most other ports speak HTTP."""
    declared = port.get('appProtocol', '').rpartition('/')[2].lower()
    if re.fullmatch('[a-z][a-z0-9.-]*', declared):
        return SCHEMES.get(declared, declared)
    for name in (port.get('name', ''), str(port['targetPort'])):
        words = [word for word in name.split('-') if word != 'tcp']
        for word in words:
            if word in SCHEMES and (len(words) == 1 or word in {'http', 'https'}):  # `redis-metrics` is not Redis
                return SCHEMES[word]
    return USUAL_SCHEMES.get(port['port']) or USUAL_SCHEMES.get(port['targetPort'], 'http')


def _warn_of_missing_pods(session: Session, target: Target, service: Obj) -> None:
    selector = {'labelSelector': f'kubernetes.io/service-name={target.name}'}
    served = {
        port.get('name', '')
        for piece in session.http.get(ENDPOINTSLICES.path(target.namespace), selector)['items']
        if any(get_path(endpoint, 'conditions.ready') is not False for endpoint in piece.get('endpoints') or ())
        for port in piece.get('ports') or ()
    }
    idle = ', '.join(str(port['port']) for port in tcp_ports(service) if port.get('name', '') not in served)
    if idle:
        warn(f'Warning: no ready pod serves port {idle} of {target.label}; `kctl why {target.label}` says why')


def _of_ingress(session: Session, target: Target, layout: Layout) -> list[str]:
    if has_container(layout.data):
        raise CommandError('the ingress is in a container; `kctl cluster restart --publish 8080:80` leads there')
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
