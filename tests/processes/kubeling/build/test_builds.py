"""Real builds. Those with `ALL_IDS` must give the same image with one id and with tracing as they do for root."""

import errno
import fcntl
import gzip
import lzma
import os
import signal
import socket
import subprocess
import sys
import threading
from functools import partial
from http.server import HTTPServer, SimpleHTTPRequestHandler

import psutil
import pytest

from tests.support.builds import ALL_IDS, BOTH_FORMS, BOTH_SANDBOXES, NOT_ISOLATED, TRACED
from tests.support.hush import hushed
from tests.support.registry.content import Entry, digest_of, directory, link, tar

OWNERS = r"""
FROM base AS first
WORKDIR /t
RUN touch plain given setuid && mkdir -p tree/deep && ln -s plain link && mkfifo pipe && ln given second && \
    chown 101:102 given && chown -R data tree && chown -h 7:8 link pipe && chmod 4755 setuid && chown 5 setuid
RUN cp -a given copied && cp given fresh && mv link moved && cp -a /etc/shadow /etc/owned-link . && \
    touch /shared/inherits && tar cf /tmp/t.tar given && mkdir out && tar xf /tmp/t.tar -C out && rm -r /var/old
RUN cp "$(readlink -f /bin/id)" /id && chown 0:0 /id && chmod 4755 /id && mkdir home && chown user home && \
    setpriv --reuid 1000 --regid 1000 --groups 9 sh -c 'mkdir home/d; ln -s d home/l; id -G > home/groups' && \
    stat -c '%n %u:%g' given moved pipe tree/deep home/d home/l /etc/shadow /shared/inherits > /seen
USER user
WORKDIR /t/made
RUN exec > file; id -u; /id -u; test -w /etc || echo read-only; touch /etc/x || echo denied; chown 0 file || echo kept

FROM first
COPY --from=first /t /u
COPY --from=first --chown=nginx /t/given /t/moved /v/
COPY --chown=5 --chmod=u=rwX,go= folder /v/w
"""


@pytest.mark.parametrize('ids', ALL_IDS)
def test_files_get_the_owners_that_commands_and_flags_give_them(project):
    project.write({'folder/inner/file': ''})
    image = project.build(OWNERS)
    assert (
        image.below('/t')
        == image.below('/u')
        == {
            'plain': '0:0 644',
            'given': '101:102 644',
            'second': '101:102 644',
            'setuid': '5:0 755',
            'tree': '999:0 755',
            'tree/deep': '999:0 755',
            'moved': '7:8 777',
            'pipe': '7:8 644',
            'copied': '101:102 644',
            'fresh': '0:0 644',
            'shadow': '0:42 640',
            'owned-link': '101:101 777',
            'out': '0:0 755',
            'out/given': '101:102 644',
            'home': '1000:0 755',
            'home/d': '1000:1000 755',
            'home/l': '1000:1000 777',
            'home/groups': '1000:1000 644',
            'made': '1000:1000 755',
            'made/file': '1000:1000 644',
        }
    )
    assert image.below('/v') == {
        'given': '101:101 644',
        'moved': '101:101 644',
        'w': '5:5 700',
        'w/inner': '5:5 700',
        'w/inner/file': '5:5 600',
    }
    assert image.lines('/seen') == [
        'given 101:102',
        'moved 7:8',
        'pipe 7:8',
        'tree/deep 999:0',
        'home/d 1000:1000',
        'home/l 1000:1000',
        '/etc/shadow 0:42',
        '/shared/inherits 0:50',
    ]
    assert image.lines('/t/home/groups') == ['1000 9']
    assert image.lines('/t/made/file') == ['1000', '0', 'read-only', 'denied', 'kept']
    assert image.files['/u/second'].linkname == 'u/given'
    assert '/var/old/file' not in image.files
    assert not [member.pax_headers for member in image.files.values() if 'kubeling' in str(member.pax_headers)]


RACE = r"""
FROM base
USER user
RUN for d in $DIRECTORIES; do \
      for n in 1 2 3; do until true > /tmp/$d/$n; do :; done 2>> /dev/shm/errors & done; mkdir /tmp/$d; wait; \
    done; ! grep -m 1 denied /dev/shm/errors
"""


@pytest.mark.repetition('ids')
@pytest.mark.parametrize('ids', BOTH_SANDBOXES)
def test_a_new_directory_has_its_owner_as_soon_as_another_process_can_see_it(project):
    made = project.build(RACE.replace('$DIRECTORIES', ' '.join(map(str, range(60))))).below('/tmp')
    assert (len(made), set(made.values())) == (240, {'1000:1000 755', '1000:1000 644'})


MOUNTS = r"""
FROM base AS tools
RUN echo from-stage > /home/note

FROM base
ARG ROUND NET
RUN --mount=type=cache,target=/root/.cache/x,uid=3,sharing=locked echo $ROUND >> /root/.cache/x/rounds && \
    cp /root/.cache/x/rounds /rounds && stat -c %u /root/.cache/x > /owner
RUN --mount=type=secret,id=token --mount=type=secret,id=token,env=TOKEN --mount=type=secret,id=absent \
    cat /run/secrets/token && echo " $TOKEN" && ls /run/secrets > /secrets && echo "$HTTP_PROXY" | wc -c > /proxy
RUN --mount=target=/in --mount=source=a,target=/rw,rw --mount=from=tools,source=/home,target=/stage \
    --mount=source=[id],target=/id --mount=type=tmpfs,target=/scratch,size=1m --network=none <<END
ls -A /in; cat /id /stage/note; echo changed > /rw; touch /scratch/x; touch /in/x || echo read-only
test $(readlink /proc/self/ns/net) = "$NET" || echo own network; sleep 600 &
END
RUN <<'A' cat > /here && <<B cat >> /here
$ROUND
A
$ROUND
B
RUN <<END
#!/bin/sh
test /proc/1/exe -ef /bin/sh || { test ! -e /proc/1/root/etc/passwd && test ! -e /proc/1/exe; }
END
"""


@pytest.mark.repetition('ids')
@pytest.mark.parametrize('ids', ALL_IDS)
def test_mounts_are_there_for_their_step_and_leave_nothing_in_the_image(project, ids):
    project.write(
        {'a': 'a', '[id]': 'literal\n', 'ignored': '', '.dockerignore': 'ignored\n.*\nDockerfile', '.kubeling/key': ''}
    )
    project.env['TOKEN'] = secret = hushed('builder')
    flags = '--secret', 'id=token,env=TOKEN', '--build-arg', f'http_proxy={secret}'
    flags += '--build-arg', f'NET={os.readlink("/proc/self/ns/net")}'
    project.build(MOUNTS, *flags, '--build-arg', 'ROUND=1')
    image = project.build(MOUNTS, *flags, '--build-arg', 'ROUND=2')
    assert [line[4:] for line in project.log.splitlines() if line.startswith('  | ') and 'touch' not in line] == [
        '**** ****',
        '[id]',
        'a',
        'literal',
        'from-stage',
        'read-only',
        *([] if ids == TRACED else ['own network']),
    ]
    assert image.layers[2:] == [['owner', 'rounds'], ['proxy', 'secrets'], ['here']]
    assert [image.lines(f'/{name}') for name in ('rounds', 'owner', 'secrets', 'proxy', 'here')] == [
        ['1', '2'],
        ['3'],
        ['token'],
        [str(len(secret) + 1)],
        ['$ROUND', '2'],
    ]
    assert (project.context / 'a').read_text() == 'a'
    stored = [path for path in project.cache.rglob('*') if path.is_file() and not path.is_symlink()]
    assert not [path for path in (*stored, project.folder / 'image.tar') if secret.encode() in path.read_bytes()]


COPIES = """
FROM scratch
ARG WHO=world URL
WORKDIR /app
COPY . all
COPY src/*.py nothing* python/
COPY --exclude=*.py src src/a.* rest
COPY --parents src/./deep/*.txt src/a.py /parents/
COPY absolute renamed
COPY <<hello <<-'raw' texts/
hello "$WHO"
hello
\t$WHO
\traw
ADD files.tar.gz unpacked
ADD --chown=3:4 files.tar.xz /app/unpacked/out/
ADD --unpack=false files.tar.xz src/a.py kept/
ADD --checksum={checksum} $URL/src/a.py fetched/
"""


@pytest.fixture
def web(project):
    with HTTPServer(('127.0.0.1', 0), partial(SimpleHTTPRequestHandler, directory=project.context)) as server:
        thread = threading.Thread(target=server.serve_forever, args=(0.01,))
        thread.start()
        yield f'http://127.0.0.1:{server.server_port}'
        server.shutdown()
        thread.join()


@pytest.mark.repetition('ids')
@pytest.mark.parametrize('ids', ALL_IDS)
def test_copy_and_add_take_files_only_from_the_context_and_put_them_only_into_the_image(project, web):
    outside = project.folder / 'outside'
    outside.mkdir()
    archive = tar([directory('.', mode=0o700), Entry(''), Entry('../up', uid=9), link('out', str(outside))])
    project.write({'src/a.py': 'a', 'src/b.md': '', 'src/deep/c.txt': '', 'logs/x': '', 'logs/keep': ''})
    project.write({'files.tar.gz': gzip.compress(archive), 'files.tar.xz': lzma.compress(tar([Entry('x')]))})
    project.write({'.dockerignore': '\ufeff# all\r\nlogs\r\n!logs/keep\r\nD*\r\n', '.kubeling/key': ''})
    (project.context / 'absolute').symlink_to('/src/a.py')
    image = project.build(COPIES.format(checksum=digest_of(b'a')), '--build-arg', f'URL={web}')
    assert sorted(name for name in image.below('/app') if not image.files[f'/app/{name}'].isdir()) == [
        'all/.dockerignore',
        'all/absolute',
        'all/files.tar.gz',
        'all/files.tar.xz',
        'all/logs/keep',
        'all/src/a.py',
        'all/src/b.md',
        'all/src/deep/c.txt',
        'fetched/a.py',
        'kept/a.py',
        'kept/files.tar.xz',
        'python/a.py',
        'renamed',
        'rest/b.md',
        'rest/deep/c.txt',
        'texts/hello',
        'texts/raw',
        'unpacked/out',
        'unpacked/up',
    ]
    assert sorted(image.below('/parents')) == ['deep', 'deep/c.txt', 'src', 'src/a.py']
    assert [image.lines(f'/app/{name}') for name in ('renamed', 'texts/hello', 'texts/raw', 'fetched/a.py')] == [
        ['a'],
        ['hello "world"'],
        ['$WHO'],
        ['a'],
    ]
    modes = image.below('/app')
    assert [modes[name] for name in ('unpacked', 'unpacked/up', 'fetched/a.py')] == ['0:0 755', '9:0 755', '0:0 600']
    assert (image.below(str(outside)), os.listdir(outside)) == ({'x': '3:4 755'}, [])


CONNECT = """
FROM {image}
RUN python3 -c "import socket; print(socket.socket(socket.AF_UNIX).connect_ex('\\0{name}'))"
"""
HAS_SCOPES = 'import ctypes; exit(ctypes.CDLL(None).syscall(444, None, 0, 1) < 6)'


@pytest.mark.parametrize('ids', ALL_IDS)
def test_a_command_reaches_no_abstract_socket_of_the_machine_if_the_kernel_can_prevent_it(project, registry, ids):
    scoped = subprocess.run([sys.executable, '-c', HAS_SCOPES], check=False).returncode == 0
    with socket.socket(socket.AF_UNIX) as listener:
        listener.bind('\0' + (name := f'kubeling-test-{os.getpid()}'))
        listener.listen()
        words = project.words(CONNECT.format(image=registry.image('small-python'), name=name))
        own, log = project.run(*words), project.run(*words, '--no-cache', '--network', 'host')
    assert f'  | {errno.ECONNREFUSED}' in own.splitlines()
    expected = errno.EPERM if scoped else 0
    if ids in {'single', TRACED}:  # the tracer gives a command names of its own
        expected = errno.ECONNREFUSED
    assert f'  | {expected}' in log.splitlines()


CACHED = """
FROM base AS maker
COPY source /
RUN head -c 1 /source > /made
FROM base
COPY --from=maker /made /
RUN cat /proc/sys/kernel/random/uuid > /random
COPY last /
"""


@pytest.mark.repetition('ids')
@pytest.mark.parametrize('ids', BOTH_FORMS)
def test_a_step_runs_again_only_if_what_it_reads_has_changed_or_the_cache_has_lost_it(project):
    project.write({'source': 'a1', 'last': '1'})
    first = project.build(CACHED, '-t', 'app:1')
    project.write({'source': 'a2', 'last': '2'})
    os.utime(project.context / 'last', (0, 0))
    for tree in project.cache.glob('v1/trees-*/*/entry.json'):
        tree.write_text('damaged')
    project.env['KUBELING_BUILD_CACHE_MB'] = '0'
    second = project.build(CACHED)
    assert project.cached() == [False, False, True, True, False]
    assert (second.lines('/random'), second.lines('/last')) == (first.lines('/random'), ['2'])
    blobs = {f'sha256:{blob.name}' for blob in project.cache.glob('v1/blobs/*')}
    assert set(first.document['rootfs']['diff_ids']) - blobs == {first.document['rootfs']['diff_ids'][-1]}


@pytest.mark.repetition('ids')
@pytest.mark.parametrize('ids', BOTH_SANDBOXES)
def test_a_working_directory_that_the_layers_lack_is_created_by_the_next_command(project):
    assert '/gone' in project.build('FROM base\nWORKDIR /gone\nRUN rm -r /gone\nRUN true').files


@pytest.mark.repetition('ids')
@pytest.mark.parametrize('ids', BOTH_SANDBOXES)
def test_a_failed_command_shows_its_line_and_even_a_quiet_build_shows_its_output(project):
    log = project.run(*project.words('FROM base\n\nRUN echo reason; exit 3', '-q'), code=1)
    assert [line for line in log.splitlines() if NOT_ISOLATED not in line] == [
        '[1/1] RUN echo reason; exit 3',
        '  | reason',
        'error: Dockerfile:3: the command failed with exit code 3',
    ]
    assert not os.listdir(project.cache / 'v1/drafts')


@pytest.mark.parametrize('number', [signal.SIGTERM, signal.SIGKILL])
@pytest.mark.repetition('ids')
@pytest.mark.parametrize('ids', BOTH_SANDBOXES)
def test_a_build_that_is_interrupted_beside_another_leaves_no_process_and_a_usable_cache(project, number):
    with project.start(*project.words('FROM base\nRUN touch /a; setsid sleep 600 & echo waiting; sleep 600')) as build:
        assert '  | waiting\n' in iter(build.stdout.readline, '')
        descendants = psutil.Process(build.pid).children(recursive=True)
        project.env['KUBELING_BUILD_CACHE_MB'] = '0'
        assert project.build('FROM base\nRUN touch /b').layers[2:] == [['b']]
        assert len(os.listdir(project.cache / 'v1/drafts')) == 1
        build.send_signal(number)
    with (project.cache / 'v1/lock').open() as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
    while descendants:
        descendants = [p for p in psutil.wait_procs(descendants, 0.01)[1] if _is_alive(p)]
    assert project.run('prune').startswith('Removed ')
    assert not list(project.cache.glob('v1/*/*'))


def _is_alive(process):
    try:
        return process.status() != psutil.STATUS_ZOMBIE
    except psutil.NoSuchProcess:
        return False
