"""The images of the scenarios, which are made from the machine's static busybox, and their way to the nodes."""

import platform
import shutil
import subprocess
import urllib.request
from pathlib import Path
from urllib.parse import urljoin

from tests.lab.upstream import SetupError
from tests.support.registry.content import Content, Entry, directory, link, tar

PASSWD = b'root:x:0:0:root:/root:/bin/sh\napp:x:1000:1001:app:/home/app:/bin/sh\n'
GROUP = b'root:x:0:\nstaff:x:50:app\napp:x:1001:\n'
FILES = (
    *map(directory, ('bin', 'etc', 'run', 'var', 'home', 'app', 'www', 'www/folder')),
    directory('root', mode=0o700),
    directory('tmp', mode=0o1777),
    directory('home/app', uid=1000, gid=1001, mode=0o750),
    link('var/run', '/run'),  # as in Debian and Alpine
    link('current', 'app'),
    link('dangling', '/nowhere/yet'),
    Entry('etc/passwd', PASSWD, mode=0o644),
    Entry('etc/group', GROUP, mode=0o644),
    Entry('www/index.html', b'welcome\n', mode=0o644),
    Entry('www/folder/index.html', b'below\n', mode=0o644),
    Entry('app/config', b'of the image\n', mode=0o644),
    Entry('app/script', b'#!/bin/sh\necho script "$@"\n'),
    Entry('app/only-root', b'#!/bin/sh\necho ran\n', mode=0o700),
    Entry('app/no-shebang', b'echo ran\n'),
    Entry('app/crlf', b'#!/bin/sh\r\necho ran\r\n'),
    Entry('app/needs-bash', b'#!/bin/bash\necho ran\n'),
    Entry('app/empty'),
)
CONFIGS = {
    'plain': {},
    'entrypoint': {'Entrypoint': ['/app/script', 'entry'], 'Cmd': ['cmd', '$(A)']},
    'configured': {'Env': ['PATH=/app:/bin', 'A=image', 'B=image'], 'WorkingDir': '/app', 'StopSignal': 'SIGUSR1'},
    'named-user': {'User': 'app'},
    'numeric-user': {'User': '1000'},
    'user-and-group': {'User': '1000:50'},
    'unknown-user': {'User': 'ghost'},
    'volume': {'Volumes': {'/app': {}}},
}
"""The images `twin/NAME:1`. They have the same files, and every node pulls them before the first scenario."""


def content() -> Content:
    """Build the images. Raises SetupError without a static busybox."""
    busybox = shutil.which('busybox')
    if not busybox or subprocess.run(['ldd', busybox], capture_output=True, check=False).returncode == 0:
        raise SetupError('the images need a static busybox; run `sudo apt-get install busybox-static`')
    applets = subprocess.run([busybox, '--list'], capture_output=True, text=True, check=True).stdout.split()
    links = [link(f'bin/{name}', 'busybox') for name in applets if name != 'busybox']
    layer = tar([*FILES, Entry('bin/busybox', Path(busybox).read_bytes()), *links])
    architecture = 'arm64' if platform.machine() == 'aarch64' else 'amd64'
    images = Content()
    for name, config in CONFIGS.items():
        images.image(f'twin/{name}', '1', [layer], config=config, architecture=architecture)
    images.image('twin/plain', 'latest', [layer], architecture=architecture)
    foreign = images.image('twin/foreign', '', [layer], architecture='s390x')
    images.index('twin/foreign', '1', {'linux/s390x': foreign})
    return images


def push(images: Content, registry: str) -> None:
    """Upload the images to a registry that speaks plain HTTP and asks for no login. Raises SetupError."""
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))

    def send(method: str, url: str, data: bytes = b'', media_type: str = 'application/octet-stream') -> str:
        request = urllib.request.Request(url, data, {'Content-Type': media_type}, method=method)
        with opener.open(request, timeout=60) as response:
            return urljoin(url, response.headers.get('Location', ''))

    try:
        for (repository, target), (media_type, manifest) in images.manifests.items():
            base = f'http://{registry}/v2/{repository}'
            for digest, blob in images.blobs.items():
                if digest.encode() in manifest:
                    upload = send('POST', f'{base}/blobs/uploads/')
                    send('PUT', f'{upload}{"&" if "?" in upload else "?"}digest={digest}', blob)
            send('PUT', f'{base}/manifests/{target}', manifest, media_type)
    except OSError as error:
        raise SetupError(f'the images cannot be pushed to {registry}: {error}') from error
