"""The ingress proxy beside nginx as a reverse proxy: requests per second, p99 and CPU time per request.

Each proxy has one process on one core. Load and backend (nginx, 512 bytes) share the other cores. Requests carry a
browser's headers, and both proxies add the same X-Forwarded headers. The table has 100 hosts with 5 paths each.
Cases: `plain` and `tls` repeat one GET; `varied` changes its path and a header; `post` sends 100 bytes;
`http2` has 10 streams on each connection; in `processes` nothing is pinned.
"""

import contextlib
import gc
import os
import random
import shutil
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from multiprocessing.connection import Connection
from pathlib import Path

from bench.common import Settings, now, percentile
from bench.figures import Figures, emit
from bench.proxy import process, used_us
from kcore.env.openfiles import raise_open_files
from kcore.process import GC_THRESHOLDS
from kingress.dial import from_host
from kingress.proxy.pool import BackendPool
from kingress.proxy.server import ProxyServer
from kingress.routing import certificates
from kingress.routing.nginx import NginxCheck
from kingress.routing.table import Backend, HostRules, PortSite, RoutingRule, RuleLimits
from tests.lab import progress
from tests.lab.waiting import until_sync

BACKEND, OURS, NGINX, SEVERAL, SPARE = (f'127.241.{os.getpid() % 256}.{n}' for n in range(1, 6))
PORTS = {'http': 18080, 'https': 18443}
CORES = sorted(os.sched_getaffinity(0))
PROXY_CORE = CORES[:1]
OTHER_CORES = CORES[1:] or CORES
WARM_UP_REQUESTS = 15
"""The number of warm-up requests on each TLS connection."""
HOST = 'app-50.example.com'
HEADERS = (
    'User-Agent: Mozilla/5.0 (X11; Linux x86_64; rv:140.0) Gecko/20100101 Firefox/140.0',
    'Accept: text/html,application/xhtml+xml,application/xml;q=0.9,*/*;q=0.8',
    'Accept-Language: en-US,en;q=0.5',
    'Accept-Encoding: gzip, deflate, br',
    f'Referer: https://{HOST}/',
    'Cookie: session=0123456789abcdef; theme=dark',
    'Sec-Fetch-Dest: document',
    'Sec-Fetch-Mode: navigate',
    'Sec-Fetch-Site: same-origin',
)
PATH = '/shop/items/42?view=full'
LARGE_PATH, LARGE_BYTES = '/static/large', 1_000_000
BACKEND_CONFIG = f"""
server {{
  listen {BACKEND}:{PORTS['http']} backlog=4096;
  location / {{ return 200 {'x' * 512}; }}
  location = {LARGE_PATH} {{ alias large; sendfile on; }}
}}"""
PROXY_CONFIG = f"""
upstream app {{ server {BACKEND}:{PORTS['http']}; keepalive 1100; keepalive_requests 100000000; }}
server {{
  listen {NGINX}:{PORTS['http']} backlog=4096; listen {NGINX}:{PORTS['https']} ssl http2 backlog=4096;
  ssl_certificate pair.pem; ssl_certificate_key pair.pem; ssl_protocols TLSv1.3;
  location / {{
    proxy_pass http://app; proxy_http_version 1.1; proxy_set_header Connection ""; proxy_set_header Host $http_host;
    proxy_set_header X-Forwarded-For $remote_addr; proxy_set_header X-Real-IP $remote_addr;
    proxy_set_header X-Forwarded-Proto $scheme; proxy_set_header X-Forwarded-Port $server_port;
    proxy_set_header X-Forwarded-Host $http_host; proxy_max_temp_file_size 0;
  }}
}}"""
REPORT = """done = function(s, latency)
  local e = s.errors
  print(s.requests, s.duration, latency:percentile(99), e.connect + e.read + e.write + e.status + e.timeout)
end"""
SCRIPTS = {
    'post': f'wrk.method = "POST"; wrk.body = "{"x" * 100}"',
    'varied': """init = function()
  all, turn = {}, 0
  for n = 0, 996 do wrk.headers["X-Request-Id"] = tostring(n); all[n] = wrk.format(nil, "/shop/items/" .. n) end
end
request = function() turn = turn + 1; return all[turn % 997] end""",
}
Mark = Callable[[], None]
"""A function that samples the CPU time. The last two calls enclose the measurement."""
Load = Callable[[str, Mark], dict[str, float]]


async def proxy(address: str, ready: Connection, *, routes: int = 5) -> None:
    """routes: the number of paths of each host."""
    limits = RuleLimits(read_s=60, nginx=NginxCheck(lambda gap, case, subject: None, 'Ingress ns/app'))
    hosts = {f'app-{n}.example.com'.encode(): HostRules() for n in range(100)}
    for paths in hosts.values():
        for path in (b'/', b'/shop', b'/static', *(b'/shop/part-%d' % n for n in range(routes - 3))):
            paths.add('prefix', path, RoutingRule((Backend('ns/app'),), limits))
    endpoints = [(BACKEND, PORTS['http'])]
    server = ProxyServer(BackendPool(lambda service, port: endpoints, from_host), random.Random())
    plain = PortSite({b'': hosts})
    secure = PortSite({b'': hosts}, {b'': certificates.fallback()})
    assert not server.serve({(address, PORTS['http']): plain, (address, PORTS['https']): secure})
    gc.set_threshold(*GC_THRESHOLDS)
    gc.freeze()
    ready.send(None)
    await server.run()


@contextlib.contextmanager
def nginx(folder: Path, address: str, config: str) -> Iterator[int]:
    temporary = ''.join(f'{kind}_temp_path .;' for kind in ('client_body', 'proxy', 'fastcgi', 'uwsgi', 'scgi'))
    (folder / address).write_text(
        f'daemon off; master_process off; pid {address}.pid; events {{ worker_connections 8192; multi_accept on; }}'
        f'http {{ access_log off; keepalive_requests 100000000; {temporary} {config} }}'
    )
    with subprocess.Popen(['nginx', '-p', folder, '-c', folder / address, '-e', 'stderr']) as child:
        try:
            until_sync(lambda: listens(address) or child.poll() is not None, every_s=0.02, what='nginx')
            assert child.poll() is None, 'nginx did not start'
            yield child.pid
        finally:
            child.kill()


def listens(address: str) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex((address, PORTS['http'])) == 0


@contextlib.contextmanager
def proxies(folder: Path) -> Iterator[tuple[int, int, int]]:
    """Run our proxy, nginx and their backend, and yield the three pids. The proxies get a core to themselves."""
    raise_open_files()
    (folder / 'pair.pem').write_bytes(b''.join(certificates.self_signed(HOST, [HOST])))
    (folder / 'large').write_bytes(bytes(LARGE_BYTES))
    with contextlib.ExitStack() as stack:
        stack.callback(os.sched_setaffinity, 0, CORES)
        os.sched_setaffinity(0, PROXY_CORE)  # children inherit it
        ours = stack.enter_context(process(partial(proxy, OURS)))
        theirs = stack.enter_context(nginx(folder, NGINX, PROXY_CONFIG))
        os.sched_setaffinity(0, OTHER_CORES)
        yield ours, theirs, stack.enter_context(nginx(folder, BACKEND, BACKEND_CONFIG))


def request(scheme: str, address: str, path: str = PATH) -> list[str]:
    return [*(f'-H{header}' for header in HEADERS), f'{scheme}://{address}:{PORTS[scheme]}{path}']


def wrk(script: Path, seconds: int, connections: int, address: str, mark: Mark) -> dict[str, float]:
    """Load the proxy with wrk. A first run of one second opens the proxy's connections to the backend."""
    command = ['wrk', '-t1', f'-c{connections}', '--timeout=30', f'-s{script}', f'-HHost: {HOST}']
    for length in (1, seconds) if connections > 100 else (seconds,):
        mark()
        text = subprocess.check_output([*command, f'-d{length}', *request('http', address)], text=True)
    mark()
    requests, took_us, p99_us, errors = map(float, text.splitlines()[-1].split())
    return {'requests': requests, 'requests_per_s': requests / took_us * 1e6, 'p99_ms': p99_us / 1e3, 'errors': errors}


def h2load(mode: str, seconds: float, connections: int, address: str, mark: Mark) -> dict[str, float]:
    """Load the proxy with h2load, timed from a steady state. `wrk` cannot measure TLS apart from the handshakes."""
    with tempfile.NamedTemporaryFile('r') as log:
        command = ['h2load', mode, f'-c{connections}', '-n100000000', f'--log-file={log.name}', f'-H:authority: {HOST}']
        with subprocess.Popen([*command, *request('https', address)], stdout=subprocess.DEVNULL) as child:
            try:
                warm = 0
                while warm < WARM_UP_REQUESTS * connections:
                    assert child.poll() is None, 'h2load has ended'
                    time.sleep(0.05)
                    warm += len(log.readlines())
                began = now()
                mark()
                time.sleep(seconds)
                mark()
                took = now() - began
                text = log.read()
            finally:
                child.kill()
    rows = [line.split() for line in text.splitlines()[1:-1]]  # start, status, microseconds
    p99_us = percentile(sorted(int(row[2]) for row in rows), 0.99)
    errors = sum(row[1] != '200' for row in rows)
    return {'requests': len(rows), 'requests_per_s': len(rows) / took, 'p99_ms': p99_us / 1e3, 'errors': errors}


def measure(figures: Figures, load: Load, address: str, pids: Sequence[int]) -> None:
    marks: list[list[float]] = []
    found = load(address, lambda: marks.append([used_us(pid) for pid in pids]))
    used = [end - start for start, end in zip(*marks[-2:], strict=True)]
    requests = found.pop('requests')
    figures.add(**found, cpu_us=sum(used) / max(requests, 1))
    if len(pids) > 1:
        figures.add(busiest_share=max(used) / sum(used))


def cases(settings: Settings, script: Path, seconds: int) -> Iterator[tuple[str, Load]]:
    loads = {
        'plain': (partial(wrk, script), (1, 100, 500, 1000)),
        **{name: (partial(wrk, script.with_stem(name)), (100,)) for name in SCRIPTS},
        'http2': (partial(h2load, '-m10'), (10,)),
        'tls': (partial(h2load, '--h1'), (1, 100, 1000)),
    }
    for name, (load, counts) in loads.items():
        for count in counts:
            if settings.wants('ingress', name) and (count == 1 or not settings.smoke):
                yield f'{name}, {count} connections', partial(load, seconds, count)


def scaling(settings: Settings, load: Load) -> None:
    counts = [n for n in (1, 2, 4, 8) if n <= len(CORES)]
    for count in progress.steps(counts, settings.runs * (settings.seconds + 1), '{} processes'):
        with contextlib.ExitStack() as stack:
            pids = [stack.enter_context(process(partial(proxy, SEVERAL))) for _ in range(count)]
            figures = Figures()
            for _ in range(settings.runs):
                measure(figures, load, SEVERAL, pids)
        emit('ingress', f'{count} processes, post', figures)


def run(settings: Settings) -> None:
    if not all(map(shutil.which, ('nginx', 'wrk', 'h2load'))):
        print('bench: ingress needs nginx, wrk and h2load', file=sys.stderr)
        return
    with contextlib.ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        seconds = max(1, round(settings.seconds))
        script = folder / 'report.lua'
        script.write_text(REPORT)
        for name, text in SCRIPTS.items():
            script.with_stem(name).write_text(f'{text}; {REPORT}')
        ours, theirs, backend = stack.enter_context(proxies(folder))
        loads = dict(cases(settings, script, seconds))
        settings.plan(len(loads), 2 * seconds + 1)
        for case, load in loads.items():
            mine = Figures()
            peer = Figures()
            for _ in settings.runs_of(case):
                measure(mine, load, OURS, [ours])
                measure(peer, load, NGINX, [theirs])
            emit('ingress', case, mine, ('nginx', peer))
        for pid in (0, backend):
            os.sched_setaffinity(pid, CORES)
        if settings.wants('ingress', 'processes') and not settings.smoke:
            scaling(settings, partial(wrk, script.with_stem('post'), seconds, 100))
