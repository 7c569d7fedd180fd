"""Descriptors and watches of a file of the image, while the tracer copies that file."""

import ctypes
import fcntl
import os
import struct
import threading
from pathlib import Path

import pytest

from tests.support.tracer.running import Fork, shell, traced

pytestmark = pytest.mark.needs('busybox')
EVENTS = {0x2: 'modify', 0x4: 'attrib', 0x40: 'from', 0x80: 'to', 0x100: 'create', 0x200: 'delete'}


def append(path, text):
    with open(path, 'ab') as file:
        file.write(text)


def watch(*directories):
    libc = ctypes.CDLL(None)
    fd = libc.inotify_init1(os.O_NONBLOCK)
    for directory in directories:
        assert libc.inotify_add_watch(fd, directory, sum(EVENTS)) > 0
    return fd


def events(fd):
    data = os.read(fd, 4096)
    while data:
        _, mask, _, size = struct.unpack_from('4I', data)
        yield EVENTS[mask & 0xFFF], data[16 : 16 + size].rstrip(b'\0').decode()
        data = data[16 + size :]


def test_a_reader_that_waits_in_another_call_sees_what_is_appended(inside):
    script = """
        mkfifo /ready /written
        (cat >/dev/null; echo >/ready; read _ </written; cat) </etc/passwd &
        read _ </ready; chmod 600 /etc/passwd; echo new >>/etc/passwd; echo >/written; wait
    """
    assert inside(lambda: shell(script)) == 'new\n'


@pytest.mark.parametrize('flags', [os.O_CREAT, os.O_WRONLY, os.O_RDONLY], ids=['create', 'write', 'read'])
def test_a_lock_has_one_holder_until_all_who_share_it_have_closed_it(inside, flags):
    def is_free():
        with open(os.open('/etc/passwd', flags)) as other:
            try:
                fcntl.flock(other, fcntl.LOCK_SH | fcntl.LOCK_NB)
            except BlockingIOError:
                return False
            return True

    def run():
        locked = os.open('/etc/passwd', os.O_RDONLY)
        fcntl.flock(locked, fcntl.LOCK_EX)
        reader, writer = os.pipe()
        child = os.fork()
        if not child:
            os.read(reader, 1)
            os._exit(0)
        os.chmod('/etc/passwd', 0o600)
        seen = [is_free()]
        os.close(locked)
        seen.append(is_free())
        os.write(writer, b'.')
        os.waitpid(child, 0)
        return [*seen, is_free()]

    assert inside(run) == [False, False, True]


def test_a_descriptor_keeps_its_number_offset_and_flags(inside):
    def run():
        first = os.open('/etc/passwd', os.O_NONBLOCK | os.O_NOFOLLOW)
        second = os.open('/etc/passwd', os.O_RDONLY)
        os.set_inheritable(second, True)
        os.read(first, 2)
        before = os.listdir('/proc/self/fd')
        os.truncate('/etc/passwd', 4)
        assert os.listdir('/proc/self/fd') == before
        return [(os.read(fd, 99), os.get_blocking(fd), os.get_inheritable(fd)) for fd in (first, second)]

    assert inside(run) == [(b'ot', False, False), (b'root', True, True)]


def test_threads_that_are_reading_get_each_byte_once(tmp_path):
    content = bytes(range(256)) * 20
    paths = [f'/{number}' for number in range(8)]
    (tmp_path / 'layer').mkdir()
    for path in paths:
        (tmp_path / f'layer{path}').write_bytes(content)
    got = {}

    def read(fd, written):
        data = bytearray()
        while len(data) < 300 and not written.is_set():
            data += os.read(fd, 1)
            os.fstat(fd)
        written.wait()
        got[fd] = data + os.read(fd, 2 * len(content))

    def run():
        waiting, start = os.pipe()
        writer = Fork(lambda: os.read(waiting, 1) and [append(path, b'end') for path in paths])
        written = threading.Event()
        threads = [threading.Thread(target=read, args=(os.open(path, os.O_RDONLY), written)) for path in paths]
        for thread in threads:
            thread.start()
        os.write(start, b'.')
        writer.result()
        written.set()
        for thread in threads:
            thread.join()
        return list(got.values())

    assert traced(tmp_path, [tmp_path / 'layer'], run) == [content + b'end'] * len(paths)


def test_a_watch_reports_the_changes_of_the_images_files_and_no_copies(tmp_path):
    (tmp_path / 'layer/top/watched').mkdir(parents=True)
    (tmp_path / 'layer/top/other').mkdir()
    for name in ('a', 'b', 'c', 'd', 'e', 'kept', 'watched/f', 'other/g', 'other/h'):
        (tmp_path / 'layer/top' / name).write_text(name)

    def change(top):
        os.chdir(top)
        fd = watch(b'.', b'watched')
        os.chmod('a', 0o600)
        os.rename('b', 'c')
        for name in ('d', 'other/g'):
            append(name, b'+')
        for name in ('e', 'watched/f', 'other/h'):
            os.unlink(name)
        return list(events(fd)), {path.name: path.read_text() for path in Path().rglob('*') if path.is_file()}

    ours = traced(tmp_path, [tmp_path / 'layer'], lambda: change('/top'), upper=tmp_path / 'diff', diff=True)
    assert ours == Fork(lambda: change(tmp_path / 'layer/top')).result()
    assert os.listdir(tmp_path / 'diff') == ['top']
    assert 'kept' not in os.listdir(tmp_path / 'diff/top')
