"""Each process of a container sees the user that it asked for, with one user id as with all of them."""

import os

import pytest

from kcore.meta.gvk import PERSISTENTVOLUMECLAIMS, SECRETS
from tests.support.conformance.pods import first, says
from tests.support.containers.isolation import built, secured
from tests.support.containers.servers import patiently, probed
from tests.support.containers.users import HARDENED, check_file_capabilities
from tests.support.hush import hushed
from tests.support.needs import which
from tests.support.registry.content import Entry
from tests.support.registry.packages import files

WHO = "sh -c 'echo $(id -u) $(id -g) $(ls -dn /tmp/$(id -u))'"
CLAIM = {'accessModes': ['ReadWriteOnce'], 'resources': {'requests': {'storage': '1Mi'}}}


def with_programs(pods, *names, more=()):
    return built(pods, [*files(*map(which, names)), *more])


def seen(line):
    """The uid and gid of a line that `WHO` has printed, and the owner of its directory."""
    words = line.split()
    return int(words[0]), int(words[1]), int(words[4])


@pytest.mark.needs('util-linux')
@pytest.mark.parametrize('context', [{}, HARDENED], ids=['default', 'hardened'])
async def test_an_entry_point_runs_once_and_each_of_its_children_has_the_user_that_it_asks_for(pods, context):
    script = f"""
        mkdir /lock /tmp/0 /tmp/999 /tmp/1000 || exit 9
        chown 999 /tmp/999; chown 1000 /tmp/1000
        chroot --userspec=1000:0 / {WHO}
        setpriv --reuid 999 --regid 101 --clear-groups {WHO}
        setpriv --regid 50 --clear-groups setpriv --reuid 1000 {WHO}
        {WHO}
        setpriv --reuid 999 chroot --userspec=0:0 / true 2>&- || echo refused
        setpriv --reuid 999 grep -e CapPrm -e CapBnd /proc/self/status | tr -d '\\t'
        exec setpriv --reuid 999 --regid 999 --init-groups {WHO}
    """
    *children, refused, permitted, bounding, last = await pods.script(
        script, image=with_programs(pods, 'setpriv', 'chroot'), **secured(**context)
    )
    assert [*map(seen, (*children, last))] == [
        (1000, 0, 1000),
        (999, 101, 999),
        (1000, 50, 1000),
        (0, 0, 0),
        (999,) * 3,
    ]
    assert (refused, permitted, bounding) == ('refused', f'CapPrm:{0:016x}', 'CapBnd:00000000a80425fb')


@pytest.mark.needs('util-linux')
async def test_probes_and_exec_keep_the_containers_user_after_its_entry_point_has_switched(pods):
    entry = 'setpriv', '--reuid=999', '--regid=999', '--clear-groups', 'sh', '-c', 'touch /tmp/up; exec sleep 600'
    probe = probed(exec={'command': ['sh', '-c', 'test -e /tmp/up && test $(id -u) = 0']})
    await pods.create('p', *entry, image=with_programs(pods, 'setpriv'), container=probe)
    assert first(await pods.ready('p'))['user']['linux']['uid'] == 0
    found = pods.sh('p', 'id -u; setpriv --reuid=999 --regid=999 --clear-groups sh -c "id -u; readlink /proc/1/root"')
    assert found.split() == ['0', '999', '/']


@pytest.mark.needs('busybox', 'gosu', 'util-linux')
async def test_gosu_and_su_give_their_user_to_a_child_of_the_first_process(pods):
    pam = [
        Entry('etc/pam.d/su', b''.join(b'%s sufficient pam_permit.so\n' % p for p in (b'auth', b'account', b'session')))
    ]
    module = files(f'/lib/{os.uname().machine}-linux-gnu/security/pam_permit.so')
    image = with_programs(pods, 'gosu', 'su', 'busybox', more=[*pam, *module])
    script = 'for n in 1 2 3 4 5 6 7 8; do gosu data id -u; done; gosu 0:50 id -g; busybox su nginx -c "id -u"'
    assert await pods.script(f'{script}; exec su user -c "id -u"', image=image) == [*['999'] * 8, '50', '101', '1000']


SWITCHES = """
import os, socket, struct, subprocess, sys, threading
def peer(connection):
    return struct.unpack('3i', connection.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, 12))
os.seteuid(7)
print(os.getresuid())
os.seteuid(0)
if (child := os.fork()) == 0:
    os.setgid(8), os.setuid(9)
    server = socket.create_server('\\0s', family=socket.AF_UNIX)
    connection = server.accept()[0]
    print(peer(connection) == (os.getppid(), 0, 0), connection.recv(1))
    sys.exit()
client = socket.socket(socket.AF_UNIX)
while client.connect_ex('\\0s'):
    pass
print(peer(client) == (child, 9, 8))
client.send(b'.')
os.wait()
threading.Thread(target=threading.Event().wait, daemon=True).start()
os.setgid(5), os.setuid(6)
os.mkdir('/tmp/own')
print(os.getresuid(), os.getgid(), os.stat('/tmp/own').st_uid, subprocess.getoutput('id -u'))
try:
    os.setuid(0)
except PermissionError:
    print('refused')
"""


async def test_a_program_sees_its_ids_with_threads_after_a_passing_switch_and_at_a_socket(pods):
    found = await pods.output('p', 'python3', '-uc', SWITCHES, image='small-python')
    assert found.splitlines() == ['(0, 7, 0)', 'True', "True b'.'", '(6, 6, 6) 5 6 6', 'refused']


async def test_a_container_that_is_not_root_is_refused_what_a_kubelet_refuses_it(pods):
    await pods.make(SECRETS, 'key', stringData={'key': hushed('private')})
    await pods.make(PERSISTENTVOLUMECLAIMS, 'data', spec=CLAIM)
    volumes = [
        {'name': 'secret', 'secret': {'secretName': 'key', 'defaultMode': 0o400}},
        {'name': 'claim', 'persistentVolumeClaim': {'claimName': 'data'}},
        {'name': 'scratch', 'emptyDir': {}},
        {'name': 'host', 'hostPath': {'path': f'{pods.host_path()}/new', 'type': 'DirectoryOrCreate'}},
    ]
    mounts = {'volumeMounts': [{'name': volume['name'], 'mountPath': f'/{volume["name"]}'} for volume in volumes]}
    prepare = 'mkdir -p /claim/kept /scratch/kept /scratch/given; chown 1000 /scratch/given'
    init = {'name': 'i', 'image': pods.registry.image('shell'), 'command': ['sh', '-ec', prepare], **mounts}
    script = """for d in /bin /host /claim/kept /scratch/kept /scratch/given; do touch $d/new 2>&- && echo $d; done
        cat /secret/key 2>&-; echo; head -c3 /run/secrets/*/*/token"""
    user = mounts | {'securityContext': {'runAsUser': 1000, 'runAsGroup': 1000}}
    spec = {'volumes': volumes, 'initContainers': [init], 'container': user}
    assert await pods.script(script, **spec) == ['/scratch/given', '', 'eyJ']
    grouped = await pods.script(script, 'q', securityContext={'fsGroup': 2000}, **spec)
    assert grouped == ['/claim/kept', '/scratch/given', hushed('private'), 'eyJ']


async def test_a_probe_is_checked_like_its_container_and_a_debugger_gets_a_warning_with_one_id(pods):
    probe = probed(exec={'command': ['sh', '-c', 'touch /tmp/new && ! touch /bin/new']})
    await pods.idle(container=probe, securityContext={'runAsUser': 1000})
    if pods.single_user:
        await pods.create('q', 'true', **secured(runAsUser=1000, capabilities={'add': ['SYS_PTRACE']}))
        await pods.event('SingleUser', 'SYS_PTRACE')


async def test_a_container_looks_into_its_neighbour_of_the_same_user(pods):
    image = pods.registry.image('shell')
    await pods.idle(securityContext={'runAsUser': 1000})
    pods.kubectl('debug', 'p', '--image', image, '-c', 'd', '--target', 'c', '--', 'cat', '/proc/1/root/etc/os-release')
    await pods.until('p', lambda p: 'terminated' in str(p['status'].get('ephemeralContainerStatuses')))
    assert 'ID=kubeling-test' in await pods.logs('p', container='d')


async def test_a_file_gives_its_capabilities_without_privilege_escalation(pods):
    await check_file_capabilities(pods)


@pytest.mark.needs('busybox', 'gosu', 'mariadb')
async def test_mariadb_knows_root_by_its_socket_after_gosu(pods):
    script = """set -e; chown -R data /var/lib/mysql
        { echo "CREATE DATABASE mysql;"; echo "USE mysql;"; echo "SET @auth_root_socket='root';"
          cat /usr/share/mysql/mysql_system_tables.sql /usr/share/mysql/mysql_system_tables_data.sql
        } | gosu data mariadbd --bootstrap
        exec gosu data mariadbd"""
    await pods.create('db', 'sh', '-c', script, image='mysql')
    await pods.running('db')
    await says(pods, 'db', 'ready for connections')
    ask = "mariadb -u root -Ne 'select current_user()'"
    assert pods.sh('db', f'{patiently(ask)}; gosu data {ask} 2>&- || echo refused').split() == [
        'root@localhost',
        'refused',
    ]


@pytest.mark.needs('util-linux')
async def test_the_default_seccomp_profile_keeps_root_out_of_the_namespace_of_another_user(pods):
    script = """mkfifo -m 666 /tmp/f; setpriv --reuid 999 sh -c 'echo > /tmp/f; exec sleep 600' & cat /tmp/f
        nsenter --preserve-credentials --user --target $! true 2>&- && echo entered || echo refused"""
    image = with_programs(pods, 'setpriv', 'nsenter')
    assert await pods.script(script, image=image, **secured(**HARDENED)) == ['', 'refused']
