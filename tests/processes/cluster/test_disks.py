"""Each state of a disk in docs/operate/disks.md has a way back, which its messages give.

A test is one cell of that table, and leaves its cluster whole for the next. `-k` runs any of them alone.
"""

import contextlib
import json
import shutil

import pytest

from kclient.errors import ApiError
from kcore.env import Env
from kubeling.cluster.machines.plan import load_machine
from tests.lab.cluster import until
from tests.support.kubeling.cluster.machines.disks import CONFIGMAPS, advised, disk_lab

pytestmark = [pytest.mark.timeout(900), pytest.mark.needs('lab')]

NETWORK = ('do not reach each other', 'check that all servers reach')
ROTATE = ('cluster', 'rotate', '--authorities', '--forget-old')
PASSPHRASE = {'env': {'KUBELING_BACKUP_PASSPHRASE': 'correct horse'}}


class Clusters:
    """Keeps one cluster for as long as the tests want its size and leave it whole."""

    def __init__(self, folders):
        self._folders = folders
        self._stack = contextlib.ExitStack()
        self._whole = None

    @contextlib.contextmanager
    def of(self, *, servers, new=False, keep=True):
        """new: no earlier test has used it. keep: the test leaves it as the next one expects it."""
        cluster = self._whole
        self._whole = None
        if new or cluster is None or len(cluster.servers) != servers:
            self._stack.close()
            cluster = self._stack.enter_context(disk_lab(self._folders.mktemp('disks'), servers))
        yield cluster
        cluster.check()
        self._whole = cluster if keep else None

    def close(self):
        self._stack.close()


@pytest.fixture(scope='module')
def clusters(tmp_path_factory):
    with contextlib.closing(Clusters(tmp_path_factory)) as kept:
        yield kept


def blames_network(text):
    return [phrase for phrase in NETWORK if phrase in text]


def replace_as_advised(c, server, observer):
    """Start a server with an old store member, and do what both its terminal and another server say."""
    c.switch_on(server)
    said = c.terminal(server, f'{server}: its store member is an old copy', 'That loses no write')
    elsewhere = c.report(observer, 'machines', f'{server}: its store member is an old copy', 'kctl cluster replace')
    assert blames_network(said + elsewhere) == []
    assert advised(said, 'kctl cluster replace') == advised(elsewhere, 'kctl cluster replace')
    c.kctl(server, *advised(said, 'kctl cluster replace')[1:])
    c.ready(server)


def join_after_removal(c, machine, words, server):
    """Join a server whose address is still in the roster, by following each refusal."""
    c.start_join(machine, words, server)
    removal = advised(c.last_words(machine), 'kctl machines remove')[1:]
    c.stop(machine)
    assert 'add --force' in c.kctl(server, *removal, check=False)
    said = c.kctl(server, *removal, '--force')
    c.join(machine, words, server)
    return said


def rejoin_the_others(c, recovered):
    """The other servers give way to a recovered one, and say how to join it."""
    for server in c.servers:
        if server is not recovered:
            c.start_join(server, advised(c.last_words(server), 'kctl server --join'), recovered)
    for server in c.servers:
        c.ready(server)


def boot_all_from(c, images):
    for server in c.servers:
        server.kill()
    for server, image in zip(c.servers, images, strict=True):
        c.put_back(server, image)
    c.switch_on(*c.servers)


def recover_as_advised(c, server, said):
    """Stop all servers, recover this one, and join the others to it."""
    for other in c.servers:
        c.stop(other)
    c.start(server, *advised(said, 'kctl server --recover'))
    c.ready(server)
    for other in c.servers:
        if other is not server:
            c.join(other, advised(said, 'kctl server --join'), server)


def give_the_volume_up(c, machine, server):
    pod = c.witness.pod_at[machine.address]
    c.kctl(server, 'delete', f'pvc/data-{pod}', '--wait=false')
    c.kctl(server, 'delete', f'pod/{pod}')


# -- one of three servers ------------------------------------------------------------------------------------------


def test_the_first_server_stops_if_its_image_is_from_before_the_others_joined(clusters):
    with clusters.of(servers=3, new=True) as c:
        km1, km2, _ = c.servers
        c.move_on()
        c.put_back(km1, c.founding_image)
        c.switch_on(km1)
        said = c.last_words(km1)
        assert 'this disk is an old copy' in said
        assert 'cluster replace' not in c.report(km2, 'machines', 'Its terminal gives the way back')
        join_after_removal(c, km1, advised(said, 'kctl server --join'), km2)
        give_the_volume_up(c, km1, km2)


def test_one_of_three_servers_returns_from_an_image_and_its_terminal_goes_on(clusters):
    with clusters.of(servers=3) as c:
        km1, km2, km3 = c.servers
        image = c.image(km2)
        c.move_on()
        c.put_back(km2, image)
        replace_as_advised(c, km2, km1)
        c.terminal(km1, 'km2: its store member is an old copy')
        c.terminal(km2, 'leads the store')
        c.stop(km3)
        c.terminal(km2, 'km3/store-1 is lost')
        c.switch_on(km3)


@pytest.mark.repetition
def test_one_of_three_servers_returns_from_an_image_with_a_member_that_was_replaced_since(clusters):
    with clusters.of(servers=3) as c:
        km1, km2, _ = c.servers
        image = c.image(km2)
        c.kctl(km2, 'cluster', 'replace', 'store-1')
        c.check()
        c.put_back(km2, image)
        replace_as_advised(c, km2, km1)


@pytest.mark.repetition
@pytest.mark.parametrize('rotation', [ROTATE[:2], ROTATE], ids=['keys', 'authorities'])
def test_one_of_three_servers_returns_from_an_image_from_before_a_rotation(clusters, rotation):
    with clusters.of(servers=3) as c:
        km1, km2, _ = c.servers
        image = c.image(km2)
        c.kctl(km1, *rotation)
        c.move_on()
        c.put_back(km2, image)
        c.switch_on(km2)
        said = c.terminal(km2, 'kctl machines remove km2 --force')
        assert blames_network(said + c.kctl(km1, 'machines', check=False)) == []
        assert 'cluster replace' not in said
        c.stop(km2)
        c.kctl(km1, *advised(said, 'kctl machines remove')[1:])
        c.join(km2, advised(said, 'kctl server --join'), km1)


@pytest.mark.repetition
def test_one_of_three_servers_gets_a_new_member_if_only_its_store_is_gone(clusters):
    with clusters.of(servers=3) as c:
        km3 = c.servers[2]
        c.stop(km3)
        for directory in c.data(km3).glob('store-1*'):
            shutil.rmtree(directory)
        c.switch_on(km3)
        c.ready(km3)


@pytest.mark.repetition
def test_one_of_three_servers_joins_again_with_an_empty_disk(clusters):
    with clusters.of(servers=3) as c:
        km1, _, km3 = c.servers
        c.put_back(km3, None)
        said = join_after_removal(c, km3, ['kctl', 'server', '--join', 'URL'], km1)
        assert f'data-{c.witness.pod_at[km3.address]}' in said
        give_the_volume_up(c, km3, km1)


@pytest.mark.repetition
def test_one_of_three_servers_returns_from_an_image_from_before_another_member_was_replaced(clusters):
    with clusters.of(servers=3) as c:
        km1, km2, km3 = c.servers
        image = c.image(km2)
        c.kctl(km3, 'cluster', 'replace', 'store-1')
        c.move_on()
        c.put_back(km2, image)
        replace_as_advised(c, km2, km1)


@pytest.mark.repetition
def test_one_of_three_servers_joins_again_from_an_image_from_before_its_removal(clusters):
    with clusters.of(servers=3) as c:
        km1, _, km3 = c.servers
        c.put_back(km3, c.image(km3))
        c.kctl(km1, 'machines', 'remove', 'km3', '--force')
        c.switch_on(km3)
        said = c.last_words(km3)
        assert 'this machine was removed' in said
        c.join(km3, advised(said, 'kctl server --join'), km1)


@pytest.mark.repetition
def test_the_first_server_joins_again_if_its_image_is_from_before_the_others_and_a_rotation(clusters):
    with clusters.of(servers=3) as c:
        km1, km2, _ = c.servers
        c.kctl(km1, *ROTATE)
        c.put_back(km1, c.founding_image)
        c.switch_on(km1)
        c.ready(km1)
        said = c.terminal(km2, 'kctl machines remove km1 --force')
        assert blames_network(said + c.kctl(km2, 'machines')) == []
        c.stop(km1)
        c.kctl(km2, *advised(said, 'kctl machines remove')[1:])
        c.join(km1, advised(said, 'kctl server --join'), km2)
        give_the_volume_up(c, km1, km2)


# -- several servers -----------------------------------------------------------------------------------------------


def test_all_three_servers_return_from_images_of_different_ages(clusters):
    with clusters.of(servers=3) as c:
        km1, km2, km3 = c.servers
        images = {}
        for server in c.servers:
            c.catch_up()
            images[server] = c.image(server)
            c.move_on()
        for server in c.servers:
            server.kill()
        for server in c.servers:
            c.put_back(server, images[server])
        c.switch_on(km3, km2, km1)
        advice = 'km2: its store member is an old copy', 'km3 has the longest log', 'That loses the writes'
        for server in c.servers:
            assert blames_network(c.terminal(server, *advice)) == []
        status = c.report(km3, 'cluster status', *advice, 'km1: its store member is an old copy')
        assert blames_network(status) == []
        assert 'cluster replace' not in status
        c.writes &= images[km3].writes

        recover = advised(status, 'kctl server --recover')
        c.stop(km2)
        c.start(km2, *recover)
        assert 'km3 has a longer log' in c.last_words(km2)
        c.switch_on(km2)
        c.stop(km3)
        c.start(km3, *recover)
        c.ready(km3)
        c.last_words(km1)
        assert "km1 still holds the cluster's keys" in c.kctl(km3, 'machines', 'remove', 'km1', '--force')
        rejoin_the_others(c, km3)


@pytest.mark.repetition
def test_two_of_three_servers_return_from_images_and_the_writes_of_the_third_can_be_kept(clusters):
    with clusters.of(servers=3) as c:
        km1, km2, km3 = c.servers
        images = c.images(km1, km2)
        c.move_on()
        km2.kill()
        for server, image in zip((km1, km2), images, strict=True):
            c.put_back(server, image)
        c.switch_on(km1, km2)
        said = c.terminal(km3, 'It may have writes that they lack', '--recover` on km3')
        c.report(km1, 'machines', 'It may have writes that they lack', '--recover` on km3')
        recover_as_advised(c, km3, said)


@pytest.mark.repetition
def test_all_three_servers_return_from_images_of_one_moment_by_themselves(clusters):
    with clusters.of(servers=3) as c:
        images = c.images(*c.servers)
        c.move_on()
        boot_all_from(c, images)
        c.writes &= images[0].writes
        for server in c.servers:
            c.ready(server)


@pytest.mark.repetition
def test_the_writes_of_the_only_image_from_after_a_rotation_can_be_kept(clusters):
    with clusters.of(servers=3) as c:
        km1, km2, km3 = c.servers
        older = c.images(km1, km2)
        c.kctl(km1, *ROTATE)
        c.move_on()
        boot_all_from(c, [*older, c.image(km3)])
        advice = 'writes that only km3 has', '--recover` on km3'
        said = c.terminal(km3, *advice)
        assert blames_network(said + c.report(km1, 'machines', *advice)) == []
        recover_as_advised(c, km3, said)


@pytest.mark.repetition
def test_all_three_servers_return_from_images_of_different_ages_with_one_from_before_a_rotation(clusters):
    with clusters.of(servers=3) as c:
        km1, km2, km3 = c.servers
        oldest = c.image(km1)
        c.kctl(km1, *ROTATE)
        older = c.image(km2)
        c.move_on()
        boot_all_from(c, [oldest, older, c.image(km3)])
        said = c.terminal(km3, 'The log of km1 cannot be compared', 'km3 has the longest log')
        oldest_said = c.terminal(km1, 'kctl server --join')
        assert blames_network(said + oldest_said) == []
        c.stop(km1)
        c.stop(km3)
        c.start(km3, *advised(said, 'kctl server --recover'))
        c.ready(km3)
        c.join(km2, advised(c.last_words(km2), 'kctl server --join'), km3)
        c.join(km1, advised(oldest_said, 'kctl server --join'), km3)


@pytest.mark.repetition
@pytest.mark.parametrize('kept', ['newer', 'older'])
def test_the_owner_chooses_between_images_on_both_sides_of_a_restore(clusters, kept):
    with clusters.of(servers=3) as c:
        km1, km2, km3 = c.servers
        c.kctl(km3, 'backup', f'{kept}.backup', **PASSPHRASE)
        older = c.images(km1, km2)
        for server in c.servers:
            c.stop(server)
        c.kctl(km3, 'restore', f'{kept}.backup', '--force', '--no-volumes', **PASSPHRASE)
        c.switch_on(km3)
        c.ready(km3)
        for server in (km1, km2):
            c.join(server, ['kctl', 'server', '--join', 'URL'], km3)
        c.check()
        boot_all_from(c, [*older, c.image(km3)])
        advice = 'writes that only km3 has', '--recover` on km3'
        said = c.terminal(km3, *advice)
        assert blames_network(said + c.report(km1, 'machines', *advice)) == []
        if kept == 'newer':
            recover_as_advised(c, km3, said)
        else:
            c.writes &= older[0].writes
            c.stop(km3)
            c.kctl(km1, *advised(said, 'kctl machines remove')[1:])
            c.join(km3, advised(said, 'kctl server --join'), km1)
            c.stop(c.agent)
            c.join(c.agent, ['kctl', 'agent', '--server', 'URL'], km1)


@pytest.mark.repetition
def test_all_three_servers_are_restored_onto_empty_disks(clusters):
    with clusters.of(servers=3) as c:
        km1, km2, km3 = c.servers
        saved = c.witness.records()
        c.kctl(km1, 'backup', 'all.backup', **PASSPHRASE)
        for server in c.servers:
            c.put_back(server, None, restored=saved)
        left = [f'--leave={machine.name}' for machine in (km2, km3, c.agent)]  # their pods must run apart
        c.kctl(km1, 'restore', 'all.backup', *left, **PASSPHRASE)
        c.switch_on(km1)
        c.ready(km1)
        for server in (km2, km3):
            c.kctl(km1, 'machines', 'remove', server.name, '--force')
            c.join(server, ['kctl', 'server', '--join', 'URL'], km1)
        c.kctl(km1, 'scale', 'statefulset/db', '--replicas=0')
        c.report(km1, 'get pods', 'No resources')
        for server in (km2, km3):
            c.kctl(km1, 'volume', 'restore', f'data-{c.witness.pod_at[server.address]}', 'all.backup', **PASSPHRASE)
        c.kctl(km1, 'scale', 'statefulset/db', '--replicas=4')


@pytest.mark.repetition
def test_clones_of_all_three_servers_are_refused(clusters):
    with clusters.of(servers=3) as c:
        copies = [c.clone(server) for server in c.servers]
        for copy in copies:
            c.start_clone(copy, 'server')
        for copy in copies:
            assert 'counts as a copy' in c.last_words(copy)
            copy.kill()


@pytest.mark.repetition
def test_the_voter_of_two_servers_returns_from_an_image_and_the_newer_writes_can_be_given_up(clusters):
    with clusters.of(servers=2) as c:
        km1, km2 = c.servers
        image = c.image(km1)
        c.move_on()
        c.put_back(km1, image)
        c.switch_on(km1)
        said = c.terminal(km2, 'It may have writes that they lack', 'To give those up')
        c.writes &= image.writes
        c.kctl(km2, *advised(said, 'kctl cluster replace')[1:])


# -- an agent, and the only server ---------------------------------------------------------------------------------


@pytest.mark.repetition
def test_an_agent_returns_from_an_image_by_itself(clusters):
    with clusters.of(servers=1) as c:
        image = c.image(c.agent)
        c.kctl(c.servers[0], 'delete', 'pod', c.witness.pod_at[c.agent.address])
        c.check()
        c.put_back(c.agent, image)
        c.switch_on(c.agent)
        c.ready(c.agent)


@pytest.mark.repetition
def test_an_agent_joins_again_with_an_empty_disk(clusters):
    with clusters.of(servers=1) as c:
        [km1] = c.servers
        c.put_back(c.agent, None)
        c.join(c.agent, ['kctl', 'agent', '--server', 'URL'], km1)
        uid = load_machine(c.data(c.agent), Env.real()).uid
        c.report(km1, 'get nodes --show-labels', uid)  # by which a removal makes the machine stop
        give_the_volume_up(c, c.agent, km1)


@pytest.mark.repetition
def test_an_agent_joins_again_from_an_image_from_before_a_rotation(clusters):
    with clusters.of(servers=1) as c:
        [km1] = c.servers
        image = c.image(c.agent)
        c.kctl(km1, *ROTATE)
        c.put_back(c.agent, image)
        c.switch_on(c.agent)
        said = c.terminal(c.agent, 'does not trust', 'kctl agent --server')
        c.stop(c.agent)
        c.join(c.agent, advised(said, 'kctl agent --server'), km1)


@pytest.mark.repetition
@pytest.mark.parametrize('role', ['agent', 'server'])
def test_a_clone_is_refused_while_its_original_runs(clusters, role):
    with clusters.of(servers=1) as c:
        copy = c.clone(c.agent if role == 'agent' else c.servers[0])
        c.start_clone(copy, role)
        assert 'counts as a copy' in c.last_words(copy)
        copy.kill()


def test_the_only_server_returns_from_an_image_while_its_agent_runs(clusters):
    with clusters.of(servers=1) as c:
        [km1] = c.servers
        image = c.image(km1)
        c.kctl(km1, 'delete', 'pod', c.witness.pod_at[c.agent.address])
        c.check()
        c.put_back(km1, image)
        c.writes &= image.writes
        c.switch_on(km1)
        c.ready(km1)
        # Only an agent that has noticed ends the pod which the image has, and then starts its successor.
        c.kctl(km1, 'delete', 'pod', c.witness.pod_at[c.agent.address])


@pytest.mark.repetition
def test_the_only_server_returns_from_an_image_from_before_a_rotation(clusters):
    with clusters.of(servers=1) as c:
        [km1] = c.servers
        image = c.image(km1)
        c.kctl(km1, *ROTATE)
        c.put_back(km1, image)
        c.writes &= image.writes
        c.switch_on(km1)
        c.ready(km1)
        said = c.terminal(c.agent, 'kctl agent --server')
        c.stop(c.agent)
        c.join(c.agent, advised(said, 'kctl agent --server'), km1)


@pytest.mark.repetition
def test_the_only_server_is_restored_onto_an_empty_disk_while_its_agent_runs(clusters):
    with clusters.of(servers=1) as c:
        [km1] = c.servers
        saved = c.witness.records()
        c.kctl(km1, 'backup', 'restored.backup', **PASSPHRASE)
        c.put_back(km1, None, restored=saved)
        c.kctl(km1, 'restore', 'restored.backup', '--leave', c.agent.name, **PASSPHRASE)
        c.switch_on(km1)
        c.ready(km1)


@pytest.mark.repetition
def test_an_agent_gets_its_volume_from_a_backup_onto_an_empty_disk(clusters):
    with clusters.of(servers=1) as c:
        [km1] = c.servers
        claim = f'data-{c.witness.pod_at[c.agent.address]}'
        saved = c.witness.records()
        c.kctl(km1, 'backup', 'volumes.backup', **PASSPHRASE)
        c.put_back(c.agent, None, restored=saved)
        c.join(c.agent, ['kctl', 'agent', '--server', 'URL'], km1)
        c.kctl(km1, 'scale', 'statefulset/db', '--replicas=0')
        c.report(km1, 'get pods', 'No resources')
        c.kctl(km1, 'volume', 'restore', claim, 'volumes.backup', **PASSPHRASE)
        c.kctl(km1, 'scale', 'statefulset/db', '--replicas=2')


@pytest.mark.repetition
def test_an_agent_joins_again_from_an_image_from_before_its_removal(clusters):
    with clusters.of(servers=1) as c:
        [km1] = c.servers
        c.put_back(c.agent, c.image(c.agent))
        c.kctl(km1, 'machines', 'remove', c.agent.name, '--force')
        c.switch_on(c.agent)
        c.join(c.agent, advised(c.last_words(c.agent), 'kctl agent --server'), km1)


@pytest.mark.repetition
@pytest.mark.parametrize('role', ['agent', 'server'])
def test_a_machine_beside_no_other_server_returns_from_an_image_from_before_a_recovery(clusters, role):
    with clusters.of(servers=1) as c:
        [km1] = c.servers
        machine = c.agent if role == 'agent' else km1
        image = c.image(machine)
        c.stop(km1)
        c.start(km1, 'kctl', 'server', '--recover')
        c.ready(km1)
        c.check()
        c.put_back(machine, image)
        if machine is km1:
            c.writes &= image.writes
        c.switch_on(machine)
        c.ready(machine)
        c.kctl(km1, 'delete', 'pod', c.witness.pod_at[c.agent.address])


@pytest.mark.repetition
def test_the_only_server_is_restored_over_its_damaged_store(clusters):
    with clusters.of(servers=1) as c:
        [km1] = c.servers
        c.kctl(km1, 'backup', 'damaged.backup', **PASSPHRASE)
        c.stop(km1)
        for file in load_machine(c.data(km1), Env.real()).store_data(1).glob('wal/*'):
            with file.open('r+b') as log:
                log.write(b'damage' * 1000)
        c.switch_on(km1)
        said = c.terminal(km1, 'No other server has a copy', 'loses the writes after it')
        assert 'cluster replace' not in said
        c.stop(km1)
        restore = ['damaged.backup' if word == 'FILE' else word for word in advised(said, 'kctl restore')[1:]]
        c.kctl(km1, *restore, '--no-volumes', **PASSPHRASE)
        c.switch_on(km1)
        c.ready(km1)


@pytest.mark.repetition
def test_a_server_at_its_quota_names_both_remedies_and_is_ready_after_deletions(clusters):
    with clusters.of(servers=1, keep=False) as c:
        [km1] = c.servers
        c.stop(km1)
        c.env['KSTORE_QUOTA_MB'] = '8'
        c.switch_on(km1)
        c.ready(km1)
        large = {'metadata': {'generateName': 'large-', 'labels': {'large': ''}}, 'data': {'x': 'x' * 600_000}}
        with c.api(km1) as api, pytest.raises(ApiError, match=r'space|quota'):
            until('a refusal', lambda: not api.call('POST', CONFIGMAPS, body=large))
        c.stop(km1)
        c.env['KSTORE_QUOTA_MB'] = '6'  # after a restart, the tables can be a little below the first quota
        c.switch_on(km1)
        said = c.terminal(km1, 'the alarm NOSPACE', 'kctl delete KIND NAME', 'again with KSTORE_QUOTA_MB=')
        assert ' is ready.' not in said
        c.kctl(km1, 'delete', 'configmaps', '--selector=large')
        c.ready(km1)


@pytest.mark.repetition
def test_an_agent_that_joined_after_the_image_of_the_only_server_says_to_restart_it(clusters):
    with clusters.of(servers=1, keep=False) as c:
        [km1] = c.servers
        image = c.image(km1)
        late = c.lab.machine()
        c.join(late, ['kctl', 'agent', '--server', 'URL'], km1)
        c.kctl(km1, 'scale', 'statefulset/db', '--replicas=3')
        until('records of db-2', lambda: c.witness.written()['db-2'])
        c.put_back(km1, image)
        c.writes &= image.writes
        c.switch_on(km1)
        said = c.terminal(late, f'has no Node {late.name}')
        c.stop(late)
        c.start(late, *advised(said, 'kctl agent'))
        c.ready(late)
        c.witness.expect_restored('db-2', frozenset())  # its claim was a write after the image
        before = c.witness.written()['db-2']
        c.kctl(km1, 'scale', 'statefulset/db', '--replicas=3')
        until('new records of db-2', lambda: c.witness.written()['db-2'] > before + 1)
        c.kctl(km1, 'machines', 'remove', late.name)


@pytest.mark.repetition
def test_a_restore_takes_over_the_volume_of_a_running_agent_without_running_its_pod_twice(clusters):
    with clusters.of(servers=1, keep=False) as c:
        [km1] = c.servers
        together = {'updateStrategy': {'type': 'OnDelete', 'rollingUpdate': None}}
        together['template'] = {'spec': {'affinity': None}}
        c.kctl(km1, 'patch', 'statefulset/db', '--type=merge', '--patch', json.dumps({'spec': together}))
        c.kctl(km1, 'delete', 'pod', c.witness.pod_at[km1.address])
        c.check()
        moved = c.witness.pod_at[c.agent.address]
        saved = c.witness.records()
        c.kctl(km1, 'backup', 'moved.backup', **PASSPHRASE)
        c.put_back(km1, None, restored=saved)
        c.witness.expect_restored(moved, saved)
        assert moved in c.kctl(km1, 'restore', 'moved.backup', **PASSPHRASE)
        c.switch_on(km1)
        c.ready(km1)
        until(f'{moved} on km1', lambda: c.witness.pod_at[km1.address] == moved)
