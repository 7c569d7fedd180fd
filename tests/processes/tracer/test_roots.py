"""Other roots for a lookup, by chroot and openat2, and the places of mounts."""

import errno
import os
import struct
import threading
from pathlib import Path

import pytest

from kcore.tracing import system
from knode.runtime.tracer.filesystem import restricted
from knode.runtime.tracer.settings import Mount
from tests.support.tracer.running import shell

pytestmark = pytest.mark.needs('busybox')


@pytest.fixture
def volume(tmp_path):
    (tmp_path / 'volume').mkdir()
    fd = os.open(tmp_path / 'volume', os.O_PATH)
    yield Mount(str(tmp_path / 'volume'), '/volume', descriptor=fd)
    os.close(fd)


@pytest.mark.parametrize('root', ['/tmp', '/volume', '/volume/below'])
def test_paths_links_and_programs_begin_at_the_new_root(inside, volume, root):
    script = f"""
        mkdir -p {root}/bin; cd {root}; cp /bin/busybox bin; cp -P /bin/sh /bin/pwd bin; ln -s /../.. up
        chroot . /bin/sh -c 'echo /* ../* up/*; cd -P up/bin; /bin/pwd'; echo /etc/p*
    """
    assert inside(lambda: shell(script), mounts=[volume]) == '/bin /up ../bin ../up up/bin up/up\n/bin\n/etc/passwd\n'


def test_chroot_needs_its_capability_even_for_the_present_root(inside):
    assert 'Operation not permitted' in inside(lambda: shell('su app -c "chroot / true"'))


def test_the_root_holds_for_all_threads_and_stays_with_its_directory(inside, volume):
    def run():
        os.makedirs('/volume/root/inner')
        thread = threading.Thread(target=os.chroot, args=['/volume/root'])
        thread.start()
        thread.join()
        with pytest.raises(FileNotFoundError):
            os.getcwd()
        os.rename('volume/root', 'volume/moved')  # the working directory is still outside
        os.symlink('/', 'volume/root')
        below = os.listdir('/')
        os.chroot('.')
        return below, sorted(os.listdir('/volume'))

    assert inside(run, mounts=[volume]) == (['inner'], ['moved', 'root'])


def test_openat2_knows_magic_links_and_longer_structures(inside):
    def error(path, resolve, rest=b''):
        how = struct.pack('3Q', os.O_RDONLY, 0, resolve) + rest
        try:
            system.call('openat2', system.AT_FDCWD, path, how, len(how))
        except OSError as e:
            return errno.errorcode[e.errno]
        return ''

    def run():
        assert error(b'/proc/self/mounts', restricted.RESOLVE_NO_MAGICLINKS) == ''
        assert error(b'/proc/self/cwd', restricted.RESOLVE_NO_MAGICLINKS) == 'ELOOP'
        assert error(b'proc/self/cwd', restricted.RESOLVE_BENEATH) == 'EXDEV'
        return error(b'/etc', 0, b'\0'), error(b'/etc', 0, b'\1')

    assert inside(run) == ('', 'E2BIG')


def test_a_mount_point_inside_a_volume_is_created_in_it(inside, volume, layer):
    inner = [Mount(f'{layer}/etc', '/volume/a/directory'), Mount(f'{layer}/etc/group', '/volume/file')]
    inside(os.getpid, mounts=[volume, *inner])
    assert os.listdir(f'{volume.source}/a/directory') == []
    assert Path(volume.source, 'file').read_bytes() == b''


def test_no_program_runs_from_shared_memory(inside):
    assert 'Permission denied' in inside(lambda: shell('cp /bin/busybox /dev/shm/true && /dev/shm/true'))
