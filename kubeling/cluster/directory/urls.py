"""The ports of 127.0.0.1 that a cluster has given to its Services. They are in a file that the machine's agents read.

A port that was given to a Service leads to that Service or nowhere. It goes with the Service's name, so it outlives a
reinstall and a restart. The file is in no backup: a copy of the cluster gives out other ports. All clusters of a user
take their ports in turn, so that a port which has fallen out of use is given again only after all others of PORTS.

The functions raise ClusterError and OSError.
"""

import contextlib
import os
import socket
import threading
from collections.abc import Collection, Iterator

from kcore import filelocks, ports
from kcore.contracts.urls import URL_ADDRESS, ServiceUrl, from_state, tcp_ports, to_state
from kcore.env import Env
from kcore.folders import user_folder
from kcore.meta.objects import Obj, key_of
from kcore.statefile import Damaged, read_state, write_state
from kubeling.cluster.errors import ClusterError
from kubeling.cluster.settings.layout import CONTAINER_FILE, Layout

PORTS = range(21_100, 26_000)
"""They lie above the shifted ports of load balancers, and below test clusters, node ports and ephemeral ports."""
URLS_MAX = 1_000
"""The most URLs of a cluster on one machine. Beyond it, the one that was not asked for the longest ends."""
SPARE_PORTS = 16
"""How many new URLs a cluster in a container can give out in one run. An engine publishes ports only at the start."""
TAKEN_S = 5.0
"""How long the agents may need to take a new port."""
TAKEN_LOOK_S = 0.05


def assign(layout: Layout, service: Obj, env: Env) -> list[int]:
    """The port of the machine for each TCP port of a Service. One that another program has taken is replaced."""
    key = key_of(service)
    wanted = tcp_ports(service)
    if len(wanted) > URLS_MAX:
        raise ClusterError(f'a cluster has at most {URLS_MAX} URLs, and Service {key} has {len(wanted)} TCP ports.')
    in_container = env.disk.exists(layout.data / CONTAINER_FILE)
    with _edited(layout, env) as urls:
        own = [url for url in urls if url.service == key]
        if not in_container:  # there, the engine has the ports
            for lost in (url for url in own if ports.is_taken(URL_ADDRESS, url.port, 'TCP')):
                urls.remove(lost)
        found = []
        for port in wanted:
            url = next((url for url in own if url in urls and url.port_of(service) is port), None)
            url = url or (_spare(urls) if in_container else ServiceUrl(_next_port(urls, env)))
            urls[:] = [other for other in urls if other != url]
            urls.append(ServiceUrl(url.port, key, port.get('name', ''), port['port']))
            found.append(url.port)
        del urls[:-URLS_MAX]
        return found


def await_agents(layout: Layout, given: Collection[int], env: Env) -> None:
    """Wait until the agents have taken these ports. Those of a container are the engine's from the start."""
    deadline = env.clock.monotonic() + TAKEN_S
    while not env.disk.exists(layout.data / CONTAINER_FILE) and any(map(_is_free, given)):
        if env.clock.monotonic() >= deadline:
            raise ClusterError(
                'no node agent of this machine serves it. `kctl cluster status` shows whether one runs; '
                'those of an earlier release need a restart.'
            )
        threading.Event().wait(TAKEN_LOOK_S)


def give_up_taken(layout: Layout, env: Env) -> None:
    """End the URLs whose ports were taken while the cluster was down. Another cluster's agents would share them."""
    with _edited(layout, env) as urls:
        urls[:] = [url for url in urls if _is_free(url.port)]


def ports_for_container(layout: Layout, env: Env) -> list[int]:
    """The ports that the engine must publish: those of all URLs, and spare ones."""
    with _edited(layout, env) as urls:
        for _ in range(SPARE_PORTS - sum(not url.service for url in urls)):
            urls.append(ServiceUrl(_next_port(urls, env)))
        return [url.port for url in urls]


@contextlib.contextmanager
def _edited(layout: Layout, env: Env) -> Iterator[list[ServiceUrl]]:
    """Yield the URLs, the last asked for at the end, and save what the block makes of the list."""
    with filelocks.locked(layout.data, os.O_RDONLY):
        try:
            before = from_state(read_state(env.disk, layout.url_file))
        except FileNotFoundError:
            before = []
        except Damaged as e:
            raise ClusterError(f'{e}; remove {layout.url_file}, and ask for new URLs.') from None
        urls = [*before]
        yield urls
        if urls != before:
            write_state(env.disk, layout.url_file, to_state(urls))


def _spare(urls: Collection[ServiceUrl]) -> ServiceUrl:
    spare = next((url for url in urls if not url.service), None)
    if spare is None:
        raise ClusterError(
            f"the cluster's container has no port left for a URL; `kctl cluster restart` publishes {SPARE_PORTS} more."
        )
    return spare


def _is_free(port: int) -> bool:
    return not ports.bind_error(socket.SOCK_STREAM, URL_ADDRESS, port)


def _next_port(urls: Collection[ServiceUrl], env: Env) -> int:
    """The first free port after the one that any cluster of this user has got last."""
    own = {url.port for url in urls}
    with _turn(env) as turn:
        for _ in PORTS:
            turn['index'] = (turn['index'] + 1) % len(PORTS)
            port = PORTS[turn['index']]
            if port not in own and _is_free(port):
                return port
    raise ClusterError(f'no port from {PORTS[0]} to {PORTS[-1]} is free for a URL.')


@contextlib.contextmanager
def _turn(env: Env) -> Iterator[dict[str, int]]:
    """Yield the user's place in PORTS. It begins at random, away from that of other users.

    A user without a writable home, as in many containers, begins at random each time.
    """
    turn = {'index': env.rng.randrange(len(PORTS))}
    with contextlib.ExitStack() as stack:
        with contextlib.suppress(OSError, RuntimeError):
            folder = user_folder('XDG_DATA_HOME', '.local/share') / 'urls'
            env.disk.mkdir(folder)
            stack.enter_context(filelocks.locked(folder / 'lock'))
            stack.callback(write_state, env.disk, folder / 'turn.json', turn)
            with contextlib.suppress(Damaged):
                turn |= read_state(env.disk, folder / 'turn.json')
        yield turn
