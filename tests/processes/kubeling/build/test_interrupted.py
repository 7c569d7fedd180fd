"""A build that fails or is killed leaves earlier files and the cache whole."""

import os
import stat

import pytest

from tests.support.builds import KILL_EVERY, Built
from tests.support.steps import stepping


@pytest.mark.needs('userns', 'util-linux')
def test_a_full_disk_leaves_the_earlier_archive_and_is_not_blamed_on_the_cache(project):
    project.write({'a': 'a', 'large': 'x' * 200_000})
    small = project.folder / 'small'
    small.mkdir()
    script = 'mount -t tmpfs -o size=128k small "$0"; echo earlier > "$0/app.tar"; "$@"; cat "$0/app.tar"; ls -A "$0"'
    project.prefix = ('unshare', '--mount', '--map-root-user', 'sh', '-c', script, str(small), 'unshare')
    project.prefix += ('--map-user=4242', '--map-group=4242')
    log = project.run(*project.words('FROM scratch\nCOPY large /', '-q', '-o', f'{small}/app.tar'))
    assert log.splitlines() == [
        f'error: {small}/app.tar cannot be written: no space left on device',
        'earlier',
        'app.tar',
    ]


def test_an_archive_keeps_the_mode_and_the_link_of_the_one_that_it_replaces(project):
    real = project.folder / 'real.tar'
    real.touch(0o640)
    (project.folder / 'image.tar').symlink_to(real)
    project.build('FROM scratch', '--iidfile', '/dev/stdout')
    assert (project.folder / 'image.tar').is_symlink()
    assert stat.S_IMODE(real.stat().st_mode) == 0o640
    assert project.log.splitlines()[-1].startswith('sha256:')


def test_a_kill_at_any_step_leaves_each_output_old_or_new_and_the_next_build_right(project):
    folder = project.folder
    flags = '-t', 'app:1', '-o', f'{folder}/app.tar', '-o', f'{folder}/out', '--iidfile', f'{folder}/id'
    build = 'image', *project.words('FROM base AS made\nCOPY a /\nRUN cp /a /b\nFROM scratch\nCOPY --from=made /b /')
    build = (*build[:-1], *flags, '.')

    def versions():
        in_archive = Built.read(folder / 'app.tar').lines('/b')
        return {*in_archive, (folder / 'out/b').read_text()}

    with stepping('kctl', env=project.env, cwd=project.context, prefix=project.prefix) as kctl:
        project.write({'a': 'first'})
        assert kctl.run(*build).code == 0
        project.write({'a': 'earlier'})
        steps = kctl.run(*build).steps
        assert steps > 50
        earlier = 'earlier'
        for number in range(1, steps + 1, KILL_EVERY):
            project.write({'a': (new := f'version {number}')})
            step = kctl.run(*build, kill_at=number).step
            assert versions() <= {earlier, new}, step
            assert len((folder / 'id').read_text()) == len('sha256:') + 64, step
            again = kctl.run(*build)
            assert (again.code, versions()) == (0, {new}), f'{step}\n{again.output}'
            assert 'damaged' not in again.output, step
            assert (os.listdir(project.cache / 'v1/drafts'), os.listdir(folder / 'out')) == ([], ['b']), step
            earlier = new
