"""What a traced container sees of layers, volumes, /proc and Unix sockets."""

import ctypes
import errno
import os
import socket
import struct
from pathlib import Path

import pytest

from knode.runtime.tracer.files import listing
from knode.runtime.tracer.filesystem import layers
from knode.runtime.tracer.settings import Mount
from tests.support.tracer.running import Fork, shell, traced

pytestmark = pytest.mark.needs('busybox')
IN_CREATE = 0x100


def test_reading_copies_nothing(inside, tmp_path):
    out = inside(lambda: shell('cd /etc; ls -R /bin . >/dev/null; cat ../../etc/passwd'), upper=tmp_path / 'upper')
    assert out.startswith('root:x')
    assert list((tmp_path / 'upper').iterdir()) == []


def test_no_descriptor_or_hard_link_changes_the_image(inside):
    script = """
        exec 3</etc/passwd 4</etc/group 5</bin
        echo one >/proc/self/fd/3; cat /etc/passwd
        rm /etc/group; chmod 777 /dev/fd/4
        ln /bin/busybox /tmp/hard; chmod 700 /tmp/hard; stat -c %a /bin/busybox
        cd /dev/fd/5; echo two >new; cat /bin/new
    """
    assert inside(lambda: shell(script)) == 'one\nchmod: /dev/fd/4: Read-only file system\n700\ntwo\n'


def test_a_long_listing_misses_nothing_while_its_entries_are_removed(tmp_path, monkeypatch):
    place = listing._place
    monkeypatch.setattr(listing, '_place', lambda name: place(name[:-1]))  # ten names have each hash
    for name, directories in {'one': ['plain', 'merged'], 'two': ['merged']}.items():
        for directory in directories:
            (tmp_path / name / directory).mkdir(parents=True)
            for number in range(400):
                (tmp_path / name / directory / f'{name}{number:0200}').touch()

    def empty():
        return [len([os.unlink(entry) for entry in os.scandir(path)]) for path in ('/plain', '/merged')]

    assert traced(tmp_path, [tmp_path / 'one', tmp_path / 'two'], empty) == [400, 800]


def test_a_volume_is_on_another_device_than_the_image(inside, tmp_path):
    (tmp_path / 'volume').mkdir()

    def look():
        os.mkdir('/new')
        devices = {os.stat(place).st_dev for place in ('/', '/new', os.open('/etc', os.O_RDONLY))}
        listed = Path('/proc/self/mountinfo').read_text().split()[2]
        return os.path.ismount('/data'), [f'{os.major(device)}:{os.minor(device)}' for device in devices], listed

    is_mount, devices, listed = inside(look, mounts=[Mount(str(tmp_path / 'volume'), '/data')])
    assert is_mount
    assert devices == [listed]


def test_mounts_appear_where_the_image_has_nothing(inside, tmp_path, layer):
    (tmp_path / 'volume').mkdir()
    (tmp_path / 'file').write_text('text\n')
    mounts = [
        Mount(str(tmp_path / 'volume'), '/a/b/open'),
        Mount(str(tmp_path / 'volume'), '/a/sealed', read_only=True),
        Mount(str(tmp_path / 'file'), '/a/sealed/c/file'),
        Mount('/etc', '/image', layers=[str(layer)]),
    ]
    script = 'touch /a/b/open/x /tmp/x /x /image/x; cd /a/sealed; touch y; pwd -P; echo * ../* /image/*; cat c/file'
    assert inside(lambda: shell(script), mounts=mounts, read_only_root=True, writable=['/tmp']).splitlines() == [
        *(f'touch: {path}: Read-only file system' for path in ('/x', '/image/x', 'y')),
        '/a/sealed',
        'c x ../b ../sealed /image/group /image/passwd',
        'text',
    ]


def test_a_watch_on_a_directory_of_the_image_sees_new_files(inside):
    libc = ctypes.CDLL(None)

    def watch():
        fd = libc.inotify_init1(os.O_NONBLOCK)
        libc.inotify_add_watch(fd, b'/etc', IN_CREATE)
        Path('/etc/new').touch()
        return os.read(fd, 100)[16:].rstrip(b'\0')

    assert inside(watch) == b'new'


def test_proc_shows_the_containers_paths_and_name(inside):
    script = """
        cd /etc; for link in exe cwd root fd/0; do readlink /proc/self/$link <passwd; done
        hostname; cat /proc/sys/kernel/hostname; head -1 /proc/mounts; exec ps -o pid=
    """
    lines = inside(lambda: shell(script), hostname='web').splitlines()
    assert lines[:-2] == ['/bin/busybox', '/etc', '/', '/etc/passwd', 'web', 'web', 'overlay / overlay rw,relatime 0 0']


def test_without_owners_a_file_is_that_of_the_user_who_asks(inside):
    script = """
        chown 9 /etc/group; chmod 0 /etc/passwd; stat -c %u /etc/group
        su app -c "id -G; stat -c %u:%a /etc/p*; cat /etc/p*"
    """
    assert (
        inside(lambda: shell(script), owners=False)
        == "0\n71 50\n70:0\ncat: can't open '/etc/passwd': Permission denied\n"
    )


def test_with_owners_a_set_uid_program_changes_the_user_and_the_diff_notes_it(inside, tmp_path):
    script = 'cp /bin/busybox /tmp/id; chown 9:8 /tmp/id; chmod 4555 /tmp/id; /tmp/id -u; rm /etc/group'
    assert inside(lambda: shell(script), diff=True, upper=tmp_path / 'diff') == '9\n'
    assert layers.read_notes(str(tmp_path / 'diff')) == {'/tmp/id': (9, 8, 0o4555)}
    assert os.listdir(tmp_path / 'diff/etc') == ['.wh.group']


@pytest.mark.parametrize('name', ['/tmp/s', '/tmp/' + 's' * 60, 's' * 107, b'\0' + b's' * 107], ids=len)
def test_a_unix_socket_keeps_its_name_and_knows_its_peers_user(inside, name):
    def call():
        os.setuid(70)
        with socket.socket(socket.AF_UNIX) as client:
            client.connect(name)
            client.recv(1)
            return client.getpeername()

    def serve():
        os.umask(0)  # another user needs the right to write to the socket's file
        with socket.socket(socket.AF_UNIX) as server:
            server.bind(name)
            server.listen()
            client = Fork(call)
            with server.accept()[0] as peer:
                user = struct.unpack('3i', peer.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, 12))[1]
            return server.getsockname(), client.result(), user

    assert inside(serve) == (name, name, 70)


def test_abstract_sockets_are_the_machines_only_on_its_network(inside, tmp_path):
    name = f'\0{hash(tmp_path)}'

    def call():
        with socket.socket(socket.AF_UNIX) as client:
            return client.connect_ex(name)

    with socket.socket(socket.AF_UNIX) as server:
        server.bind(name)
        server.listen()
        assert inside(call) == errno.ECONNREFUSED
        assert inside(call, host_network=True) == 0


def test_truncate_shortens_a_file_of_the_image(inside):
    def run():
        os.truncate('/etc/passwd', 4)
        return Path('/etc/passwd').read_bytes()

    assert inside(run) == b'root'
