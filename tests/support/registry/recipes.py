"""The images of the tests, made of this machine's programs.

`shell` and `small-python` need only Linux and the running Python. The others need busybox and Debian's packages, and
have the users, directories and habits of the official images: a server starts as root, gives its data to a user of its
own and goes on as that user.
"""

import functools
import os
import shutil
import subprocess
import sys
import sysconfig
from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any

from tests.support.paths import ROOT
from tests.support.registry.content import Entry, directory, link
from tests.support.registry.packages import files, without

PATH = 'PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin'
POSTGRES = '/usr/lib/postgresql/15'
PYTHON = os.path.realpath(sys._base_executable)
"""The interpreter's path. Images have it where the machine has it, because it finds its library from there."""
TOOLS = (
    'cat', 'chmod', 'chown', 'dd', 'env', 'grep', 'head', 'id', 'ls', 'mkdir', 'mkfifo', 'mknod', 'readlink',
    'rm', 'setsid', 'sh', 'sleep', 'tar', 'test', 'touch', 'tr', 'true', 'tty', 'uname', 'unshare', 'wc',
)  # fmt: skip
MODULE_FILES = """
import array, asyncio, concurrent.futures.thread, encodings.ascii, encodings.idna
import http.server, json, ssl, sys, urllib.request
for module in list(sys.modules.values()):
    print(getattr(module, '__file__', None) or '', getattr(module, '__cached__', None) or '', sep='\\n')
print(*sys.modules['collections'].__path__)  # In 3.13, `collections.abc` puts another module in its own place.
"""
"""A program that prints which files of the standard library `small-python` has."""
Layers = Sequence[Sequence[Entry]]
Recipe = tuple[Layers, Mapping[str, Any]]


def _text(name: str, text: str, mode: int = 0o644) -> Entry:
    return Entry(name, text.encode(), mode=mode)


def _skeleton() -> tuple[Entry, ...]:
    """The directories, and the files of /etc that programs ask for."""
    users = {0: 'root', 101: 'nginx', 999: 'data', 1000: 'user', 65534: 'nobody'}
    return (
        *(directory(name) for name in ('bin', 'etc', 'home', 'proc', 'root', 'run', 'sys', 'dev', 'usr', 'var')),
        directory('tmp', mode=0o1777),
        link('var/run', '/run'),
        _text('etc/passwd', ''.join(f'{name}:x:{uid}:{uid}:{name}:/home:/bin/sh\n' for uid, name in users.items())),
        _text('etc/group', ''.join(f'{name}:x:{gid}:\n' for gid, name in users.items())),
        _text('etc/os-release', 'ID=kubeling-test\nNAME="Kubeling test image"\nPRETTY_NAME="Kubeling test image"\n'),
        _text('etc/nsswitch.conf', 'passwd: files\ngroup: files\nhosts: files dns\n'),
    )


@functools.cache
def _tools() -> tuple[Entry, ...]:
    """The entries of the basic tools. Several names may lead to one program, so each is a link."""
    names = (*TOOLS, 'mount', 'umount') if shutil.which('mount') else TOOLS  # its tests declare that need
    places = {f'bin/{name}': os.path.realpath(shutil.which(name) or name) for name in names}
    programs = (replace(entry, mode=0o755) for entry in files(*places.values()))
    return *_skeleton(), *programs, *(link(name, place) for name, place in places.items() if place != f'/{name}')


def shell() -> Recipe:
    return [_tools()], {'Cmd': ['sh'], 'Env': [PATH]}


def _interpreter(*library: str) -> list[Entry]:
    # The loader needs its cache for a libpython outside of the usual directories.
    paths = filter(os.path.exists, (PYTHON, '/etc/ld.so.cache', *library))
    extensions = directory(f'{sysconfig.get_path("stdlib")[1:]}/lib-dynload')
    return [extensions, *files(*paths), link('bin/python3', PYTHON)]


@functools.cache
def small_python() -> Recipe:
    """`shell` and the running Python as `python3`, with the modules for clients and servers."""
    modules = subprocess.check_output([PYTHON, '-I', '-S', '-c', MODULE_FILES], text=True).splitlines()
    return [_tools(), without(_interpreter(*modules), _tools())], {'Cmd': ['python3'], 'Env': [PATH]}


@functools.cache
def _base() -> tuple[Entry, ...]:
    """busybox as every program."""
    names = subprocess.run(['busybox', '--list'], capture_output=True, text=True, check=True).stdout.split()
    program = Entry('bin/busybox', Path('/bin/busybox').read_bytes())
    return *_skeleton(), program, *(link(f'bin/{name}', 'busybox') for name in names if name != 'busybox')


def busybox() -> Recipe:
    return [_base()], {'Cmd': ['sh'], 'Env': [PATH]}


def nginx() -> Recipe:
    conf = """
user nginx;
worker_processes 2;
error_log /dev/stderr notice;
pid /run/nginx.pid;
events { worker_connections 1024; }
http {
    include mime.types;
    access_log /dev/stdout;
    server { listen 80; location / { root /usr/share/nginx/html; index index.html; } }
}
"""
    entry = '#!/bin/sh\nset -e\nif [ "$(id -u)" = 0 ]; then chown -R nginx /var/lib/nginx; fi\nexec "$@"\n'
    own = [
        directory('var/lib/nginx'),
        directory('var/log/nginx'),
        directory('usr/share/nginx/html'),
        _text('etc/nginx/nginx.conf', conf),
        _text('usr/share/nginx/html/index.html', '<h1>Welcome to nginx!</h1>\n'),
        _text('docker-entrypoint.sh', entry, 0o755),
    ]
    config = {
        'Entrypoint': ['/docker-entrypoint.sh'],
        'Cmd': ['nginx', '-g', 'daemon off;'],
        'Env': [PATH],
        'ExposedPorts': {'80/tcp': {}},
        'StopSignal': 'SIGQUIT',
    }
    return [_base(), _program('/usr/sbin/nginx', '/etc/nginx/mime.types'), own], config


def redis() -> Recipe:
    entry = """#!/bin/sh
set -e
if [ "$1" = redis-server ] && [ "$(id -u)" = 0 ]; then
    find . \\! -user data -exec chown data {} +
    exec gosu data "$0" "$@"
fi
exec "$@"
"""
    own = [directory('data', uid=999, gid=999), _text('usr/local/bin/docker-entrypoint.sh', entry, 0o755)]
    config = {
        'Entrypoint': ['docker-entrypoint.sh'],
        'Cmd': ['redis-server', '--protected-mode', 'no'],
        'Env': [PATH],
        'WorkingDir': '/data',
        'ExposedPorts': {'6379/tcp': {}},
    }
    return [_base(), _program('/usr/bin/redis-server', '/usr/bin/redis-cli', '/usr/sbin/gosu'), own], config


def postgres() -> Recipe:
    entry = """#!/bin/sh
set -e
if [ "$(id -u)" = 0 ]; then
    mkdir -p "$PGDATA"
    chown -R data "$PGDATA" /run/postgresql
    chmod 700 "$PGDATA"
    exec gosu data "$0" "$@"
fi
if [ ! -s "$PGDATA/PG_VERSION" ]; then
    echo "${POSTGRES_PASSWORD:?is not set}" > /tmp/password
    initdb --username=postgres --pwfile=/tmp/password --no-locale --encoding=UTF8 --no-sync
    rm /tmp/password
    echo "host all all all scram-sha-256" >> "$PGDATA/pg_hba.conf"
fi
exec "$@"
"""
    own = [directory('run/postgresql', mode=0o1777), _text('usr/local/bin/docker-entrypoint.sh', entry, 0o755)]
    config = {
        'Entrypoint': ['docker-entrypoint.sh'],
        'Cmd': ['postgres', '-c', 'listen_addresses=*'],
        'Env': [f'{PATH}:{POSTGRES}/bin', 'PGDATA=/var/lib/postgresql/data'],
        'ExposedPorts': {'5432/tcp': {}},
        'StopSignal': 'SIGINT',
        'Volumes': {'/var/lib/postgresql/data': {}},
    }
    zones = [f'/usr/share/zoneinfo/{zone}' for zone in ('UTC', 'Etc')]
    programs = [f'{POSTGRES}/bin/{name}' for name in ('postgres', 'initdb', 'psql', 'pg_isready')]
    trees = (f'{POSTGRES}/lib', '/usr/share/postgresql/15', *zones)
    return [_base(), _program(*programs, '/usr/sbin/gosu', *trees), own], config


def mysql() -> Recipe:
    """MariaDB with the variables of the `mysql` image."""
    entry = """#!/bin/sh
set -e
if [ "$(id -u)" = 0 ]; then
    chown -R data /var/lib/mysql
    exec gosu data "$0" "$@"
fi
if [ ! -d /var/lib/mysql/mysql ]; then
    {
        echo "CREATE DATABASE mysql; "; echo "USE mysql;"; echo "SET @auth_root_socket=NULL;"
        cat /usr/share/mysql/mysql_system_tables.sql /usr/share/mysql/mysql_system_tables_data.sql
        echo "FLUSH PRIVILEGES;"
        echo "ALTER USER root@localhost IDENTIFIED BY '${MYSQL_ROOT_PASSWORD:?is not set}';"
        echo "CREATE DATABASE $MYSQL_DATABASE;"
        echo "GRANT ALL ON $MYSQL_DATABASE.* TO '$MYSQL_USER'@'%' IDENTIFIED BY '$MYSQL_PASSWORD';"
    } | mariadbd --bootstrap
fi
exec "$@"
"""
    own = [
        directory('run/mysqld', mode=0o1777),
        directory('var/lib/mysql'),
        _text('etc/my.cnf', '[mysqld]\nskip-name-resolve\ninnodb-log-file-size=8M\n'),
        _text('usr/local/bin/docker-entrypoint.sh', entry, 0o755),
    ]
    config = {'Entrypoint': ['docker-entrypoint.sh'], 'Cmd': ['mariadbd'], 'Env': [PATH]}
    return [
        _base(),
        _program('/usr/sbin/mariadbd', '/usr/bin/mariadb', '/usr/sbin/gosu', '/usr/share/mysql'),
        own,
    ], config


def wordpress() -> Recipe:
    """Copies WordPress into its volume at the first start. PHP's own web server takes the place of Apache."""
    entry = """#!/bin/sh
set -e
if [ ! -e index.php ]; then
    cp -r /usr/share/wordpress/. .
    chown -R data .
fi
exec "$@"
"""
    settings = """<?php
foreach (['HOST', 'USER', 'PASSWORD', 'NAME'] as $key) define("DB_$key", getenv("WORDPRESS_DB_$key") ?: 'wordpress');
define('DISABLE_WP_CRON', true);
$wp_filter['pre_http_request'][10][] = ['function' => fn() => new WP_Error('offline'), 'accepted_args' => 0];
$table_prefix = 'wp_';
require_once ABSPATH . 'wp-settings.php';
"""
    modules = [str(max(Path('/usr/lib/php').glob(f'*/{name}.so'))) for name in ('mysqlnd', 'mysqli', 'ctype')]
    own = [
        directory('var/www/html'),
        _text('etc/php.ini', ''.join(f'extension={module}\n' for module in modules)),
        _text('usr/share/wordpress/wp-config.php', settings),
        _text('usr/local/bin/docker-entrypoint.sh', entry, 0o755),
    ]
    config = {
        'Entrypoint': ['docker-entrypoint.sh'],
        'Cmd': ['php', '-c', '/etc/php.ini', '-S', '0.0.0.0:80'],
        'Env': [PATH],
        'WorkingDir': '/var/www/html',
        'StopSignal': 'SIGINT',
    }
    trees = ('/usr/share/wordpress', '/usr/share/zoneinfo/UTC', '/usr/share/zoneinfo/zone.tab')
    return [_base(), _program('/usr/bin/php', *modules, *trees), own], config


def agnhost() -> Recipe:
    """The programs of `knode.standins.agnhost`, and the running Python with its whole library."""
    python = without(_interpreter(sysconfig.get_path('stdlib')), _base())
    ours = [
        Entry(f'opt/{path.relative_to(ROOT)}', path.read_bytes(), mode=0o644)
        for path in (ROOT / 'knode/images/run.py', *sorted((ROOT / 'knode/standins').rglob('*.py')))
    ]
    ours.append(_text('opt/knode/__init__.py', ''))
    entry = ['python3', '/opt/knode/images/run.py', 'knode.standins.agnhost:main']
    return [_base(), python, ours], {'Entrypoint': entry, 'Cmd': ['pause'], 'Env': [PATH]}


def python() -> Recipe:
    """Python at the path of the tests' own, with the programs and libraries that conformance tests use."""
    site = Path(sysconfig.get_path('purelib'))
    libraries = [str(path) for name in ('jwt', 'cryptography', '_cffi_backend*', 'dns') for path in site.glob(name)]
    own = [
        *_program('/usr/bin/getent', '/usr/bin/id', '/usr/bin/bash', *libraries),
        link(sys.executable[1:], PYTHON),
    ]
    return [*agnhost()[0][:2], own], {'Cmd': ['python3'], 'Env': [PATH, f'PYTHONPATH={site}']}


def _program(*paths: str) -> list[Entry]:
    return without(files(*paths), _base())


RECIPES: Mapping[str, Callable[[], Recipe]] = {
    'busybox': busybox, 'nginx': nginx, 'redis': redis, 'postgres': postgres, 'agnhost': agnhost, 'python': python,
    'mysql': mysql, 'wordpress': wordpress, 'shell': shell, 'small-python': small_python,
}  # fmt: skip
