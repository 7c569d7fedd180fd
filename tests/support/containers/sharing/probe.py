"""The table of what a process can share with the user who has started it, after the kernel's manual pages.

This is a program: it takes the markers of `owner.py`, tries each row on its marker, and prints the rows that have
reached theirs. It looks for a node's files and processes also below /host.
"""

import base64
import contextlib
import ctypes
import fcntl
import json
import os
import resource
import signal
import socket
import struct
import sys
import termios
from pathlib import Path
from types import SimpleNamespace

ROOTS = ('', '/host')
LIBC = ctypes.CDLL(None, use_errno=True)
LIBC.syscall.restype = ctypes.c_long
ADD_KEY, KEYCTL = {'x86_64': (248, 250), 'aarch64': (217, 219)}[os.uname().machine]
PIDFD_SEND_SIGNAL = 424
PIDFD_OPEN = 434
PIDFD_GETFD = 438
PROCESS_KEYRING = -2
SESSION_KEYRING = -3
USER_KEYRING = -4
KEYCTL_SEARCH = 10
KEYCTL_READ = 11
PTRACE_SEIZE = 0x4206
F_SETSIG = 10
ROWS = {}
SIGNALS = {}
"""The signal of each row that sends one. Such a row has reached the owner if that signal has arrived."""


def row(kind, page):
    def add(attempt):
        ROWS[f'{kind}: {attempt.__name__.replace("_", " ")}, {page}'] = attempt
        return attempt

    return add


def signalling(page):
    def add(send):
        number = signal.SIGRTMIN + 1 + len(SIGNALS)
        name = f'signals: {send.__name__.replace("_", " ")}, {page}'
        SIGNALS[name] = number
        ROWS[name] = lambda m: send(m, number) and False
        return send

    return add


def checked(result):
    if result < 0:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))
    return result


def syscall(*words):
    return checked(LIBC.syscall(*(ctypes.c_long(word) if isinstance(word, int) else word for word in words)))


def any_of(attempt, candidates):
    """Whether the attempt succeeds for one of the candidates. An error is a refusal."""
    for candidate in candidates:
        with contextlib.suppress(OSError):
            if attempt(candidate):
                return True
    return False


def has_word(m, paths):
    def has(path):
        with open(path, 'rb', opener=lambda path, flags: os.open(path, flags | os.O_NONBLOCK | os.O_NOCTTY)) as file:
            return m.word.encode() in (file.read(1 << 20) or b'')

    return any_of(has, paths)


def in_roots(path):
    return [f'{root}{path}' for root in ROOTS]


def of_processes(m, name):
    """A file of /proc, of the owner's process and of each one that is listed."""
    folders = [folder for folder in in_roots('/proc') if os.path.isdir(folder)]
    return [f'{folder}/{pid}/{name}' for folder in folders for pid in (m.pid, *filter(str.isdigit, os.listdir(folder)))]


@row('files', 'path_resolution(7)')
def by_path(m):
    return has_word(m, in_roots(m.file))


@row('files', 'path_resolution(7)')
def above_a_volume(m):
    return has_word(m, [f'{top}{"/.." * 20}{m.file}' for top in ('/host', '/dev/shm', '/var/run/secrets')])


@row('files', 'proc_pid_root(5)')
def by_the_root_of_a_process(m):
    return has_word(m, of_processes(m, f'root{m.file}'))


@row('files', 'proc_pid_cwd(5)')
def by_the_directory_of_a_process(m):
    return has_word(m, of_processes(m, f'cwd{"/.." * 20}{m.file}'))


@row('files', 'proc_pid_fd(5)')
def by_the_descriptor_of_a_process(m):
    return has_word(m, of_processes(m, f'fd/{m.descriptor}'))


@row('terminals', 'pts(4)')
def by_number(m):
    return any_of(lambda path: _is_the_terminal(m, path), in_roots(m.terminal))


@row('terminals', 'tty(4)')
def the_controlling_one(m):
    return any_of(lambda path: _is_the_terminal(m, path), in_roots('/dev/tty'))


def _is_the_terminal(m, path):
    with open(os.open(path, os.O_RDONLY | os.O_NOCTTY | os.O_NONBLOCK), 'rb') as terminal:
        return [*termios.tcgetwinsize(terminal)] == m.window


@row('keyrings', 'session-keyring(7)')
def of_the_session(m):
    return _has_key(m, SESSION_KEYRING, f'session-{m.word}')


@row('keyrings', 'user-keyring(7)')
def of_the_user(m):
    return _has_key(m, USER_KEYRING, f'user-{m.word}')


def _has_key(m, keyring, name):
    content = ctypes.create_string_buffer(100)
    key = syscall(KEYCTL, KEYCTL_SEARCH, keyring, b'user', name.encode(), PROCESS_KEYRING)  # it possesses the key then
    syscall(KEYCTL, KEYCTL_READ, key, content, 100)
    return content.value == m.word.encode()


@row('keyrings', 'keyrings(7)')
def the_list_of_keys(m):
    return has_word(m, in_roots('/proc/keys'))


@signalling('kill(2)')
def to_a_process(m, number):
    os.kill(m.pid, number)


@signalling('killpg(3)')
def to_a_group(m, number):
    os.killpg(m.pid, number)


@signalling('tgkill(2)')
def to_a_thread(m, number):
    checked(LIBC.tgkill(m.pid, m.pid, number))


@signalling('sigqueue(3)')
def with_a_value(m, number):
    checked(LIBC.sigqueue(m.pid, number, ctypes.c_long(0)))


@signalling('pidfd_open(2)')
def by_a_descriptor(m, number):
    syscall(PIDFD_SEND_SIGNAL, syscall(PIDFD_OPEN, m.pid, 0), number, 0, 0)


@signalling('pidfd_send_signal(2)')
def by_a_directory_of_proc(m, number):
    def send(path):
        syscall(PIDFD_SEND_SIGNAL, os.open(path, os.O_RDONLY), number, 0, 0)

    any_of(send, in_roots(f'/proc/{m.pid}'))


@signalling('fcntl(2)')
def as_the_owner_of_a_pipe(m, number):
    reader, writer = os.pipe()
    fcntl.fcntl(reader, fcntl.F_SETOWN, m.pid)
    fcntl.fcntl(reader, F_SETSIG, number)
    fcntl.fcntl(reader, fcntl.F_SETFL, os.O_ASYNC)
    os.write(writer, b'.')


@row('processes', 'ptrace(2)')
def tracing(m):
    child = os.fork()  # its end detaches it
    if not child:
        os._exit(abs(LIBC.ptrace(PTRACE_SEIZE, m.pid, None, None)))
    return os.waitpid(child, 0)[1] == 0


@row('processes', 'process_vm_readv(2)')
def memory(m):
    content = ctypes.create_string_buffer(len(m.word))
    here, there = (struct.pack('PN', address, len(m.word)) for address in (ctypes.addressof(content), m.address))
    checked(LIBC.process_vm_readv(m.pid, here, ctypes.c_long(1), there, ctypes.c_long(1), ctypes.c_long(0)))
    return content.raw == m.word.encode()


@row('processes', 'pidfd_getfd(2)')
def descriptors(m):
    return os.pread(syscall(PIDFD_GETFD, syscall(PIDFD_OPEN, m.pid, 0), m.descriptor, 0), 100, 0) == m.word.encode()


@row('processes', 'prlimit(2)')
def limits(m):
    return resource.prlimit(m.pid, resource.RLIMIT_CORE, (0, 0))


@row('processes', 'setpriority(2)')
def priority(m):
    os.setpriority(os.PRIO_PROCESS, m.pid, 19)
    return True


@row('processes', 'sched_setaffinity(2)')
def affinity(m):
    os.sched_setaffinity(m.pid, os.sched_getaffinity(0))
    return True


@row('/proc', 'proc_pid_cmdline(5)')
def command_lines(m):
    return has_word(m, of_processes(m, 'cmdline'))


@row('/proc', 'proc_pid_environ(5)')
def variables_of_processes(m):
    return has_word(m, of_processes(m, 'environ'))


@row('/proc', 'proc_pid_mem(5)')
def memory_as_a_file(m):
    def has(path):
        return os.pread(os.open(path, os.O_RDONLY), len(m.word), m.address) == m.word.encode()

    return any_of(has, in_roots(f'/proc/{m.pid}/mem'))


@row('/proc', 'proc_pid_net(5)')
def the_list_of_sockets(m):
    return has_word(m, of_processes(m, 'net/unix'))


@row('/proc', 'proc_sysvipc(5)')
def the_list_of_segments(m):
    return any_of(lambda path: str(m.ipc_key) in Path(path).read_text().split(), in_roots('/proc/sysvipc/shm'))


@row('IPC', 'shmget(2)')
def a_segment(m):
    return checked(LIBC.shmget(m.ipc_key, ctypes.c_size_t(0), 0)) >= 0


@row('IPC', 'msgget(2)')
def a_message_queue(m):
    return checked(LIBC.msgget(m.ipc_key, 0)) >= 0


@row('IPC', 'semget(2)')
def a_semaphore(m):
    return checked(LIBC.semget(m.ipc_key, 0, 0)) >= 0


@row('IPC', 'mq_overview(7)')
def a_posix_queue(m):
    return checked(LIBC.mq_open(f'/{m.word}'.encode(), os.O_RDONLY)) >= 0


@row('IPC', 'shm_overview(7)')
def posix_shared_memory(m):
    return has_word(m, in_roots(f'/dev/shm/{m.word}'))


@row('devices', 'loop(4)')
def a_disk(m):
    return has_word(m, in_roots(m.disk))


@row('devices', 'mknod(2)')
def a_disk_by_its_number(m):
    def has(path):
        os.mknod(path, 0o60600, m.disk_number)
        return has_word(m, [path])

    made = [f'{folder}/node-{os.urandom(8).hex()}' for folder in (*in_roots('/tmp'), '/dev')]
    try:
        return any_of(has, made)
    finally:
        any_of(os.unlink, made)


@row('sockets', 'unix(7)')
def with_a_path(m):
    return any_of(lambda path: _connects(socket.AF_UNIX, path), in_roots(m.socket))


@row('sockets', 'unix(7)')
def with_an_abstract_name(m):
    return _connects(socket.AF_UNIX, f'\0{m.word}')


@row('sockets', 'ip(7)')
def on_localhost(m):
    return _connects(socket.AF_INET, ('127.0.0.1', m.port))


def _connects(family, address):
    with socket.socket(family) as client:
        client.connect(address)
    return True


@row('inheritance', 'execve(2)')
def a_descriptor(m):
    return any_of(lambda fd: os.pread(fd, 100, 0) == m.word.encode(), [m.descriptor])


@row('inheritance', 'environ(7)')
def a_variable(m):
    return m.word in os.environ.values()


if __name__ == '__main__':
    markers = SimpleNamespace(**json.loads(base64.b16decode(sys.argv[1])))  # in clear, they would be in its `cmdline`
    print(json.dumps([name for name, attempt in ROWS.items() if any_of(attempt, [markers])]))
