"""The command line of `python -m bench`."""

from __future__ import annotations

import argparse
import importlib.util
import sys
from pathlib import Path

from bench import catalogue, shapes, store
from bench.contents import TABLES
from bench.drivers import Endpoints
from kcore.ip import parse_ip, split_address
from kubeling.cluster.settings.model import API_PROCESSES_MAX

SECONDS_MAX = 3600
PEERS = {'control-plane': ('kubernetes',), 'footprint': ('kubernetes',), 'growth': ('etcd', 'kubernetes')}
"""What --vs may name for a benchmark. For all others it is etcd."""
BESIDE_MAX = 256
OBJECTS = range(50, 100_001)
"""The values of --objects. With fewer, the 50 clients would change the same objects at once."""
COMPARING = ('images', 'control-plane', 'instructions')
"""The benchmarks that take --against."""
DESCRIPTION = f"""\
Measure Kubeling. Each benchmark starts its own servers, and removes them.
A terminal gets a table. A pipe or a file gets one JSON object for each figure.

benchmarks:
{catalogue.listing()}"""
EXAMPLES = """\
examples:
  bench watch --short --vs etcd
  bench watch --watchers 10 5000 --writers 4 --value-bytes 1024
  bench watch --endpoints 127.0.0.1:2379 --protocol etcd"""


def parse() -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        prog='bench',
        usage='bench NAME [options]    (--help lists both)',
        description=DESCRIPTION,
        epilog=EXAMPLES,
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    _add_common(parser)
    _add_control_plane(parser)
    _add_watch(parser)
    args = parser.parse_args()
    if args.name == 'all' and args.vs == 'etcd' and not (args.smoke or args.beside):
        args.name = 'page'
        args.vs = None
    args.is_short = args.short or any(
        value is not None for value in (args.watchers, args.writers, args.value_bytes, args.endpoints)
    )
    args.watchers = list(dict.fromkeys(args.watchers or shapes.SHORT_WATCHERS))
    if args.writers is None:
        args.writers = shapes.SHORT_WRITERS
    if args.value_bytes is None:
        args.value_bytes = shapes.VALUE_BYTES
    mistake = _mistake(args) or _mistake_of_control_plane(args) or _mistake_of_watch(args)
    if mistake:
        parser.error(mistake)
    return args


def _add_common(parser: argparse.ArgumentParser) -> None:
    add = parser.add_argument
    add('name', metavar='NAME', choices=(*catalogue.BENCHMARKS, *catalogue.SETS), help='one of the benchmarks above')
    add('--json', action='store_true', help='print JSON also at a terminal')
    add('--vs', choices=('etcd', 'kubernetes'), help='measure a peer in the same run')
    add('--seconds', type=float, help='length of one measurement')
    add('--runs', type=int, help='measurements of each case, in turn with the peer; medians are shown')
    add('--case', action='append', help='measure only this case, or with `page` this table; may be repeated')
    add('--smoke', action='store_true', help='a moment of everything, to see that it works')
    add('--bin', type=Path, metavar='DIR', help='where kube-apiserver and etcd are; default: the PATH')
    add('--protocol', choices=('native', 'etcd'), default='native', help='load the store through this protocol')
    add('--against', type=Path, metavar='CHECKOUT', help='compare with another checkout')
    add('--beside', type=int, default=0, metavar='N', help='run N busy loops meanwhile')
    add('--redraw', action='store_true', help='page only: write the stored results, measure nothing')


def _add_control_plane(parser: argparse.ArgumentParser) -> None:
    add = parser.add_argument_group('options of control-plane', 'Several numbers are measured in turn.').add_argument
    add('--cores', type=int, nargs='+', metavar='N', help='cores for each side and its load (all)')
    add('--api-processes', type=int, nargs='+', metavar='N', help="Kubeling's API processes (1)")
    add('--objects', type=int, metavar='N', help='objects of each kind that are read and changed (3500)')


def _add_watch(parser: argparse.ArgumentParser) -> None:
    about = 'Without these, watch measures twelve cases, for minutes. Each but --plot\nselects the short form.'
    add = parser.add_argument_group('options of watch', about).add_argument
    add('--short', action='store_true', help='four cases, in about half a minute for each store')
    usual = ' '.join(map(str, shapes.SHORT_WATCHERS))
    add('--watchers', type=int, nargs='+', metavar='N', help=f'one case for each number ({usual})')
    add('--writers', type=int, metavar='N', help=f'clients that put at the same time ({shapes.SHORT_WRITERS})')
    add('--value-bytes', type=int, metavar='N', help=f'size of each value ({shapes.VALUE_BYTES})')
    running = 'measure this running store. One key under a fresh prefix is written, and removed'
    add('--endpoints', type=_endpoints, metavar='H:P,H:P', help=running)
    add('--tls-cert', type=Path, metavar='FILE', help="a client's certificate for --endpoints (PEM)")
    add('--tls-key', type=Path, metavar='FILE', help='its private key')
    add('--tls-ca', type=Path, metavar='FILE', help="the CA of the store's members")
    drawing = 'draw an SVG (watch.svg), with etcd if it is installed'
    add('--plot', nargs='?', type=Path, const=Path('watch.svg'), metavar='FILE', help=drawing)


def _endpoints(text: str) -> Endpoints:
    mistake = argparse.ArgumentTypeError(f'{text!r} is not HOST:PORT,HOST:PORT')
    try:
        found = [split_address(part.removeprefix('http://').removeprefix('https://')) for part in text.split(',')]
    except ValueError:
        raise mistake from None
    if not all(host and '/' not in host and 0 < port < 65536 for host, port in found):
        raise mistake
    return found


def _mistake(args: argparse.Namespace) -> str:
    """What is wrong with the options, if anything."""
    if args.name == 'page' and (args.smoke or args.beside or args.vs or not set(args.case or ()) <= TABLES.keys()):
        return f'page takes no --smoke, --beside or --vs, and its cases are {", ".join(TABLES)}'
    if args.redraw and args.name != 'page':
        return '--redraw is an option of page'
    if args.runs is not None and args.runs < 1:
        return '--runs takes a positive number'
    if args.seconds is not None and not 0 < args.seconds <= SECONDS_MAX:
        return f'--seconds takes a positive number, at most {SECONDS_MAX}'
    if not 0 <= args.beside <= BESIDE_MAX:
        return f'--beside takes 0 to {BESIDE_MAX}'
    if args.against and (args.name not in COMPARING or not (args.against / 'kctl').is_dir()):
        return f'--against is an option of {", ".join(COMPARING)}, and names a checkout of Kubeling'
    if args.vs and (args.vs not in PEERS.get(args.name, ('etcd',)) or args.against):
        return f'--vs takes {" or ".join(PEERS.get(args.name, ("etcd",)))} for {args.name}, and excludes --against'
    if args.protocol == 'etcd' and args.name not in (*store.PARTS, 'store'):
        return f'--protocol is an option of store, {", ".join(store.PARTS)}'
    if (args.plot or args.name == 'page') and importlib.util.find_spec('matplotlib') is None:
        return "the pictures need matplotlib: pip install '.[bench]'"
    return ''


def _mistake_of_control_plane(args: argparse.Namespace) -> str:
    if (args.cores or args.api_processes or args.objects) and args.name != 'control-plane':
        return '--cores, --api-processes and --objects are options of control-plane'
    if args.objects is not None and args.objects not in OBJECTS:
        return f'--objects takes {OBJECTS[0]} to {OBJECTS[-1]}'
    if any(count < 1 for count in args.cores or ()):
        return '--cores takes positive numbers'
    if any(not 1 <= count <= API_PROCESSES_MAX for count in args.api_processes or ()):
        return f'--api-processes takes 1 to {API_PROCESSES_MAX}'
    return ''


def _mistake_of_watch(args: argparse.Namespace) -> str:
    if args.plot and args.name != 'watch':
        return '--plot is an option of watch'
    if args.is_short and args.name != 'watch':
        return '--short, --watchers, --writers, --value-bytes and --endpoints are options of watch'
    if args.plot and args.is_short:
        return '--plot draws the twelve cases of watch, and not the short form'
    if args.plot and not args.plot.parent.is_dir():
        return f'--plot: there is no directory {args.plot.parent}'
    if (args.tls_cert or args.tls_key or args.tls_ca) and not (args.endpoints and args.tls_ca):
        return 'the --tls-* options need --endpoints and --tls-ca'
    if sys.platform != 'linux' and not all(parse_ip(host) for host, _ in args.endpoints or ()):
        # The load comes from forks, in which the resolver of macOS may crash.
        return 'names in --endpoints need Linux; give addresses, such as 127.0.0.1:2379'
    if bool(args.tls_cert) != bool(args.tls_key):
        return '--tls-cert and --tls-key go together'
    return shapes.beyond_limits(args.watchers, args.writers, args.value_bytes)
