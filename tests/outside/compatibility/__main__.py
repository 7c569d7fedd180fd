"""Run every kubectl verb, Python clients, kopf's examples and other programs; write `docs/evidence/clients.md`.

`python -m tests.outside.compatibility [--kubeconfig F] [--versions 1.27,1.37] [--only WORD] [--write]`. Without a
kubeconfig a cluster is started and stopped again. Each check is a small shell script; `$K` is the kubectl under test,
working in a namespace of its own. A check passes when the script ends with 0.
"""

import argparse
import concurrent.futures
import contextlib
import functools
import json
import os
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from importlib import metadata
from pathlib import Path

from tests.lab import guard
from tests.lab.genuine import require_real_program
from tests.lab.localcluster import cluster
from tests.lab.systems import require_linux
from tests.lab.upstream import SetupError
from tests.outside.compatibility import kopf
from tests.outside.compatibility.checks import CLIENTS, KNOWN_MISSING, SETUP, VERBS
from tests.outside.compatibility.programs import FOLDER, PROGRAMS, Program
from tests.outside.compatibility.streams import STREAM_CLIENTS, STREAM_VERBS
from tests.support.kubectl import KUBECTL
from tests.support.needs import kubectl_minor
from tests.support.paths import ROOT
from tests.support.ports import free_port

VERSIONS = ('1.27', '1.28', '1.29', '1.30', '1.31', '1.32', '1.33', '1.34', '1.37')
TIMEOUT_S = 240
WORKERS = 4
REPORT = ROOT / 'docs' / 'evidence' / 'clients.md'
SINGLE_RUNS = '\n## Single runs\n'
"""The heading of the report's last section, which this script does not generate."""


@dataclass(frozen=True)
class Outcome:
    check: str
    subject: str
    """kubectl version or client library."""
    passed: bool | None
    """Whether the check passed; None if it was not run."""
    said: str

    def __post_init__(self) -> None:
        if not guard.stopped():  # a signal deletes the namespaces of the running checks, which then fail
            FINISHED.append(self)


FINISHED: list[Outcome] = []
"""Every outcome so far, of all threads."""


Found = tuple[list[Outcome], list[Outcome], list[Outcome], list[Outcome]]
"""The outcomes of kubectl's verbs, of the clients' calls, of kopf's examples, and of other programs."""


def binary(version: str) -> str | None:
    """A versioned kubectl: on the PATH as kubectl or kubectl.1.32, or beside a `kubectl` that dispatches."""
    if version == f'1.{kubectl_minor()}':
        return KUBECTL
    name = f'kubectl.{version}'
    return shutil.which(name) or shutil.which(name, path=Path(KUBECTL).resolve().parent)


def shell(script: str, env: dict[str, str]) -> tuple[bool, str]:
    try:
        done = subprocess.run(
            ['bash', '-euo', 'pipefail', '-c', script],
            env=env,
            capture_output=True,
            text=True,
            timeout=TIMEOUT_S,
            check=False,
            stdin=subprocess.DEVNULL,
        )
    except subprocess.TimeoutExpired:
        return False, f'no end within {TIMEOUT_S} s'
    return done.returncode == 0, ' '.join((done.stderr or done.stdout).split())[-300:]


def newest_kubectl() -> str:
    return next((p for p in map(binary, reversed(VERSIONS)) if p), 'kubectl')


@contextlib.contextmanager
def check_environment(namespace: str, kubeconfig: str, kubectl: str, **more: str) -> Iterator[dict[str, str]]:
    """The environment of a check, with an empty home directory. The namespace is deleted afterwards."""
    with tempfile.TemporaryDirectory() as home:
        env = {
            **os.environ,
            'KUBECONFIG': kubeconfig,
            'HOME': home,
            'NS': namespace,
            'KUBECTL': kubectl,
            'K': f'{kubectl} -n {namespace}',
            'PYTHON': sys.executable,
            'KUBECTL_KUBERC': 'false',
            **more,
        }
        delete = functools.partial(shell, '$KUBECTL delete namespace $NS --wait=false --request-timeout=10s', env)
        with guard.on_stop(delete):
            yield env
        delete()


def run_kubectl(version: str, kubeconfig: str, only: str) -> list[Outcome]:
    """Run the checks of all verbs with one version of kubectl."""
    program = binary(version)
    minor = version.partition('.')[2]
    assert program is not None
    with check_environment(f'compat-1-{minor}', kubeconfig, program, MINOR=minor, EDITOR='true') as env:
        ok, said = shell(SETUP, env)
        if not ok:
            return [Outcome('setup', version, passed=False, said=said)]
        checks = (VERBS | STREAM_VERBS).items()
        return [Outcome(name, version, *shell(f'cd\n{script}', env)) for name, script in checks if only in name]


def run_program(program: Program, kubeconfig: str) -> Outcome:
    with tempfile.TemporaryDirectory() as libraries:
        Path(libraries).chmod(0o755)  # pods with runAsUser read it
        paths = {'LIBRARIES': libraries, 'PROGRAMS': str(FOLDER), 'PYTHON': sys.executable}
        ok, said = shell(f'cd "$LIBRARIES"\n{program.install}', {**os.environ, **paths})
        if not ok:
            return Outcome(program.covers, program.name, None, said)
        with check_environment(
            f'compat-{program.name.lower().split()[0]}', kubeconfig, newest_kubectl(), **paths
        ) as env:
            ok, said = shell(f'cd\n{kopf.NAMESPACE}\nsource "$PROGRAMS/{program.script}"', env)
            version = Path(env['HOME'], 'version').read_text() if ok else ''
    return Outcome(program.covers, f'{program.name} {version}'.strip(), ok, said)


def run_client(name: str, kubeconfig: str) -> list[Outcome]:
    version = subprocess.check_output([KUBECTL, '--kubeconfig', kubeconfig, 'get', '--raw', '/version'])
    minor = json.loads(version)['minor']
    env = {**os.environ, 'KUBECONFIG': kubeconfig, 'PYTHON': sys.executable, 'SERVER_MINOR': minor}
    checks = CLIENTS[name] | STREAM_CLIENTS.get(name, {})
    return [Outcome(check, name, *shell(f'$PYTHON - <<"END"\n{code}\nEND', env)) for check, code in checks.items()]


def run_example(name: str, script: str, kubeconfig: str, where: tuple[Path, Path]) -> Outcome:
    """Run one of kopf's examples."""
    namespace = f'compat-kopf-{name.partition("-")[0]}'
    examples, libraries = where
    more = {'PORT': str(free_port()), 'EXAMPLES': str(examples), 'LIBRARIES': str(libraries)}
    with check_environment(namespace, kubeconfig, newest_kubectl(), **more) as env:
        return Outcome(name, 'kopf', *shell(f'cd\n{kopf.NAMESPACE}\n{kopf.PRELUDE}\n{script}', env))


def run_examples(kubeconfig: str, only: str) -> list[Outcome]:
    together = {n: s for n, s in kopf.TOGETHER.items() if only in n}
    alone = {n: s for n, s in kopf.ALONE.items() if only in n}
    if not (together or alone):
        return []
    with kopf.fetched() as (examples, libraries, why):
        if examples is None:
            return [Outcome(name, 'kopf', None, why) for name in (*together, *alone)]
        env = {**os.environ, 'KUBECONFIG': kubeconfig, 'KUBECTL': newest_kubectl(), 'EXAMPLES': str(examples)}
        ok, said = shell(kopf.SETUP, env)
        if not ok:
            return [Outcome('setup', 'kopf', passed=False, said=said)]

        def run(item: tuple[str, str]) -> Outcome:
            return run_example(*item, kubeconfig, (examples, libraries))

        with concurrent.futures.ThreadPoolExecutor(WORKERS) as pool:
            found = [*pool.map(run, together.items()), *map(run, alone.items())]
        left = sorted(p.name for p in examples.iterdir() if p.is_dir() and p.name not in kopf.TOGETHER | kopf.ALONE)
        return [*found, *(Outcome(name, 'kopf', None, 'no check is written for it') for name in left if only in name)]


def score(outcomes: Sequence[Outcome]) -> str:
    return f'{sum(o.passed is True for o in outcomes)} of {len(outcomes)}'


def table(heading: str, outcomes: Sequence[Outcome]) -> Iterator[str]:
    """A table of how many checks each subject has passed. Subjects with the same score share a row."""
    subjects_by_score: dict[str, list[str]] = {}
    for subject in dict.fromkeys(o.subject for o in outcomes):
        subjects_by_score.setdefault(score([o for o in outcomes if o.subject == subject]), []).append(subject)
    yield f'| {heading} | passed |'
    yield '|---|---|'
    for passed, subjects in subjects_by_score.items():
        yield f'| {", ".join(subjects)} | {passed} |'


def mark(outcome: Outcome) -> str:
    return {True: '✓', False: '✗', None: f'not run: {outcome.said}'}[outcome.passed]


def _client_versions() -> str:
    return ', '.join(f'{name} {metadata.version(name)}' for name in (*CLIENTS, 'lightkube-models')) + '.'


def report(found: Found) -> str:
    verbs, clients, examples, programs = found
    lines = [
        '# kubectl and other clients',
        '',
        '`python -m tests.outside.compatibility --write` runs the checks of `tests/outside/compatibility/` on '
        'unmodified programs, and writes this page, except its last section.',
        '',
        '## kubectl',
        '',
        'The checks use each verb, with its main flags and streams.',
        '',
        *table('kubectl', verbs),
        '',
        '## Python clients',
        '',
        _client_versions(),
        '',
        *table('client', clients),
        '',
        f"Of kopf's own example operators, {score(examples)} pass. "
        'They are judged by their log lines, status, events, children and refusals.',
        '',
        '## Other programs',
        '',
        '| program | check | |',
        '|---|---|---|',
        *(f'| {o.subject} | {o.check} | {mark(o)} |' for o in programs),
    ]
    if not_run := [o for o in (*verbs, *clients, *examples) if o.passed is None]:
        lines += ['', '## What was not run', '', *(f'- **{o.check}** ({o.subject}): {o.said}' for o in not_run)]
    failed = [o for o in (*verbs, *clients, *examples, *programs) if o.passed is False]
    if failed:
        lines += ['', '## What fails, and why', '']
        for check in dict.fromkeys(o.check for o in failed):
            who = ', '.join(o.subject for o in failed if o.check == check)
            lines.append(f'- **{check}** ({who}): {KNOWN_MISSING.get(check, "a defect")}')
    _, heading, single_runs = REPORT.read_text().partition(SINGLE_RUNS)
    return '\n'.join(lines) + '\n' + heading + single_runs


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument('--kubeconfig', help='of a running cluster; one is started when missing')
    parser.add_argument('--versions', default=','.join(VERSIONS))
    parser.add_argument('--only', default='', help='checks whose name contains this')
    parser.add_argument('--write', action='store_true', help='write docs/evidence/clients.md')
    given = parser.parse_args()
    require_linux('compatibility', 'for real pods')
    if not shutil.which('kubectl'):
        parser.error('kubectl is not on the PATH')
    try:
        require_real_program(KUBECTL)
    except SetupError as error:
        parser.error(str(error))
    guard.begin('compatibility')
    with guard.on_stop(lambda: summarize(FINISHED)):
        if given.kubeconfig is None:
            with cluster() as data:
                return check(f'{data}/kubeconfig', given)
        return check(given.kubeconfig, given)


def summarize(outcomes: Sequence[Outcome]) -> None:
    for outcome in outcomes:
        if not outcome.passed:
            how = 'FAIL' if outcome.passed is False else 'SKIP'
            print(f'{how} {outcome.subject} {outcome.check}: {outcome.said}')
    summary = f'{score(outcomes)} passed'
    print(f'partial: {summary}' if guard.stopped() else summary)


def check(kubeconfig: str, given: argparse.Namespace) -> int:
    versions = [v for v in given.versions.split(',') if v and binary(v)]
    with concurrent.futures.ThreadPoolExecutor(WORKERS) as pool:
        verbs = [o for os_ in pool.map(lambda v: run_kubectl(v, kubeconfig, given.only), versions) for o in os_]
        names = [] if given.only else list(CLIENTS)
        clients = [o for found in pool.map(lambda n: run_client(n, kubeconfig), names) for o in found]
    examples = run_examples(kubeconfig, given.only)
    programs = [run_program(program, kubeconfig) for program in PROGRAMS if given.only in program.name]
    outcomes = (*verbs, *clients, *examples, *programs)
    summarize(outcomes)
    if given.write:
        REPORT.write_text(report((verbs, clients, examples, programs)))
    return int(any(o.passed is False and o.check not in KNOWN_MISSING for o in outcomes))


if __name__ == '__main__':
    sys.exit(main())
