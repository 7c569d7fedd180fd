"""`scripts/twin kctl-scripts`: how many of the kubectl lines in a folder of scripts and tutorials `kctl` accepts.

Each line runs against a server that forbids everything but discovery, so that it neither writes nor waits.
`kctl` accepts a line if it succeeds, or gets as far as that refusal. kubectl is asked about the other lines.
"""

import argparse
import contextlib
import functools
import re
import shlex
import shutil
import tempfile
from collections import defaultdict
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Literal

from kclient.blocking.errors import UnsupportedUsage
from kclient.blocking.http import Http
from kclient.kubeconfig import load
from kcore.env import Env
from kubeling.testing import Cluster
from tests.lab import guard
from tests.lab.upstream import SetupError
from tests.support.kctl.verbs.like_kubectl import files, rig
from tests.support.kctl.verbs.like_kubectl.relay import Relay
from tests.support.servers import serving
from tests.twin.kctl import require_kubectl
from tests.twin.kctl.confinement import VERBS, confined, verb_of, write_files
from tests.twin.kctl.shell import UNKNOWN, kubectl_lines

EXAMPLES = 3
_ABOUT_THE_CLUSTER = re.compile(r'[fF]orbidden|no context exists|cannot (delete|rename) |not in /|Metrics API')
"""Errors that come from what the server or the kubeconfig holds. The line itself was understood."""
_UNKNOWN_TYPE = re.compile(r'doesn.t have a resource type "(.*?)"')
_LEFT_TO_KUBECTL = re.compile(r'(^| )(kustomize( |$)|-k|--kustomize|--template|(-o|\S+=)?(go-)?template(-?file)?=)')


@dataclass(frozen=True)
class Line:
    file: Path
    words: list[str]
    verdict: Literal['accepted', 'lacking', 'apart']
    """A line is counted apart if it is none of kubectl's own, or if kubectl refuses it too."""
    reason: str

    @property
    def text(self) -> str:
        return shlex.join(self.words).replace(UNKNOWN, '…')

    @property
    def is_left_to_kubectl(self) -> bool:
        """Whether it needs kustomize or Go's templates."""
        own = self.words[: self.words.index('--')] if '--' in self.words else self.words
        return bool(_LEFT_TO_KUBECTL.search(' '.join(own)))


def main(arguments: list[str]) -> int:
    parser = argparse.ArgumentParser('scripts/twin kctl-scripts', description=__doc__)
    parser.add_argument('folder', type=Path, help='shell scripts, GitHub workflows, Makefiles and Markdown')
    parser.add_argument('--figures', action='store_true', help='print no command line, to keep a held-out set unread')
    args = parser.parse_args(arguments)
    guard.begin('twin')
    require_kubectl()
    lines = judged(args.folder.resolve())
    if all(line.verdict == 'apart' for line in lines):
        raise SetupError(f'{args.folder} has no command lines of kubectl')
    if not args.figures:
        _print_ranking('Counted apart', [line for line in lines if line.verdict == 'apart'])
        _print_ranking('Lacking', [line for line in lines if line.verdict == 'lacking'])
    print(*figures(lines), sep='\n')
    return 0


def judged(folder: Path) -> list[Line]:
    found = [(file, words) for file in sorted(folder.rglob('*')) if file.is_file() for words in kubectl_lines(file)]
    with _judge() as judge:
        return [judge(file, words) for file, words in found]


@contextlib.contextmanager
def _judge() -> Iterator[Callable[[Path, list[str]], Line]]:
    with contextlib.ExitStack() as stack:
        home = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix='kubeling-twin-')))
        stack.enter_context(contextlib.chdir(write_files(home)))
        server = stack.enter_context(_forbidding_server())
        manifest = files.deployment(files.containers('A')).encode()
        programs = {'PATH': '', **dict.fromkeys(('EDITOR', 'KUBE_EDITOR'), shutil.which('true') or 'true')}

        @functools.cache
        def complaint(run: rig.Program, *words: str) -> str:
            """Why a program refuses a line; empty if it does not."""
            code, out, err = run([*words], manifest, rig.environment(home, home, server, 'default') | programs)
            text = err.decode(errors='replace')
            is_answer = code == 0 or out.startswith(b'no') or _ABOUT_THE_CLUSTER.search(text)  # `auth can-i` says no
            if is_answer and code != UnsupportedUsage.EXIT_CODE:
                return ''
            errors = [line for line in text.splitlines() if line.lower().startswith('error')]
            return [*errors, text.strip() or f'exit code {code}'][0].removesuffix(f'. {UnsupportedUsage.ADVICE}')

        def judge(file: Path, words: list[str]) -> Line:
            verb = verb_of(words)
            if verb not in VERBS:
                return Line(file, words, 'apart', 'a plugin, or prose' if verb else 'no verb that can be read')
            safe = confined(words, server, str(home / 'kubeconfig'))
            ours = complaint(rig.kctl, *safe)
            while (unknown := _UNKNOWN_TYPE.search(ours)) and complaint(rig.kubectl, 'get', '--', unknown[1]):
                earlier, safe = safe, _with_known_type(safe, unknown[1])
                if safe == earlier:
                    break
                ours = complaint(rig.kctl, *safe)
            if not ours:
                return Line(file, words, 'accepted', '')
            theirs = complaint(rig.kubectl, *safe)
            return Line(file, words, 'apart', f'kubectl: {theirs}') if theirs else Line(file, words, 'lacking', ours)

        yield judge


def _with_known_type(words: list[str], custom: str) -> list[str]:
    """Put Deployments in the place of a custom resource, whose absence would hide what is wrong with the rest."""
    pattern = re.compile(rf'(?i)(^|,){re.escape(custom)}(\.[\w.-]+)?(?=$|[,/])')
    at = next((at for at, word in enumerate(words) if pattern.search(word)), None)
    return words if at is None else [*words[:at], pattern.sub(r'\1deployments', words[at]), *words[at + 1 :]]


@contextlib.contextmanager
def _forbidding_server() -> Iterator[str]:
    """The URL of an API server at which every client is a service account without roles."""
    with Cluster(nodes=0, controllers=[]) as cluster:
        config = load([cluster.kubeconfig], Env.real())
        accounts = '/api/v1/namespaces/default/serviceaccounts'
        with contextlib.closing(Http(config, ())) as http:
            http.call('POST', accounts, None, {'metadata': {'name': 'nobody'}})
            token = http.call('POST', f'{accounts}/nobody/token', None, {'spec': {}})['status']['token']
        tls = replace(config, client_cert=None, client_key=None).ssl_context()  # the certificate would decide the user
        with serving(Relay(config.servers[0], tls, token)) as relay:
            yield relay.url


def _print_ranking(title: str, lines: Sequence[Line]) -> None:
    """Print the reasons, first those that concern the most files."""
    by_reason = defaultdict(list)
    for line in lines:
        by_reason[line.reason].append(line)
    ranked = [(len({line.file for line in some}), len(some), reason) for reason, some in by_reason.items()]
    print(f'{title}:')
    for file_count, line_count, reason in sorted(ranked, reverse=True):
        print(f'  {file_count} files, {line_count} lines: {reason:.200}')
        for text in [*dict.fromkeys(line.text for line in by_reason[reason])][:EXAMPLES]:
            print(f'      {" ".join(text.split()):.200}')


def figures(lines: Sequence[Line]) -> Iterator[str]:
    counted = [line for line in lines if line.verdict != 'apart']
    yield f'Of {len(lines)} lines, {len(lines) - len(counted)} are counted apart.'
    plain = [line for line in counted if not line.is_left_to_kubectl]
    for title, some in (('All others', counted), ("Without those that need kustomize or Go's templates", plain)):
        accepted = sum(line.verdict == 'accepted' for line in some)
        scripts = {line.file for line in some}
        whole = scripts - {line.file for line in some if line.verdict == 'lacking'}
        of_lines = _share(accepted, len(some))
        yield f'{title}: kctl accepts {of_lines} lines, and {_share(len(whole), len(scripts))} files whole.'


def _share(part: int, whole: int) -> str:
    return f'{part} of {whole} ({part / max(whole, 1):.1%})'
