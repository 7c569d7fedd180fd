"""`python -m bench NAME`: a table at a terminal, and otherwise one JSON object for each figure on standard output.

`store --vs etcd` measures the store's targets and ends with a table. `page` measures the tables of
docs/evidence/benchmarks.md and rewrites them, and prints which of their targets are met.
"""

import argparse
import contextlib
import importlib
import os
import shlex
import string
import sys
from collections.abc import Mapping
from dataclasses import replace
from functools import partial
from pathlib import Path

from bench import catalogue, differences, display, measurement, options, page, running, shapes, store
from bench.beside import busy_loops
from bench.common import CannotRun, Settings, Side, etcds, kstore, kstore_as_etcd
from bench.contents import TABLES
from bench.figures import OUTPUT
from bench.measurement import Measurement
from kcore import log
from kcore.env import Env
from kcore.network.tls import BadCertificate, ClientTls, Identity
from kubeling.text import terminal
from tests.lab import guard, progress
from tests.lab.systems import require_linux

NO_ETCD = """\
--vs etcd needs an etcd, and there is none here. One of these installs it:
  sudo apt-get install etcd-server
  brew install etcd
  conda install -c conda-forge etcd"""


def write_page(args: argparse.Namespace) -> int:
    """Measure tables and write each into the page. One that fails keeps its figures."""
    more = ['--seconds', f'{args.seconds:g}'] if args.seconds else []
    more += ['--bin', str(args.bin.resolve())] if args.bin else []
    more += ['--kubeconfig', str(args.kubeconfig)] if args.kubeconfig else []
    names = args.case or list(TABLES)
    runs = args.runs or page.RUNS
    earlier = page.stored()
    failures: list[str] = []
    written: list[str] = []

    def report_so_far() -> None:
        print(*failures, f'bench: these tables were written: {", ".join(written) or "none"}', sep='\n', file=sys.stderr)

    with guard.on_stop(report_so_far), progress.shown():
        for name in names:
            minutes = earlier[name].about.get('minutes', 1) if name in earlier else 1
            progress.plan(1, 60 * minutes * runs / page.RUNS)
        for name in names:
            progress.step(name)
            try:
                if not args.redraw:
                    page.measure(name, runs, more).save(page.RESULTS / f'{name}.jsonl')
                page.write([name])
                written.append(name)
            except CannotRun as error:
                failures.append(f'bench: the table {name} keeps its figures: {error}')
    if written:
        results = page.stored()
        print(page.targets({name: results[name] for name in written}), file=sys.stderr)
    print(*failures or [f'bench: wrote {page.PAGE}'], sep='\n', file=sys.stderr)
    return int(bool(failures))


def write_plot(runs: Mapping[str, Measurement], path: Path) -> None:
    """Draw runs into a file. The keys name them in the legend."""
    from bench import plot  # noqa: PLC0415 — needs matplotlib

    lines = [_title(name, run.about.get('command', '')) for name, run in runs.items()]
    lines += dict.fromkeys(run.machine for run in runs.values())
    if any('range' in record for run in runs.values() for record in run.records):
        lines.append('Medians, with bands or whiskers from the lowest run to the highest')
    picture = plot.of_runs({name.partition(' ')[0]: run.records for name, run in runs.items()})
    plot.save(picture, path, '\n'.join(filter(None, lines)))
    print(f'bench: wrote {path}', file=sys.stderr)


def _title(name: str, command: object) -> str:
    return ': '.join(filter(None, (name, str(command))))


def show_saved(args: argparse.Namespace) -> None:
    """Compare or draw saved runs. Raises CannotRun."""
    files = args.files or measurement.latest(2 if args.name == 'compare' else 1)
    names = [f'{letter} ({file.name})' for letter, file in zip(string.ascii_uppercase, files, strict=False)]
    runs = dict(zip(names if len(files) > 1 else [''], map(Measurement.load, files), strict=True))
    if args.name == 'compare':
        titled = {_title(name, run.about.get('command', '')): run for name, run in runs.items()}
        differences.show(titled, terminal.console(sys.stdout))
    if args.plot:
        write_plot(runs, args.plot)


def keep(args: argparse.Namespace) -> None:
    """Save what was measured so far, and draw it. A smoke run is saved only on request."""
    records = [record for result in OUTPUT.results for record in result.records()]
    if not records:
        return
    run = Measurement(measurement.about_now() | {'command': shlex.join(['bench', *sys.argv[1:]])}, records)
    if args.save or not args.smoke:
        file = args.save or measurement.new_file(args.name)
        try:
            file.parent.mkdir(parents=True, exist_ok=True)
            run.save(file)
        except OSError as error:
            print(f'bench: the run is not saved in {file}: {error.strerror}', file=sys.stderr)
        else:
            if not args.save:
                hint = '`./scripts/bench plot` draws it, and `./scripts/bench compare` compares it with the run before'
                print(f'bench: saved as {file.relative_to(measurement.ROOT)}', hint, sep='\n', file=sys.stderr)
    if args.plot and not guard.stopped():
        write_plot({'': run}, args.plot)


def settings_of(args: argparse.Namespace) -> Settings:
    """Build the settings from the command line. Raises CannotRun."""
    peers = etcds(args.bin) if args.vs == 'etcd' else ()
    if args.vs == 'etcd' and not peers:
        raise CannotRun(NO_ETCD)
    if args.against and args.name == 'watch':
        kind, start = ('etcd', kstore_as_etcd) if args.protocol == 'etcd' else ('kubeling', kstore)
        peers = (Side(str(args.against), kind, partial(start, checkout=args.against.resolve())),)
    is_repeated = (peers or args.vs or args.name == 'breadth') and not (args.smoke or args.is_short)
    settings = Settings(
        seconds=args.seconds or _usual_seconds(args),
        runs=args.runs or (3 if is_repeated else 1),
        smoke=args.smoke,
        is_short=args.is_short,
        peers=peers,
        cases=frozenset(('*', case) for case in args.case) if args.case else None,
        against=args.against,
        kubernetes=args.vs == 'kubernetes',
        programs=args.bin,
        kubeconfig=args.kubeconfig,
        objects=args.objects,
        cores=args.cores or (),
        api_processes=args.api_processes or (1,),
        watches=[shapes.chosen(*case) for case in options.watch_cases(args)] if args.is_short else (),
        sizes=args.sizes,
    )
    if args.endpoints:
        kind = 'etcd' if args.protocol == 'etcd' else 'kubeling'
        return replace(settings, ours=running.side(args.endpoints, kind, _tls(args)))
    if args.protocol == 'etcd':
        return replace(settings, ours=Side('kubeling', 'etcd', kstore_as_etcd))
    return settings


def _usual_seconds(args: argparse.Namespace) -> float:
    if args.smoke:
        return 0.3
    if args.is_short:
        return shapes.SHORT_SECONDS
    return 2.0 if args.name == 'control-plane' else 4.0


def _tls(args: argparse.Namespace) -> ClientTls:
    if not args.tls_ca:
        return None
    try:
        tls = Identity(Env.real(), (args.tls_cert, args.tls_key) if args.tls_cert else None, (args.tls_ca,)).client
        tls()
    except BadCertificate as error:
        raise CannotRun(str(error)) from error
    return tls


def measure(name: str, title: str, settings: Settings) -> None:
    """Run one benchmark, and show its tables however it ends. Raises CannotRun."""
    try:
        run = importlib.import_module(f'bench.{name.replace("-", "_")}').run
    except ModuleNotFoundError as error:
        raise CannotRun(f'{name} needs the package {error.name}; ./scripts/check installs it into .venv') from error
    before = len(OUTPUT.results)

    def show() -> None:
        console = terminal.console(sys.stderr if OUTPUT.as_json else sys.stdout)
        results = OUTPUT.results[before:]
        display.show(results, console)
        if name == 'store':
            store.show(results, settings, console)
        if guard.stopped():
            finished = sum(not result.partial for result in results)
            console.print(f'partial: {name} has finished {finished} of its cases')

    try:
        with guard.on_stop(show), progress.shown():
            progress.restart(title)
            if name in (*store.PARTS, 'store'):
                run(replace(settings, rehearsal=True))
            run(settings)
    finally:
        show()


def measure_all(args: argparse.Namespace) -> None:
    """Run the benchmarks that the command line names. Raises CannotRun."""
    settings = settings_of(args)
    with contextlib.ExitStack() as stack:
        stack.callback(keep, args)
        stack.enter_context(guard.on_stop(partial(keep, args)))
        stack.enter_context(busy_loops(args.beside))
        if args.name == 'all':
            for number, name in enumerate(catalogue.BENCHMARKS, 1):
                if sys.platform != 'linux' and name in catalogue.NEEDS_LINUX:
                    print(f'bench: {name} is left out. It needs Linux, {catalogue.NEEDS_LINUX[name]}.', file=sys.stderr)
                    continue
                measure(name, f'{name} ({number} of {len(catalogue.BENCHMARKS)})', settings)
        else:
            measure(args.name, args.name, settings)
    if args.case and settings.offered and not OUTPUT.results and set(args.case).isdisjoint(settings.offered):
        known = '\n  '.join(dict.fromkeys(settings.offered))
        raise CannotRun(f'{args.name} has no case {args.case[0]!r}. Its cases are:\n  {known}')


def main() -> int:
    args = options.parse()
    if args.name in catalogue.NEEDS_LINUX:
        require_linux(f'bench {args.name}', catalogue.NEEDS_LINUX[args.name])
    os.chdir(measurement.ROOT)
    guard.begin('bench')
    log.setup('bench', level='error')
    OUTPUT.as_json = args.json or not sys.stdout.isatty()
    if args.name == 'page':
        return write_page(args)
    try:
        if args.name in catalogue.OF_SAVED_RUNS:
            show_saved(args)
        else:
            measure_all(args)
    except CannotRun as error:
        print(f'bench: {error}', file=sys.stderr)
        return 1
    return 0


if __name__ == '__main__':
    if os.nice(0) == 0:
        os.nice(1)  # root's store would raise its priority from 0, and so run before its peer and the load
    sys.exit(main())
