"""The lock files name every package that an install needs: `scripts/bootstrap.py` installs them without resolving."""

import re
import tomllib
from importlib.metadata import PackageNotFoundError, distribution

import pytest
from packaging.requirements import Requirement
from packaging.utils import canonicalize_name

from kcore import __version__
from kcore.env.aiohttp_internals import TESTED_RELEASES
from scripts.bootstrap import LOCK_FILES
from tests.support.paths import ROOT

USERS_QUICK_AND_DEV = ('requirements.lock', 'scripts/locks/quick.lock', 'scripts/locks/dev.lock')


def locked(text: str) -> dict[str, str]:
    """Name → version of what this interpreter installs from a lock file."""
    found = {}
    for line in text.splitlines():
        if not line or line[0] in ' #':
            continue
        requirement = Requirement(line.rstrip('\\ '))
        if requirement.marker is None or requirement.marker.evaluate():
            found[canonicalize_name(requirement.name)] = str(requirement.specifier).removeprefix('==')
    return found


def missing(wanted: list[Requirement], lock: dict[str, str]) -> list[str]:
    """What `wanted`, and what that needs in turn, asks for and `lock` has not, or has in another version."""
    problems = []
    seen = set[tuple[str, str]]()
    waiting = [(r, frozenset({''})) for r in wanted]
    while waiting:
        requirement, extras = waiting.pop()
        if requirement.marker is not None and not any(requirement.marker.evaluate({'extra': e}) for e in extras):
            continue
        name = canonicalize_name(requirement.name)
        if name not in lock or not requirement.specifier.contains(lock[name], prereleases=True):
            problems.append(f'{requirement} (locked: {lock.get(name)})')
            continue
        for extra in {'', *requirement.extras}:
            if (name, extra) not in seen:
                seen.add((name, extra))
                try:
                    needs = distribution(name).requires or ()
                except PackageNotFoundError:
                    problems.append(f'{name} is not installed')
                    continue
                waiting += [(Requirement(r), frozenset({extra})) for r in needs]
    return problems


@pytest.mark.parametrize('name', USERS_QUICK_AND_DEV)
def test_a_lock_file_names_all_that_its_packages_need(name: str) -> None:
    lock = locked((ROOT / name).read_text())
    assert lock
    assert missing([Requirement(f'{package}=={version}') for package, version in lock.items()], lock) == []


def test_a_missing_package_is_found_even_if_only_an_extra_needs_it() -> None:
    lock = locked((ROOT / 'scripts/locks/dev.lock').read_text())
    assert missing([Requirement('httpx2[http2]')], lock) == []
    del lock['h2']
    assert [p.split('<')[0].split('>')[0] for p in missing([Requirement('httpx2[http2]')], lock)] == ['h2']


def test_the_locked_aiohttp_is_one_whose_internals_are_used() -> None:
    """With any other, the tests of the internals would be skipped."""
    assert locked((ROOT / 'requirements.lock').read_text())['aiohttp'] in TESTED_RELEASES
    assert f'pip install aiohttp=={TESTED_RELEASES[-1]}' in (ROOT / 'docs/start/install.md').read_text()


def test_the_change_log_begins_with_the_version_of_the_package() -> None:
    first = next(line for line in (ROOT / 'CHANGELOG.md').read_text().splitlines() if line.startswith('## '))
    assert first == f'## {__version__}'


@pytest.mark.parametrize('name', ['scripts/locks/dev.lock', 'scripts/locks/site.lock'])
def test_users_get_the_versions_that_were_tested_and_documented(name: str) -> None:
    users = locked((ROOT / 'requirements.lock').read_text())
    assert users.items() - locked((ROOT / name).read_text()).items() == set()


def test_the_quick_lock_has_the_users_packages_and_the_versions_of_the_other_tests() -> None:
    users, quick, dev = (locked((ROOT / name).read_text()) for name in USERS_QUICK_AND_DEV)
    assert users.items() - quick.items() == set()
    assert quick.items() - dev.items() == set()


def test_only_the_lock_of_the_site_has_its_packages() -> None:
    group = tomllib.loads((ROOT / 'pyproject.toml').read_text())['dependency-groups']['site']
    names = {canonicalize_name(Requirement(line).name) for line in group}
    assert names <= locked((ROOT / 'scripts/locks/site.lock').read_text()).keys()
    assert names & locked((ROOT / 'scripts/locks/dev.lock').read_text()).keys() == set()


@pytest.mark.parametrize('name', LOCK_FILES.values())
def test_a_lock_has_hashes_and_names_no_host(name: str) -> None:
    text = (ROOT / name).read_text()
    entries = [line for line in text.replace('\\\n', '').splitlines() if line[:1].isalnum()]
    assert [entry for entry in entries if '--hash=sha256:' not in entry] == []
    assert re.findall(r'\S*://\S*', text) == []
