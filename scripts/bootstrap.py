"""Make `.venv` from the lock file when it is missing or stale, then run a command of ours in it.

    bootstrap.py [--quick | --dev | --site] ARGUMENTS-OF-PYTHON…

KUBELING_VENV names another directory than `.venv`, absolute or relative to the checkout.

`_python.sh` chooses the interpreter, and this file needs only its standard library. The checkout is put on the path
by a `.pth` file instead of an editable install: nothing has to be built, so nothing unlocked has to be fetched.
"""

import fcntl
import glob
import hashlib
import os
import platform
import subprocess
import sys
import time

ROOT = os.path.dirname(os.path.dirname(os.path.abspath(__file__)))
VENV = os.path.normpath(os.path.join(ROOT, os.environ.get('KUBELING_VENV') or '.venv'))
BIN = os.path.join(VENV, 'bin')
PYTHON = os.path.join(BIN, 'python')
OLDEST_GLIBC = (2, 28)
SUPPORTED = 'CPython on macOS, and on Linux with glibc {}.{} or newer, on x86_64 or aarch64'.format(*OLDEST_GLIBC)
SELDOM_IMPORTED = (
    'site-packages/(.*/tests|fontTools|kubernetes(_asyncio)?|matplotlib|mypyc?|numpy|PIL|playwright|setuptools)/'
)
# Only development needs these, and they are most of the source code that it installs.
LOCK_FILES = {
    'requirements': 'requirements.lock',
    'requirements-quick': 'scripts/locks/quick.lock',
    'requirements-dev': 'scripts/locks/dev.lock',
    'requirements-site': 'scripts/locks/site.lock',
}
# The file of each lock. An environment records what it has installed under the lock's name.
LOCKS = {
    '': ('requirements-dev', 'requirements-quick', 'requirements'),
    '--quick': ('requirements-dev', 'requirements-quick'),
    '--dev': ('requirements-dev',),
    '--site': ('requirements-site',),
}
# For each option, the locks whose environments are enough. The last one is installed if none of them is.
PLUGIN_METADATA = {
    'METADATA': 'Metadata-Version: 2.1\nName: kubeling-checkout\nVersion: 0\n',
    'entry_points.txt': '[pytest11]\nkubeling = kubeling.pytest_plugin\n',
}
# pytest finds its plugins in installed distributions. With the name `kubeling`, pip would take it for the package.
SCRIPTS = {'kctl': 'kctl.main import main', 'kstore': 'kstore.__main__ import script as main'}
SCRIPT = """#!/bin/sh
'''exec' "$(dirname "$(readlink -f "$0")")/python" "$0" "$@"
' '''
import sys
from %s
sys.exit(main())
"""
# For the shell a command that starts Python with this very file, for Python a string. It finds its interpreter beside
# it: a checkout may be moved, copied, or lie in a folder with a blank in its name, which no `#!` line can name.


def fail(sentence):
    sys.stderr.write('kubeling: ' + sentence + '\n')
    sys.exit(1)


def digest(lock):
    """A hash of the lock file and of the environment's own interpreter, whichever Python runs this script."""
    with open(lock, 'rb') as f:
        text = f.read()
    try:
        found = os.stat(PYTHON)
    except OSError:
        return ''
    which = f'{os.path.realpath(PYTHON)} {found.st_size} {found.st_mtime_ns}'
    return hashlib.sha256(text + which.encode()).hexdigest()


def installed(stamp):
    try:
        with open(stamp) as f:
            return f.read()
    except OSError:
        return ''


def run(argv, step):
    done = subprocess.run(argv, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, cwd=ROOT, check=False)
    if done.returncode != 0:
        sys.stderr.write(done.stdout.decode(errors='replace')[-4000:] + '\n')
        fail(step + ' failed; what the command printed stands above.')


def unsupported():
    """What is different here from the systems for which every locked package has a wheel, or None."""
    libc, version = platform.libc_ver()
    if platform.python_implementation() != 'CPython':
        return platform.python_implementation()
    if 't' in getattr(sys, 'abiflags', ''):
        return 'a free-threaded Python'
    if platform.system() == 'Darwin':
        return None
    if platform.system() != 'Linux' or platform.machine() not in ('x86_64', 'aarch64'):
        return platform.system() + ' on ' + platform.machine()
    if libc != 'glibc':
        return 'a Linux without glibc'
    if tuple(map(int, version.split('.')[:2])) < OLDEST_GLIBC:
        return 'glibc ' + version
    return None


def link(site, folder_of_scripts):
    """Put the checkout on the interpreter's path, register its pytest plugin, and write its scripts."""
    with open(os.path.join(site, 'kubeling.pth'), 'w') as f:
        f.write(os.path.relpath(os.path.realpath(ROOT), os.path.realpath(site)) + '\n')
    distribution = os.path.join(site, 'kubeling_checkout-0.dist-info')
    os.makedirs(distribution, exist_ok=True)
    for name, text in PLUGIN_METADATA.items():
        with open(os.path.join(distribution, name), 'w') as f:
            f.write(text)
    for name, entry in SCRIPTS.items():
        script = os.path.join(folder_of_scripts, name)
        with open(script, 'w') as f:
            f.write(SCRIPT % entry)
        os.chmod(script, 0o755)


def install(lock, stamp):
    name = os.path.relpath(lock, ROOT)
    folder = os.path.basename(VENV)
    usable = f'import pip, sys; sys.exit(sys.version_info[:2] != {sys.version_info[:2]!r})'
    is_new = not os.path.exists(PYTHON) or subprocess.call([PYTHON, '-c', usable], stderr=subprocess.DEVNULL)
    if is_new:
        from kcore import interpreter  # noqa: PLC0415 — the checkout is not on the path when this file is loaded

        if lack := interpreter.complaint():
            fail(lack + '\nThe variable PYTHON names the interpreter for this script.')
    other = unsupported()
    if other:
        sys.stderr.write(f'! Kubeling supports {SUPPORTED}, and this is {other}.\n')
        sys.stderr.write('! pip may need compilers for C++ and Rust; see docs/start/install.md.\n')
    sys.stderr.write(f'· installing what {name} lists into {folder} (first time only, up to a minute) … ')
    sys.stderr.flush()
    began = time.time()
    if is_new:
        for stale in os.listdir(BIN) if os.path.isdir(BIN) else ():  # links to an interpreter that is gone or older
            if stale.startswith('python'):
                os.remove(os.path.join(BIN, stale))
        run(
            [os.path.realpath(sys.executable), '-m', 'venv', VENV],  # pods' users may not follow a link in a home
            f'making {folder} (a Python of Debian needs its package python3-venv)',
        )
    # With PYTHONDONTWRITEBYTECODE set, every start would compile what is left out here.
    compile_all = [PYTHON, '-m', 'compileall', '-qq', '-x', SELDOM_IMPORTED]
    packages = [os.path.dirname(found) for found in glob.glob(os.path.join(glob.escape(ROOT), 'k*', '__init__.py'))]
    with subprocess.Popen([*compile_all, os.path.join(ROOT, 'scripts'), *packages]):  # pip leaves the other cores idle
        run(
            # The lock is complete. Without --no-deps pip also resolves requirements with extras (`httpx2[http2]`) on
            # its own, picks a newer release than the locked one and refuses it, since the lock has no hash of it.
            [PYTHON, '-m', 'pip', 'install', '--quiet', '--disable-pip-version-check', '--no-deps', '--require-hashes']
            + ([] if other else ['--only-binary', ':all:'])
            + ['--no-compile', '-r', lock],
            'installing ' + name,
        )
    site = subprocess.check_output([PYTHON, '-c', 'import sysconfig; print(sysconfig.get_path("purelib"))'])
    site = os.fsdecode(site).strip()
    link(site, BIN)
    subprocess.call([*compile_all, '-j0', site])  # pip would compile on one core
    with open(stamp, 'w') as f:
        f.write(digest(lock))
    sys.stderr.write('%.1f s\n' % (time.time() - began))


def ensure(option):
    """Install the environment if it is stale. Each lock has all of `requirements.lock`, in the same versions."""
    wanted = [(os.path.join(ROOT, LOCK_FILES[name]), os.path.join(VENV, '.' + name)) for name in LOCKS[option]]
    if any(installed(stamp) == digest(lock) != '' for lock, stamp in wanted):
        return
    os.makedirs(os.path.dirname(VENV), exist_ok=True)
    with open(VENV + '.lock', 'w') as guard:  # three terminals may start at once
        fcntl.flock(guard, fcntl.LOCK_EX)
        if not any(installed(stamp) == digest(lock) != '' for lock, stamp in wanted):
            install(*wanted[-1])


def main(argv):
    option = argv.pop(0) if argv and argv[0] in LOCKS else ''
    ensure(option)
    os.execv(PYTHON, [PYTHON, *argv])


if __name__ == '__main__':
    sys.path.append(ROOT)
    main(sys.argv[1:])
