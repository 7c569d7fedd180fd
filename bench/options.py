"""The command line of `python -m bench`."""

import argparse
import importlib.util
import itertools
import os
import sys
from functools import partial
from pathlib import Path

from bench import catalogue, shapes, sizes, store
from bench.contents import TABLES
from bench.drivers import Endpoints
from kcore.ip import parse_ip, split_address
from kubeling.chaos.report import mistake_of_picture
from kubeling.cluster.settings.model import API_PROCESSES_MAX

SECONDS_MAX = 3600
PEERS = {'control-plane': ('kubernetes',), 'footprint': ('kubernetes',), 'growth': ('etcd', 'kubernetes')}
"""What --vs may name for a benchmark. For all others it is etcd."""
BESIDE_MAX = 256
DRAWN_MAX = 4
"""The most runs in one picture, which has a colour for each."""
OBJECTS = range(50, 100_001)
"""The values of --objects. With fewer, the 50 clients would change the same objects at once."""
COMPARING = ('watch', 'images', 'control-plane', 'instructions')
"""The benchmarks that take --against."""
DESCRIPTION = f"""\
Measure Kubeling. Each benchmark starts its own servers, and removes them.
A terminal gets a table. A pipe or a file gets one JSON object for each figure.
Each run is also saved in build/bench, or in the file of --save.

benchmarks:
{catalogue.listing({**catalogue.BENCHMARKS, **catalogue.SETS})}

saved runs:
{catalogue.listing(catalogue.OF_SAVED_RUNS)}"""
EXAMPLES = """\
examples:
  bench watch --short --vs etcd
  bench watch --watchers 10 5000 --writers 4 --value-bytes 1024
  bench watch --endpoints 127.0.0.1:2379 --protocol etcd
  bench put --clients 1 50 --value-bytes 64 4096 --plot
  bench cas --runs 3 --save before.jsonl
  bench compare before.jsonl after.jsonl --plot"""


def parse() -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        prog='bench',
        usage='bench NAME [FILE ...] [options]    (--help lists them)',
        description=DESCRIPTION,
        epilog=EXAMPLES,
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    _add_common(parser)
    _add_control_plane(parser)
    _add_sizes(parser)
    _add_watch(parser)
    args = parser.parse_intermixed_args()
    if args.name == 'all' and args.vs == 'etcd' and not (args.smoke or args.beside):
        args.name = 'page'
        args.vs = None
    if args.plot is True or (args.name == 'plot' and not args.plot):
        args.plot = _path(f'{args.name}.svg')
    args.sizes = sizes.Sizes(args.clients, args.keys, args.value_bytes)
    chooses_watches = args.short or args.watchers or args.writers or args.endpoints
    args.is_short = bool(chooses_watches or (args.name == 'watch' and args.value_bytes))
    checks = (_mistake_of_files, _mistake, _mistake_of_control_plane, _mistake_of_sizes, _mistake_of_watch)
    mistake = next(filter(None, (check(args) for check in checks)), '')
    if args.name in catalogue.OF_SAVED_RUNS:
        given = [name for name, value in vars(args).items() if value and value != parser.get_default(name)]
        if set(given) - {'name', 'files', 'plot', 'sizes'}:
            mistake = f'{args.name} measures nothing, and takes only files and --plot'
    if mistake:
        parser.error(mistake)
    return args


def watch_cases(args: argparse.Namespace) -> list[tuple[int, int, int]]:
    """The watchers, writers and bytes of each case of the short form of `watch`."""
    watchers = args.watchers or shapes.SHORT_WATCHERS
    cases = itertools.product(
        watchers, args.writers or [shapes.SHORT_WRITERS], args.value_bytes or [shapes.VALUE_BYTES]
    )
    return list(dict.fromkeys(cases))


def _path(text: str) -> Path:
    return Path(text).absolute()  # the benchmarks run in the checkout


def _add_common(parser: argparse.ArgumentParser) -> None:
    add = parser.add_argument
    names = (*catalogue.BENCHMARKS, *catalogue.SETS, *catalogue.OF_SAVED_RUNS)
    add('name', metavar='NAME', choices=names, help='one of the names above')
    add('files', metavar='FILE', type=_path, nargs='*', default=[], help='the saved runs of compare and plot')
    add('--save', type=_path, metavar='FILE', help='save the run in this file')
    add('--plot', nargs='?', type=_path, const=True, metavar='FILE', help='draw an SVG or a PNG (NAME.svg)')
    add('--json', action='store_true', help='print JSON also at a terminal')
    add('--vs', choices=('etcd', 'kubernetes'), help='measure a peer in the same run')
    add('--seconds', type=float, help='length of one measurement')
    add('--runs', type=int, help='measurements of each case, in turn with the peer; medians are shown')
    add('--case', action='append', help='measure only this case, or with `page` this table; may be repeated')
    add('--smoke', action='store_true', help='a moment of everything, to see that it works')
    add('--bin', type=_path, metavar='DIR', help='where kube-apiserver and etcd are; default: the PATH')
    add('--kubeconfig', type=_path, metavar='FILE', help='for breadth: a real cluster on this machine')
    add('--protocol', choices=('native', 'etcd'), default='native', help='load the store through this protocol')
    add('--against', type=_path, metavar='CHECKOUT', help='compare with another checkout')
    add('--beside', type=int, default=0, metavar='N', help='run N busy loops meanwhile')
    add('--redraw', action='store_true', help='page only: write the stored results, measure nothing')


def _add_control_plane(parser: argparse.ArgumentParser) -> None:
    add = parser.add_argument_group('options of control-plane', 'Several numbers are measured in turn.').add_argument
    add('--cores', type=int, nargs='+', metavar='N', help='cores for each side and its load (all)')
    add('--api-processes', type=int, nargs='+', metavar='N', help="Kubeling's API processes (1)")
    add('--objects', type=int, metavar='N', help='objects of each kind that are read and changed (3500)')


def _add_sizes(parser: argparse.ArgumentParser) -> None:
    group = parser.add_argument_group(f'options of {", ".join(sizes.WORKS)}', 'Each combination is a case.')
    add = partial(group.add_argument, type=int, nargs='+', default=(), metavar='N')
    add('--clients', help='clients that work at the same time')
    add('--keys', help='keys that are read, contended for, leased or stored; put then measures their memory and disk')
    add('--value-bytes', help=f'size of each value ({shapes.VALUE_BYTES}; 1000 for restart); also an option of watch')


def _add_watch(parser: argparse.ArgumentParser) -> None:
    about = 'Without these and --value-bytes, watch measures twelve cases, for minutes.'
    add = parser.add_argument_group('options of watch', about).add_argument
    add('--short', action='store_true', help='four cases, in half a minute; for breadth: small inputs, once')
    usual = ' '.join(map(str, shapes.SHORT_WATCHERS))
    add('--watchers', type=int, nargs='+', metavar='N', help=f'one case for each number ({usual})')
    writers = f'clients that put at the same time ({shapes.SHORT_WRITERS})'
    add('--writers', type=int, nargs='+', metavar='N', help=writers)
    running = 'measure this running store. One key under a fresh prefix is written, and removed'
    add('--endpoints', type=_endpoints, metavar='H:P,H:P', help=running)
    add('--tls-cert', type=_path, metavar='FILE', help="a client's certificate for --endpoints (PEM)")
    add('--tls-key', type=_path, metavar='FILE', help='its private key')
    add('--tls-ca', type=_path, metavar='FILE', help="the CA of the store's members")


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
    if args.name == 'page' and importlib.util.find_spec('matplotlib') is None:
        return 'page needs matplotlib, which ./scripts/bench page installs'
    return ''


def _mistake_of_files(args: argparse.Namespace) -> str:
    if args.plot and args.plot.suffix.startswith('.json'):
        return '--plot names the picture, so write it after the files of runs'
    if args.files and args.name not in catalogue.OF_SAVED_RUNS:
        return f'{args.name} reads no file; --save FILE saves its run'
    if args.name == 'compare' and len(args.files) not in (0, 2):
        return 'compare takes two files, or none for the last two runs'
    if len(args.files) > DRAWN_MAX:
        return f'plot draws at most {DRAWN_MAX} runs'
    if args.name == 'page' and (args.save or args.plot):
        return 'page writes its own results and pictures, and takes no --save or --plot'
    if args.save and (
        args.save.is_dir() or not os.access(args.save if args.save.exists() else args.save.parent, os.W_OK)
    ):
        return f'--save: cannot write {args.save}'
    return mistake_of_picture(args.plot) if args.plot else ''


def _mistake_of_sizes(args: argparse.Namespace) -> str:
    if not all(shapes.VALUE_BYTES_MIN <= size <= shapes.VALUE_BYTES_MAX for size in args.value_bytes):
        return f'--value-bytes takes {shapes.VALUE_BYTES_MIN} to {shapes.VALUE_BYTES_MAX}'
    if args.name in sizes.WORKS:
        return sizes.beyond_limits(args.name, args.sizes)
    if args.name == 'watch':
        return 'watch has one key, and its clients are --watchers and --writers' if args.clients or args.keys else ''
    return f'--clients, --keys and --value-bytes are options of {", ".join(sizes.WORKS)}' if any(args.sizes) else ''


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
    if args.short and args.name not in ('watch', 'breadth'):
        return '--short is an option of watch and breadth'
    if (args.watchers or args.writers or args.endpoints) and args.name != 'watch':
        return '--watchers, --writers and --endpoints are options of watch'
    if (args.tls_cert or args.tls_key or args.tls_ca) and not (args.endpoints and args.tls_ca):
        return 'the --tls-* options need --endpoints and --tls-ca'
    if sys.platform != 'linux' and not all(parse_ip(host) for host, _ in args.endpoints or ()):
        # The load comes from forks, in which the resolver of macOS may crash.
        return 'names in --endpoints need Linux; give addresses, such as 127.0.0.1:2379'
    if bool(args.tls_cert) != bool(args.tls_key):
        return '--tls-cert and --tls-key go together'
    beyond = itertools.starmap(shapes.beyond_limits, watch_cases(args) if args.is_short else ())
    return next(filter(None, beyond), '')
