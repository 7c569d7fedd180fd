"""An image of `kctl image build` runs on the cluster's node."""

import itertools

from knode.images.layers.removal import remove_tree
from tests.support.builds import KILL_EVERY
from tests.support.steps import stepping


async def test_a_built_image_is_loaded_and_runs_with_its_files_and_its_user(pods, tmp_path):
    (tmp_path / 'Dockerfile').write_text(f'FROM {pods.registry.image("shell")}\nRUN echo made > /made\nUSER data\n')
    done = pods.machine.kctl('image', 'build', '-t', 'example.test/built:1', str(tmp_path))
    remove_tree(pods.machine.data.parent / 'home/.cache')
    assert 'node-1: loaded example.test/built:1' in done.stderr
    assert await pods.script('cat /made; id -u', image='example.test/built:1') == ['made', '999']


async def test_a_build_that_is_killed_at_any_step_leaves_the_pod_of_the_earlier_image_running(pods, tmp_path):
    name = 'example.test/killed:1'
    context = tmp_path / 'context'
    context.mkdir()
    (context / 'Dockerfile').write_text(f'FROM {pods.registry.image("shell")}\nARG V\nRUN echo $V > /version\n')
    environment = pods.machine.environment | {'KUBELING_BUILD_CACHE': str(tmp_path / 'cache')}
    with stepping('kctl', env=environment, cwd=context, prefix=pods.machine.prefix) as kctl:
        first = kctl.run('image', 'build', '-t', name, '--build-arg=V=first', '.')
        assert first.code == 0, first.output
        before = await pods.idle('earlier', image=name)
        for number in itertools.count(1, KILL_EVERY):
            killed = kctl.run('image', 'build', '-t', name, f'--build-arg=V={number}', '.', kill_at=number)
            if not killed.step or f'node-2: loaded {name}' in killed.output:
                break  # the later steps remove the drafts of killed builds, so each kill would add more steps
        last = kctl.run('image', 'build', '-t', name, '--build-arg=V=last', '.')
    remove_tree(tmp_path / 'cache')
    assert last.code == 0, last.output
    assert number > 1, 'no build was killed'
    assert pods.sh('earlier', 'cat /version') == 'first'
    after = await pods.ready('earlier')
    assert after['status']['containerStatuses'] == before['status']['containerStatuses']
    assert await pods.script('cat /version', image=name) == ['last']
