"""`kctl test-operator`: find an operator's bugs by injecting faults."""

from pathlib import Path

import click

from kctl.verbs.lib import flags, values
from kctl.verbs.lib.session import Verb
from kubeling.finder.options import DEFAULT_CHANGES, FINDINGS_DIRECTORY, FaultKind, SearchOptions
from kubeling.text.durations import parse_seconds

PATH = click.Path(path_type=Path)
FILE = click.Path(dir_okay=False, path_type=Path)
FOLDER = click.Path(file_okay=False, path_type=Path)
COUNT = click.IntRange(min=1)
KINDS = ', '.join(FaultKind)
WITH_REPLAY = frozenset({'program', 'replay', 'directory', 'accepted', 'junit', 'html'})
"""The parameters that a replay takes. The stored finding has the others."""


@click.command('test-operator', cls=Verb)
@click.argument('program', metavar='-- COMMAND [ARGS]...', nargs=-1)
@click.option('-f', '--filename', 'manifests', type=PATH, multiple=True, help='Manifests, a Helm chart, and samples.')
@click.option('--scenario', type=PATH, help='A file of steps, or a kuttl or chainsaw test. Default: from the samples.')
@click.option(
    '--deployment', metavar='NAME', default='', help="The operator's Deployment, if the manifests have several."
)
@click.option('-n', '--namespace', metavar='NAME', default='', help="For objects without one. Default: the operator's.")
@click.option('--pods', metavar='KEY=VALUE,...', default='', help='How simulated pods behave, such as ready=false.')
@click.option('--faults', metavar='KINDS', multiple=True, callback=flags.listed, help=f'Or none. Default: {KINDS}.')
@click.option(
    '--changes',
    metavar='N',
    type=click.IntRange(min=0),
    default=DEFAULT_CHANGES,
    help=f'Maximum field changes to try. Default: {DEFAULT_CHANGES}.',
)
@click.option(
    '--undisturbed', metavar='N', type=COUNT, help='Inject no fault, and judge N runs to see false positives.'
)
@click.option('--budget', metavar='DURATION', help='Try no further fault after this real time, such as 5m.')
@click.option('--workers', metavar='N', type=COUNT, help='Number of parallel runs. Default: one for each core.')
@click.option('--controllers', metavar='NAMES', default='*', help="The built-in controllers to run, such as '*,-job'.")
@click.option('--kubernetes-version', 'release', metavar='1.NN', default='', help='Default: the newest release.')
@click.option('--seed', metavar='N', default=0, help="The seed of the cluster's random choices.")
@click.option('--replay', metavar='FINDING', default='', help='Repeat one finding of an earlier search.')
@click.option('--accepted', type=FILE, help='Findings that do not fail the search: lines of `FINDING # reason`.')
@click.option('--junit', type=FILE, help='Also write the report as JUnit XML.')
@click.option('--html', type=FILE, help='Where to write the web page. Default: report.html in --dir.')
@click.option(
    '--dir',
    'directory',
    type=FOLDER,
    default=FINDINGS_DIRECTORY,
    help=f'For the findings. Default: {FINDINGS_DIRECTORY}.',
)
def command(
    *,
    program: tuple[str, ...],
    manifests: tuple[Path, ...],
    scenario: Path | None,
    deployment: str,
    namespace: str,
    pods: str,
    faults: tuple[str, ...],
    changes: int,
    undisturbed: int | None,
    budget: str | None,
    workers: int | None,
    controllers: str,
    release: str,
    seed: int,
    replay: str,
    accepted: Path | None,
    junit: Path | None,
    html: Path | None,
    directory: Path,
) -> int:
    """Find an operator's bugs by injecting faults.

    `kctl test-operator -f config/ -- bin/manager` runs the program in simulated clusters of its own. It changes the
    fields of the samples. Then it repeats each step with one fault, and compares the outcome with undisturbed runs.

    Exit codes: 0 passed, 1 wrong input, 2 findings, 3 the operator could not be tested.
    """
    if replay:
        _check_replay(click.get_current_context())
    elif not program or not (manifests or scenario):
        raise click.UsageError(
            'manifests and a command are needed, as in: kctl test-operator -f config/ -- bin/manager'
        )
    budget_s = None if budget is None else parse_seconds(budget)
    if budget_s is not None and budget_s <= 0:
        raise click.UsageError('--budget must be positive')
    options = SearchOptions(
        command=program,
        manifests=manifests,
        scenario=scenario,
        deployment=deployment,
        namespace=namespace,
        pods=dict(values.pair(part, '--pods') for part in pods.split(',') if part),
        faults=() if list(faults) == ['none'] else tuple(map(_kind, faults or FaultKind)),
        changes=changes,
        undisturbed=undisturbed or 0,
        budget_s=budget_s,
        workers=workers or 0,
        controllers=tuple(controllers.split(',')),
        kubernetes=release,
        seed=seed,
        directory=directory,
    )
    from kubeling.finder.report.command import run  # noqa: PLC0415 — `kctl --help` imports every verb

    return run(options, finding=replay, accepted_file=accepted, junit_file=junit, html_file=html)


def _kind(name: str) -> FaultKind:
    try:
        return FaultKind(name)
    except ValueError:
        raise click.UsageError(f'unknown fault "{name}"; the kinds are {KINDS}') from None


def _check_replay(ctx: click.Context) -> None:
    for option in ctx.command.params:
        is_given = ctx.get_parameter_source(option.name or '') == click.core.ParameterSource.COMMANDLINE
        if is_given and option.name not in WITH_REPLAY:
            raise click.UsageError(f'--replay takes no {option.opts[0]}, because it repeats a stored run')
