"""Send the same requests to a real kube-apiserver and to ours, and report how the answers differ.

The exit code is 0 if the thresholds hold, 1 if they do not, and 2 if the comparison cannot run.
`scripts/twin scenarios` compares the controllers instead.
"""

import argparse
import re
from collections.abc import Iterator
from pathlib import Path

from kcore import __version__
from tests.lab import guard
from tests.lab.rawclient import Request
from tests.lab.upstream import ROOT, SERVICE_CIDR
from tests.twin import cases, generator, sides
from tests.twin.corpus import Corpus
from tests.twin.report import Report
from tests.twin.runner import Runner
from tests.twin.session import Case
from tests.twin.shapes import Catalog
from tests.twin.values import samples

SHARES = {
    'creates': 0.42,
    'protobuf': 0.08,
    'updates': 0.3,
    'tables': 0.05,
    'custom-creates': 0.1,
    'custom-updates': 0.05,
}
"""The generated categories, and how they share the requests of a seed."""
DOCUMENT = ROOT / 'docs' / 'evidence' / 'twin.md'
HEADING = '\n### Kubernetes '
CORPUS = ('corpus-definitions', 'corpus-objects')


def _names(text: str) -> list[str]:
    return text.split(',')


def parse(arguments: list[str]) -> argparse.Namespace:
    everything = [*CORPUS, *SHARES, *cases.categories()]
    parser = argparse.ArgumentParser(prog='scripts/twin', description=__doc__)
    sides.add_flags(parser)
    add = parser.add_argument
    add('--category', type=_names, default=everything, help=f'with commas; default: {", ".join(everything)}')
    add('--kind', type=_names, help='only the generated and corpus cases of these kinds, with commas')
    add('--case', default='', metavar='REGEX', help='only the cases whose names match')
    add('--field', default='', metavar='REGEX', help='the generator changes only the fields whose paths match')
    add('--seed', type=int, nargs='+', default=[1], help='the generator runs once for each (default: 1)')
    add('--requests', type=int, default=2000, help='generated requests for each seed (default: 2000)')
    add('--corpus', type=Path, metavar='DIR', help='a directory with crds.jsonl.gz and manifests.jsonl.gz')
    add('--shrink', type=int, default=20, metavar='N', help='shrink the requests of at most N causes (default: 20)')
    add('--service-cidr', default=SERVICE_CIDR, metavar='CIDR[,CIDR]', help='the ranges of both API servers')
    add('--write', action='store_true', help='put the figures into docs/evidence/twin.md')
    options = parser.parse_args(arguments)
    unknown = set(options.category) - set(everything)
    if unknown:
        parser.error(f'unknown category: {", ".join(sorted(unknown))}')
    return options


def _generated(options: argparse.Namespace, catalog: Catalog, corpus: Corpus | None) -> Iterator[Case]:
    shares = {category: share for category, share in SHARES.items() if category in options.category}
    if not shares:
        return
    own = samples()['custom']
    custom = [
        generator.custom(catalog, own['definition'], own['objects']),
        *(corpus.subjects(catalog) if corpus else ()),
    ]
    builtin = list(generator.builtin(catalog))
    for category, share in shares.items():
        subjects = custom if category.startswith('custom-') else builtin
        subjects = [subject for subject in subjects if not options.kind or subject.kind in options.kind]
        requests = round(options.requests * share / sum(shares.values()))
        yield from generator.Generator(options.seed, catalog.gates, options.field).cases(category, subjects, requests)


def _all(options: argparse.Namespace, catalog: Catalog) -> Iterator[Case]:
    for category in cases.categories():
        if category in options.category:
            yield from cases.written(category)
    corpus = Corpus(options.corpus) if options.corpus else None
    if corpus:
        yield from (
            case for case in (*corpus.definitions(), *corpus.objects(catalog)) if case.category in options.category
        )
    yield from _generated(options, catalog, corpus)


def _publish(options: argparse.Namespace, report: Report, release: str, version: str) -> None:
    """Write the section of one release, and keep those of the others."""
    flags = f'--seed {" ".join(map(str, options.seed))} --requests {options.requests}'
    if options.corpus:
        flags += ' --corpus DIR'
    if options.emulate:
        flags += f' --emulate {options.emulate}'
    if options.api_processes > 1:
        flags += f' --api-processes {options.api_processes}'
    lines = [
        release,
        '',
        f'kube-apiserver {version} beside Kubeling {__version__}:',
        '',
        '```sh',
        f'./scripts/twin {flags} --write',
        '```',
        '',
        *report.table(totals_only=True),
        '',
    ]
    start, *sections = DOCUMENT.read_text().split(HEADING)
    kept = [section for section in sections if not section.startswith(release)]
    DOCUMENT.write_text(HEADING.join([start, *sorted([*kept, '\n'.join(lines)])]))


def _show(report: Report) -> None:
    failures = [f'FAILED: {failure}' for failure in report.failures()]
    ending = ['partial: not all cases were played'] if guard.stopped() else failures
    print(*report.details(), '', *report.table(), *ending, sep='\n')


def main(arguments: list[str]) -> int:
    options = parse(arguments)
    guard.begin('twin')
    gates = options.feature_gates.split(',')
    pair = sides.both(
        options.bin,
        options.real,
        release=options.emulate,
        gates=gates,
        services=options.service_cidr,
        api_processes=options.api_processes,
    )
    with pair as (real, ours):
        catalog = Catalog(real.client())
        version = real.client().send(Request('GET', '/version')).body['gitVersion']
        runner = Runner(real, ours, catalog.resources, shrinks=options.shrink)
        chosen = (case for case in _all(options, catalog) if not options.kind or case.kind in options.kind)
        with guard.on_stop(lambda: _show(runner.report)):
            runner.run(case for case in chosen if re.search(options.case, case.name))
    report = runner.report
    _show(report)
    if options.write:
        _publish(options, report, real.gates.release, version)
    return int(any(report.failures()))
