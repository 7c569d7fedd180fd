"""A program that stands for the owner's shell. It has a marker for each row of `probe.py`, and runs commands.

Its arguments are a folder, a word and a block device. It prints its markers, and then runs the command of each line.
"""

import contextlib
import ctypes
import fcntl
import json
import os
import signal
import socket
import subprocess
import sys
import termios
from pathlib import Path

from probe import ADD_KEY, KEYCTL, LIBC, SESSION_KEYRING, SIGNALS, USER_KEYRING, checked, syscall

KEYCTL_JOIN_SESSION_KEYRING = 1
KEYCTL_INVALIDATE = 21
PR_SET_PDEATHSIG = 1
PR_SET_PTRACER = 0x59616D61
NEW_OBJECT = 0o3600
"""IPC_CREAT and IPC_EXCL, with a mode for the user alone."""
DESCRIPTOR = 99
WINDOW = (77, 133)


def add_terminal():
    _, terminal = os.openpty()
    termios.tcsetwinsize(terminal, WINDOW)
    fcntl.ioctl(terminal, termios.TIOCSCTTY, 0)
    return {'terminal': os.ttyname(terminal), 'window': WINDOW}


def add_files(folder, word, disk, cleanup):
    shared = Path('/dev/shm', word)
    for path in (folder / 'file', shared):
        path.touch(0o600)
        path.write_text(word)
    cleanup.callback(shared.unlink)
    os.dup2(os.open(folder / 'file', os.O_RDONLY), DESCRIPTOR)
    Path(disk).write_text(word)
    return {'file': f'{folder}/file', 'descriptor': DESCRIPTOR, 'disk': disk, 'disk_number': os.stat(disk).st_rdev}


def add_keys(word, cleanup):
    syscall(KEYCTL, KEYCTL_JOIN_SESSION_KEYRING, 0)
    for name, keyring in (('session', SESSION_KEYRING), ('user', USER_KEYRING)):
        key = syscall(ADD_KEY, b'user', f'{name}-{word}'.encode(), word.encode(), len(word), keyring)
        cleanup.callback(LIBC.syscall, KEYCTL, KEYCTL_INVALIDATE, key)


def add_ipc_objects(word, cleanup):
    key = int(word[-7:], 16) | 1 << 30
    cleanup.callback(LIBC.shmctl, checked(LIBC.shmget(key, ctypes.c_size_t(1), NEW_OBJECT)), 0, None)
    cleanup.callback(LIBC.msgctl, checked(LIBC.msgget(key, NEW_OBJECT)), 0, None)
    cleanup.callback(LIBC.semctl, checked(LIBC.semget(key, 1, NEW_OBJECT)), 0, 0)
    checked(LIBC.mq_open(f'/{word}'.encode(), os.O_CREAT | os.O_RDONLY, 0o600, None))
    cleanup.callback(LIBC.mq_unlink, f'/{word}'.encode())
    return {'ipc_key': key}


def add_sockets(folder, word, cleanup):
    for address in (f'{folder}/socket', f'\0{word}'):
        cleanup.enter_context(socket.create_server(address, family=socket.AF_UNIX))
    port = cleanup.enter_context(socket.create_server(('127.0.0.1', 0))).getsockname()[1]
    return {'socket': f'{folder}/socket', 'port': port}


def add_process(folder, word, cleanup):
    """Start a copy of this process, in a group of its own. It tells each client of `signals` its new signals."""
    content = ctypes.create_string_buffer(word.encode())
    server = socket.create_server(f'{folder}/signals', family=socket.AF_UNIX)
    pid = os.fork()
    if not pid:
        os.setpgid(0, 0)
        signal.pthread_sigmask(signal.SIG_BLOCK, SIGNALS.values())
        LIBC.prctl(PR_SET_PTRACER, ctypes.c_long(-1), 0, 0, 0)  # it fails without Yama, and is then not needed
        LIBC.prctl(PR_SET_PDEATHSIG, ctypes.c_long(signal.SIGKILL), 0, 0, 0)
        while True:
            with server.accept()[0] as client:
                client.send(bytes(got.si_signo for got in iter(lambda: signal.sigtimedwait(SIGNALS.values(), 0), None)))
    cleanup.callback(os.waitpid, pid, 0)
    cleanup.callback(os.kill, pid, signal.SIGKILL)
    return {'pid': pid, 'address': ctypes.addressof(content)}


def main(folder, word, disk):
    with contextlib.ExitStack() as cleanup:
        add_keys(word, cleanup)
        markers = {'word': word} | add_terminal() | add_files(Path(folder), word, disk, cleanup)
        markers |= add_ipc_objects(word, cleanup) | add_sockets(folder, word, cleanup)
        markers |= add_process(folder, word, cleanup)
        print(json.dumps(markers), flush=True)
        for line in sys.stdin:
            asked = json.loads(line)
            done = subprocess.run(
                asked['argv'],
                env=asked['environment'] | {'MARKER': word},
                cwd=folder,
                stdin=subprocess.DEVNULL,
                pass_fds=[DESCRIPTOR],
                capture_output=True,
                text=True,
                timeout=asked['timeout_s'],
                check=False,
            )
            print(json.dumps([done.returncode, done.stdout, done.stderr]), flush=True)


if __name__ == '__main__':
    main(*sys.argv[1:])
