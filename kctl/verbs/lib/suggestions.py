"""Names the right command when a word is mistyped, stands at the wrong level, or is a habit from another tool."""

import os
import re
import shlex
from collections.abc import Iterator, Sequence

import click

from kctl.verbs.lib.summaries import SummarizedGroup

SYNONYMS = (
    {'ls', 'list', 'get'},
    {'rm', 'remove', 'delete', 'destroy'},
    {'up', 'start'},
    {'down', 'stop'},
    {'load', 'import'},
    {'status', 'info'},
    {'node', 'no'},
    {'pod', 'po'},
)
HARMLESS = frozenset(
    (
        'annotate', 'api-resources', 'api-versions', 'apply', 'auth', 'backup', 'cluster', 'cluster-info', 'completion',
        'can-i', 'config', 'configmap', 'current-context', 'deployment', 'edit', 'get-contexts', 'namespace', 'secret',
        'create', 'dashboard', 'describe', 'diff', 'exec', 'expose', 'federation', 'get', 'help', 'history', 'image',
        'kubeconfig', 'label', 'list', 'load', 'logs', 'ls', 'machines', 'node', 'pod', 'port-forward', 'pull',
        'rollout', 'run', 'save', 'status', 'store', 'token', 'top', 'up', 'version', 'volume', 'wait', 'why',
        'events', 'explain', 'proxy',
    )
)  # fmt: skip
"""Commands that stop, replace and delete nothing. Only these are offered for a word that merely resembles them."""
TAKE_MANIFESTS = ('apply', 'create', 'delete', 'diff', 'replace')
LOAD_IMAGE = '`kctl image load` puts a local image or an archive on the nodes, and `kctl image build` a new one.'
_LIST = '`kctl cluster list` shows the clusters of this machine.'
_KUBECONFIG = '`kctl cluster kubeconfig` prints the kubeconfig, and `--merge` adds it to your own.'
_LOGS = "The components' logs are files; `kctl cluster status` names their directory."
_NODES = '`kctl get nodes` lists the nodes, and `kctl cluster restart --nodes N` changes their number.'
_NAMING = 'A cluster is chosen by its `--data-dir`; `kctl cluster list` shows them all.'
_IMAGES = '`kctl image ls` lists the images on the nodes, and `kctl image load` adds one.'
HABITS = {
    'addons': 'DNS, ingress, load balancers, storage and metrics are built in; see `kctl help addons`.',
    'cluster create': _NAMING,
    'cluster delete': _NAMING,
    'cluster info': '`kctl cluster status` shows the components, and `kctl cluster-info` the API server.',
    'cluster logs': _LOGS,
    'create cluster': '`kctl cluster up` creates a cluster.',
    'crictl': _IMAGES,
    'ctr': _IMAGES,
    'delete cluster': '`kctl cluster delete` deletes a Kubeling cluster.',
    'docker-env': LOAD_IMAGE,
    'etcd-snapshot': '`kctl backup FILE` saves the cluster.',
    'export kubeconfig': _KUBECONFIG,
    'export logs': _LOGS,
    'get clusters': _LIST,
    'get kubeconfig': _KUBECONFIG,
    'ip': '`kctl get nodes -o wide` shows the addresses of the nodes.',
    'kubectl': 'kctl has the verbs of kubectl itself, as in `kctl get pods`.',
    'load': LOAD_IMAGE,
    'node': _NODES,
    'profile': _LIST,
    'service': '`kctl get services` shows the addresses, and `kctl port-forward service/NAME PORT` gives a local port.',
    'ssh': 'The nodes are processes of this machine; `kctl exec -it POD -- sh` enters a container.',
    'tunnel': 'A LoadBalancer Service needs no tunnel; `kctl get services` shows its address.',
    'update-context': _KUBECONFIG,
}
"""Advice for the first words of commands of kind, k3d, k3s and minikube."""


class SuggestingGroup(SummarizedGroup):
    """A group that answers an unknown word with advice. Click's own would offer `rotate` for `restart`."""

    is_suggested = True
    """Whether its commands are offered for a word that was typed without a group."""

    def resolve_command(
        self, ctx: click.Context, args: list[str]
    ) -> tuple[str | None, click.Command | None, list[str]]:
        word = args[0]
        if ctx.resilient_parsing or word.startswith('-') or self.get_command(ctx, word):
            return super().resolve_command(ctx, args)
        path = ctx.command_path.split()[1:]
        advice = _habit([*path, *args])
        if not advice and (meant := self._meant(ctx, path, word)):
            advice = f'Did you mean {" or ".join(f"`kctl {command}`" for command in meant)}?'
        raise click.UsageError(f'No such command {word!r}. {advice or self.advice_without_match(ctx)}'.rstrip(), ctx)

    def advice_without_match(self, ctx: click.Context) -> str:
        """What to say of a word that resembles no command."""
        return ''

    def _meant(self, ctx: click.Context, path: list[str], word: str) -> list[str]:
        """A synonym in this group, else the word at another level, else harmless commands that resemble it."""
        alike = next((words for words in SYNONYMS if word in words), {word})
        names = self.list_commands(ctx)
        root = ctx.find_root()
        here = [name for name in names if name in alike]
        if here:
            return [' '.join([*path, name]) for name in here]
        if not path:
            below = [(group, name) for group, name in _subcommands(self, ctx) if name in alike]
            found = [f'{group} {name}' for group, name in below if name == word or group == 'cluster']
            if found:
                return found
        elif word in HARMLESS and isinstance(root.command, click.Group) and root.command.get_command(root, word):
            return [word]
        import difflib  # noqa: PLC0415 — a correct command starts sooner

        harmless = sorted(HARMLESS.intersection(names))
        # In a short word, two swapped letters leave too little for difflib.
        swapped = [name for name in harmless if sorted(name) == sorted(word)]
        close = swapped or difflib.get_close_matches(word, harmless, 2, 0.7)
        return [' '.join([*path, name]) for name in close]


def _subcommands(root: click.Group, ctx: click.Context) -> Iterator[tuple[str, str]]:
    for name in root.list_commands(ctx):
        group = root.get_command(ctx, name)
        if isinstance(group, SuggestingGroup) and group.is_suggested:
            yield from ((name, below) for below in group.list_commands(ctx))


def _is_manifest(word: str) -> bool:
    is_folder = word in ('.', '..') or word.endswith('/')
    return not word.startswith('-') and (
        word.endswith(('.yaml', '.yml', '.json')) or (is_folder and os.path.isdir(word))
    )


def _habit(words: Sequence[str]) -> str:
    """The advice for a command line of another tool, or for a manifest without its flag; empty if there is none."""
    if len(words) > 1 and words[0] in TAKE_MANIFESTS and _is_manifest(words[1]):
        return f'A manifest is named with -f: `kctl {words[0]} -f {shlex.quote(words[1])}`.'
    return HABITS.get(' '.join(words[:2])) or HABITS.get(' '.join(words[:1]), '')


def with_advice(error: str, words: Sequence[str]) -> str:
    """An error, and the advice for its command line unless the error already names the same command."""
    advice = _habit(words)
    named = re.search('`.*?`', advice)
    return error if (named[0] if named else advice) in error else f'{error}\n{advice}'
