"""Chooses the mutants and the tests of a run: those of named parts of the product, or those of changed lines."""

import ast
import functools
import random
import re
from collections.abc import Collection, Iterable
from dataclasses import dataclass
from pathlib import Path

from scripts.mutation_run.mutants import Site, sites
from scripts.mutation_run.signatures import required_arguments
from scripts.suite.changes import changed_files, changed_lines, changed_tests
from tests.support import jobs
from tests.support.tiers import MISSION, SERVERS, UNIT

PACKAGES = ('kapi', 'kclient', 'kcontrol', 'kcore', 'kctl', 'kingress', 'knode', 'kstore', 'kubeling')


@dataclass(frozen=True)
class Part:
    paths: tuple[str, ...]
    mutants: int | None = None
    """The size of its sample. None takes all."""
    tests: str | None = None
    """A regular expression for the paths of its test files, if they are not those of the presubmit."""


CRITICAL = {
    'authn': Part(('kapi/authn',)),
    'authz': Part(('kapi/authz',)),
    'verbs': Part(('kapi/registry/verbs',)),
    'admission': Part(('kapi/admission/chain.py', 'kapi/admission/matching.py')),
    'election': Part(('kclient/election.py',)),
    'ownership': Part(('kcontrol/adoption.py', 'kcontrol/controllers/gc')),
}
"""A mistake in these breaks a rule of security or a guarantee. The samples of other parts leave their files out."""
CORE = {
    **CRITICAL,
    **{package: Part((package,), 60) for package in ('kstore', 'kapi', 'kclient', 'kcontrol')},
    'pods': Part(('knode/pods',), 60),
}
PLANS = (
    'knode/pods/plan.py',
    'kcontrol/controllers/daemonset/placement.py',
    'kcontrol/controllers/daemonset/plan.py',
    'kcontrol/controllers/deployment/plan.py',
    'kcontrol/controllers/deployment/rollout.py',
    'kcontrol/controllers/job/backoff.py',
    'kcontrol/controllers/job/perindex.py',
    'kcontrol/controllers/job/plan.py',
    'kcontrol/controllers/job/policy.py',
    'kcontrol/controllers/statefulset/plan.py',
)
"""The decisions that stop, restart or replace a pod."""
TESTS_OF_PLANS = (
    r'unit/knode/pods/test_plan(_rules)?\.'
    r'|unit/kcontrol/controllers/test_(\w+_rules|deployment_plan|ordered_plans|proportional_scaling)\.'
)
PARTS = {
    **CORE,
    'plans': Part(PLANS, tests=TESTS_OF_PLANS),
    'knode': Part(('knode',), 60),
    'builder': Part(('kubeling/build',), 42, '/kubeling/build/'),
    'saved': Part(('kubeling/cluster/archives/saved',), 42, '/saved/|/test_saved'),
    'kind': Part(('kubeling/cluster/compat/kind',), 42, r'/test_kind[._]'),
    'envtest': Part(('kubeling/cluster/compat/envtest',), 42, '/test_envtest'),
    'etcd': Part(('kstore/etcdapi',), 42, '/etcdapi/|/standalone/'),
}


def _modules(paths: Iterable[str]) -> set[str]:
    return {str(file) for path in map(Path, paths) for file in (path, *path.rglob('*.py')) if file.suffix == '.py'}


@functools.cache
def _required() -> dict[str, set[str]]:
    return required_arguments(ast.parse(Path(path).read_text()) for path in _modules(PACKAGES))


def _sites(path: str) -> list[Site]:
    return sites(Path(path).read_text(), _required())


def sample(name: str, seed: int, count: int | None) -> list[tuple[str, Site]]:
    """The paths and sites of `count` mutants of a part, each as likely as any other, or of all for None."""
    paths = _modules(PARTS[name].paths)
    if name not in CRITICAL:
        paths -= _modules(path for part in CRITICAL.values() for path in part.paths)
    return draw([(path, site) for path in sorted(paths) for site in _sites(path)], name, seed, count)


def draw[T](pool: list[T], name: str, seed: int, count: int | None) -> list[T]:
    """Draw `count` mutants of a pool, or all for None, and print how many exist. `name` and `seed` decide which."""
    print(f'{name}: {len(pool)} mutants exist', flush=True)
    if count is None or count >= len(pool):
        return pool
    return [pool[index] for index in sorted(random.Random(f'{name} {seed}').sample(range(len(pool)), count))]


def of_changed_lines(since: str) -> list[tuple[str, Site]]:
    found = []
    for path in sorted(_modules(PACKAGES).intersection(changed_files(Path.cwd(), since))):
        lines = changed_lines(Path.cwd(), since, path)
        found += [(path, site) for site in _sites(path) if not lines.isdisjoint(site.lines)]
    return found


def _test_files() -> list[str]:
    return sorted(str(path) for path in Path('tests').rglob('test_*.py'))


def matching_tests(pattern: str) -> list[str]:
    return [file for file in _test_files() if re.search(pattern, file)]


def lower_tiers() -> list[str]:
    return [file for file in _test_files() if file.startswith((UNIT, SERVERS))]


def presubmits_processes() -> list[str]:
    """The presubmit's tests of real processes, as folders, files and test functions."""
    smoke = jobs.Jobs(Path.cwd()).by_name['smoke'].tests
    return [MISSION, *(entry for entry in smoke if not entry.startswith(MISSION))]


def tests_near(paths: Collection[str], since: str) -> list[str]:
    """The changed test files, and those of the lower tiers in a folder that is named as one of these modules'."""
    folders = {folder for path in paths for folder in Path(path).parts[:-1]}
    near = {file for file in lower_tiers() if folders.intersection(Path(file).parts)}
    return sorted(near.union(changed_tests(Path.cwd(), since)))
