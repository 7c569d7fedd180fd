"""Runs a row of table.txt through one program, and reduces what happened to what both programs must share."""

import io
import itertools
import json
import re
import shlex
import subprocess
import sys
from collections.abc import Callable, Iterator
from contextlib import ExitStack, redirect_stderr, redirect_stdout
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any
from unittest import mock

from kclient.blocking.discovery import discover
from kclient.blocking.http import Http
from kclient.kubeconfig import ClientConfig
from kcore import goyaml
from kcore.meta.objects import Obj
from kctl.main import main
from kctl.verbs.lib.targets import PAGE
from tests.lab.localcluster import KCTL
from tests.support.kctl.verbs.like_kubectl import files, proxies
from tests.support.kctl.verbs.like_kubectl.relay import Relay, Request
from tests.support.kubectl import KUBECTL
from tests.support.paths import ROOT
from tests.support.servers import serving

Program = Callable[[list[str], bytes, dict[str, str]], tuple[int, bytes, bytes]]
"""(arguments, standard input, environment) → exit code, output, errors."""

HERE = Path(__file__).parent
STATES = (HERE / 'states.yaml').read_text()
READERS = {'get', 'logs', 'exec', 'port-forward', 'cp', 'events', 'proxy'}
"""The verbs whose successful reads are compared too. Other verbs may look objects up and wait in their own way."""
DISCOVERY = re.compile(r'/(api(/v1)?|apis(/[^/]+){0,2}|openapi/.*|version)')
VARYING = [
    (r'kubectl(?![./])', 'kctl'),
    (r"See 'kctl .*\n", ''),
    (r'(?m)^[IWE]\d{4} .*\n', ''),  # the log of Go's libraries
    (r'\b(\d{1,3}\.){3}\d{1,3}\b(:\d{4,5})? *', 'ADDRESS '),
    (r'[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}', 'UID'),
    (r'(resourceVersion\\?"?: ?\\?"|Resource Version: +|/resourceVersion", "value": ")\d+', r'\1N'),
    (r'(nodePort"?: ?"?)3\d{4}', r'\g<1>30000'),
    (r'20\d\d-\d\d-\d\dT[\d:.]+(Z|[-+][\d:]{5})|\w{3}, \d\d \w{3} 20\d\d [\d:]+ \+0000', 'TIME'),
    (r'(?m)(?<=  )(AGE|CLUSTER-IP|\d+m(\d+s)?|\d+s|\d+Mi|\d+%)(  +|$)', 'MEASURE  '),
]
LIST_TREE = 'find . -exec stat -c "%N %A %u" {} + -type f -exec cksum {} + | sort'
_serials = itertools.count(1000)
_runs = itertools.count()


@dataclass(frozen=True)
class Row:
    state: str
    line: str
    differs: frozenset[str]
    """What may differ between the two programs: fields of `Outcome`, or `lacks`, `refused` or `says`."""
    reason: str = ''
    need: str = 'kubectl'

    @property
    def steps(self) -> list[list[str]]:
        return [shlex.split(step) for step in self.line.split(' ; ')]


def rows() -> Iterator[Row]:
    state = ''
    for text in (HERE / 'table.txt').read_text().splitlines():
        line, _, mark = text.partition('  # ')
        if line.startswith('['):
            state = line.strip('[]')
        elif line and not line.startswith('#'):
            aspects, _, reason = mark.partition(': ')
            assert bool(aspects) == bool(reason), f'a difference needs a reason: {text}'
            need = 'kubectl-1.37' if line.startswith('1.37: ') else 'kubectl'
            yield Row(state, line.removeprefix('1.37: ').strip(), frozenset(aspects.split()), reason, need)


@dataclass
class Outcome:
    """What one program did with a row. Each list has an entry for each step of the row."""

    requests: list[list[Request]]
    code: list[int]
    out: list[str]
    err: list[str]
    written: str = field(default='', compare=False)
    """The namespace, if the row may have changed it. No other row gets it then."""


def kubectl(args: list[str], stdin: bytes, env: dict[str, str]) -> tuple[int, bytes, bytes]:
    env = {**env, 'GOGC': 'off', 'GOMAXPROCS': '1'}  # it starts faster
    argv = [KUBECTL, *args]
    if proxies.REQUESTS in args:
        return proxies.answers(argv, env)
    done = subprocess.run(argv, input=stdin, env=env, cwd=env['PWD'], capture_output=True, check=False, timeout=60)
    return done.returncode, done.stdout, done.stderr


def kctl(args: list[str], stdin: bytes, env: dict[str, str]) -> tuple[int, bytes, bytes]:
    """Run `kctl` in this process, whose working directory must be that of the files. A proxy gets its own."""
    if proxies.REQUESTS in args:
        return proxies.answers([*KCTL, *args], env | {'PYTHONPATH': str(ROOT)})
    out = io.BytesIO()
    err = io.BytesIO()
    with (
        Path(env['HOME'], 'stdin').open('w+') as given,
        mock.patch.dict('os.environ', env),
        mock.patch.object(sys, 'stdin', given),
        redirect_stdout(io.TextIOWrapper(out, 'utf-8', write_through=True)) as _open,
        redirect_stderr(io.TextIOWrapper(err, 'utf-8', write_through=True)) as _also_open,
    ):
        given.buffer.write(stdin)
        given.seek(0)
        return main(args), out.getvalue(), err.getvalue()


def environment(home: Path, files: Path, server: str, namespace: str) -> dict[str, str]:
    """The variables for one command, with a new kubeconfig in `home`."""
    kubeconfig = {
        'apiVersion': 'v1',
        'kind': 'Config',
        'current-context': 'test',
        'contexts': [{'name': 'test', 'context': {'cluster': 'test', 'user': 'test', 'namespace': namespace}}],
        'clusters': [{'name': 'test', 'cluster': {'server': server}}],
        'users': [{'name': 'test', 'user': {}}],
    }
    (home / 'kubeconfig').write_text(json.dumps(kubeconfig))
    return {'HOME': str(home), 'KUBECONFIG': f'{home}/kubeconfig', 'PWD': str(files), 'SET': 'set'}


class Lane:
    """Runs one command at a time. It keeps its discovery cache, and each namespace until something writes there."""

    def __init__(self, config: ClientConfig, home: Path, files: Path, live: str = '') -> None:
        self._running = ExitStack()
        self._relay = self._running.enter_context(serving(Relay(config.servers[0], config.ssl_context(), config.token)))
        self._http = Http(config, ())
        self._home = home
        self._files = files
        self._catalog = discover(self._http)
        self._untouched = {'live': live}

    def close(self) -> None:
        self._http.close()
        self._running.close()

    def run(self, program: Program, row: Row) -> Outcome:
        namespace = self.untouched(row.state)
        env = environment(self._home, self._files, self._relay.url, namespace)
        scratch = self._home / f'scratch{next(_runs)}'
        places = {'$LOCAL': f'{scratch}/local', '$REMOTE': f'{scratch}/remote'}

        def plain(text: str) -> str:
            return _plain(namespace, text.replace(str(scratch), '$SCRATCH').replace(env['HOME'], '$HOME'))

        def in_pod(script: str) -> bytes:
            code, out, err = program(['exec', 'talk', '-c', 'main', '--', 'sh', '-c', script], b'', env)
            assert code == 0, err
            return out

        if '$REMOTE' in row.line:
            Path(places['$LOCAL']).mkdir(parents=True)
            in_pod(f'mkdir -p {places["$REMOTE"]}')
        outcome = Outcome([], [], [], [])
        for words in row.steps:
            args, stdin = (words[:-2], (self._files / words[-1]).read_bytes()) if '<' in words else (words, b'')
            self._relay.requests = sent = []
            args = [arg.replace('$NS', namespace).replace('$KUBECONFIG', env['KUBECONFIG']) for arg in args]
            args = [re.sub(r'\$(LOCAL|REMOTE)', lambda found: places[found[0]], arg) for arg in args]
            code, out, err = program(args, stdin.replace(b'$NS', namespace.encode()), env)
            if '--all-containers' in args:  # kubectl's order of the containers differs from run to run
                out = b''.join(sorted(out.splitlines(keepends=True), key=lambda line: line.partition(b']')[0]))
            kept = [_meaning(r, plain) for r in sent if _counts(r, args)]
            if 'drain' in args:  # the pods go side by side, and how often one is tried depends on the time
                out = b''.join(sorted({*out.splitlines(keepends=True)}))
                kept = sorted(map(_without_preconditions, kept), key=repr)
            if 'cp' in args and '$REMOTE' in row.line:
                self._relay.requests = []
                err = out + err  # kubectl prints the remarks of a copy from a pod on standard output
                here = subprocess.check_output(['sh', '-c', LIST_TREE], cwd=places['$LOCAL'])
                out = here + in_pod(f'cd {places["$REMOTE"]} && {LIST_TREE}')
            reads = {repr(request): request for request in kept if request.method == 'GET' and code == 0}
            outcome.requests.append([reads[key] for key in sorted(reads)] + [r for r in kept if r.method != 'GET'])
            outcome.code.append(code)
            outcome.out.append(plain(out.decode()))
            outcome.err.append(plain(err.decode()))
            if row.state != 'live' and any(r.method != 'GET' and ('dryRun', 'All') not in r.query for r in sent):
                self._untouched.pop(row.state, None)
                outcome.written = namespace
        return outcome

    def objects(self, namespace: str, collection: str) -> list[Obj]:
        """What a collection holds for a namespace of `prepare`, which `$NS` stands for in its path."""
        items = self._http.get(collection.replace('$NS', namespace))['items']
        ours = [obj for obj in items if '$NS' in collection or obj['metadata']['name'].startswith(namespace)]
        for obj in ours:
            obj['metadata'].pop('managedFields', None)
        plain: list[Obj] = json.loads(_plain(namespace, json.dumps(ours)))
        return plain

    def untouched(self, state: str) -> str:
        """A namespace that holds a state as it was made."""
        return self._untouched.get(state) or self.prepare(state)

    def prepare(self, state: str) -> str:
        """A new namespace with the objects of a state. The first one owns those that have an owner."""
        namespace = f'n{next(_serials)}'
        owner = ''
        self._create({'apiVersion': 'v1', 'kind': 'Namespace', 'metadata': {'name': namespace}}, '')
        for obj in json.loads(_STATES[state].replace('$NS', namespace)):
            for reference in obj['metadata'].get('ownerReferences', ()):
                reference['uid'] = owner
            uid = self._create(obj, namespace)['metadata']['uid']
            owner = owner or uid
        self._untouched[state] = namespace
        return namespace

    def _create(self, obj: Obj, namespace: str) -> Obj:
        resource = self._catalog.find_kind(obj['apiVersion'], obj['kind']).resource
        made = self._http.call('POST', resource.path(namespace), None, obj)
        if 'status' in obj and obj['kind'] != 'Widget':  # a Widget has no subresource for it
            path = resource.path(namespace, obj['metadata']['name'], 'status')
            self._http.call('PUT', path, None, {**made, 'status': obj['status']})
        return made


_STATES = {name: json.dumps(objects) for name, objects in goyaml.load(STATES).items()}
_STATES['many'] = json.dumps([files.as_json(f'c{number}') for number in range(PAGE + 1)])


def _plain(namespace: str, text: str) -> str:
    """A text without what differs from run to run."""
    for pattern, name in ((namespace, '$NS'), *VARYING):
        text = re.sub(pattern, name, text)
    return text


def _without_preconditions(request: Request) -> Request:
    """A request of `drain` without the pod's uid, which only `kctl` names."""
    request.body.get('deleteOptions', request.body).pop('preconditions', None)
    return request._replace(body=_filled(request.body))


def _counts(request: Request, args: list[str]) -> bool:
    return request.method != 'GET' or not (READERS.isdisjoint(args) or DISCOVERY.fullmatch(request.path))


def _meaning(request: Request, plain: Callable[[str], str]) -> Request:
    """Normalise a request, ignoring the order of parameters, protobuf or JSON, and empty structures."""
    method, path, query, kind, body = request
    query = sorted(
        ((key, 'N' if key in {'resourceVersion', 'continue'} else plain(value)) for key, value in query),
        key=lambda pair: pair[0],
    )
    body = json.loads(plain(json.dumps(body)))
    if method == 'DELETE' and body:
        body = {key: value for key, value in body.items() if key not in {'kind', 'apiVersion'}}
    if method == 'POST' and body:
        body['metadata'].pop('namespace', None)  # the path has it
        body = _filled({**body, 'status': None})  # a creation ignores it, and protobuf fills it with zeros
    return Request(method, plain(path), query, kind if method == 'PATCH' else '', body)


def _filled(value: Any) -> Any:
    if isinstance(value, dict):
        return {key: kept for key, item in value.items() if (kept := _filled(item)) not in (None, {}, [])}
    return [_filled(item) for item in value] if isinstance(value, list) else value
