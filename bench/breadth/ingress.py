"""The two proxies of `bench ingress`, for a fixed number of requests. The CPU time is that of the proxy alone."""

import shutil
import subprocess
import tempfile
from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path

from bench import ingress
from bench.breadth.rows import NoPeer, Row, command, cpu_of, sizes
from bench.common import Settings
from bench.control_plane.wires import WrongAnswer
from bench.proxy import process
from bench.ratios import FACTOR, SMALLER

REQUESTS = 4000
CONNECTIONS = 10
ROUTES = 500


def _load(
    pid: int,
    address: str,
    requests: int,
    *,
    connections: int = CONNECTIONS,
    scheme: str = 'http',
    path: str = ingress.PATH,
) -> float:
    def work() -> None:
        flags = ('--h1', f'-n{requests}', f'-c{connections}', f'-H:authority: {ingress.HOST}')
        report = command('h2load', *flags, *ingress.request(scheme, address, path)).decode()
        if f' {requests} succeeded' not in report:
            raise WrongAnswer(f'not all requests to {address} have succeeded:\n{report}')

    return cpu_of(work, [pid])


def _many_routes() -> Iterator[Row]:
    """Ten times the requests to a table with ten times the paths. Equal costs of a request give the ratio 1."""
    with (
        process(partial(ingress.proxy, ingress.SEVERAL, routes=ROUTES)) as larger,
        process(partial(ingress.proxy, ingress.SPARE, routes=ROUTES // FACTOR)) as smaller,
    ):
        yield Row(
            f'requests to 100 hosts with {ROUTES} paths each',
            partial(_load, larger, ingress.SEVERAL, REQUESTS),
            lambda: FACTOR * _load(smaller, ingress.SPARE, REQUESTS // FACTOR),
            SMALLER,
        )


def rows(settings: Settings) -> Iterator[Row]:
    if missing := [name for name in ('nginx', 'h2load') if not shutil.which(name)]:
        raise NoPeer(f'it needs {", ".join(missing)}')
    version = subprocess.check_output(['nginx', '-v'], stderr=subprocess.STDOUT, text=True).split('/')[1].split()[0]
    with tempfile.TemporaryDirectory() as folder, ingress.proxies(Path(folder)) as (ours, theirs, _):

        def row(name: str, load: Callable[[int, str], float]) -> Row:
            works = partial(load, ours, ingress.OURS), partial(load, theirs, ingress.NGINX)
            return Row(name, *works, f'nginx {version}', None)

        for scheme, label in (('http', 'HTTP'), ('https', 'TLS')):
            for size, path, count in sizes(
                settings, ('512 bytes', ingress.PATH, REQUESTS), ('1 MB', ingress.LARGE_PATH, 100)
            ):
                yield row(f'{label}, responses of {size}', partial(_load, requests=count, scheme=scheme, path=path))
            yield row(f'{label}, new connections', partial(_load, requests=300, connections=300, scheme=scheme))
        yield from _many_routes()
