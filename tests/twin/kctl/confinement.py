"""Rewrites a stranger's command line, so that it names only files of our folder and our own server."""

import re
from collections import deque
from pathlib import Path

from tests.support.kctl.verbs.like_kubectl import files
from tests.twin.kctl.shell import UNKNOWN

VERBS = frozenset(
    (
        'annotate', 'api-resources', 'api-versions', 'apply', 'attach', 'auth', 'autoscale', 'certificate',
        'cluster-info', 'completion', 'config', 'cordon', 'cp', 'create', 'debug', 'delete', 'describe', 'diff',
        'drain', 'edit', 'events', 'exec', 'explain', 'expose', 'get', 'help', 'kustomize', 'label', 'logs', 'options',
        'patch', 'plugin', 'port-forward', 'proxy', 'replace', 'rollout', 'run', 'scale', 'set', 'taint', 'top',
        'uncordon', 'version', 'wait',
    )
)  # fmt: skip
"""kubectl's verbs. No other is run: kubectl would look for a plugin, and `kctl` might start a cluster."""
_NEVER_RUN = {'proxy', 'kustomize'}
"""These verbs listen or download without asking the server, so only their help is asked for."""
_SWITCHES = {
    *('--insecure-skip-tls-verify', '--disable-compression', '--match-server-version', '--warnings-as-errors'),
    *('--help', '-h'),
}
_PLACES = {
    **dict.fromkeys(('--filename', '-f'), 'web.yaml'),
    **dict.fromkeys(('--kustomize', '-k'), 'overlay'),
    **dict.fromkeys(('--context', '--cluster', '--user'), 'test'),
    **dict.fromkeys(('--cert', '--client-certificate', '--certificate-authority'), 'tls.crt'),
    **dict.fromkeys(('--key', '--client-key'), 'tls.key'),
    **dict.fromkeys(('--patch-file', '--custom'), 'patch.yaml'),
    **dict.fromkeys(('--cache-dir', '--output-directory', '--profile-output', '--kuberc'), 'unused'),
    '--from-file': 'texts/one.txt',
    '--from-env-file': 'vars.env',
    '--template': 'path.txt',
    '--exec-command': 'unused',
    '--address': '127.0.0.1',
    '--raw': '/api/v1/pods',
}
"""The flags that name a file, a program or an address, each with the value that it gets instead."""
_GUESSES = {
    r'(--(\w+-)*(timeout|since|duration)[= ])\0(?!\w)': r'\g<1>1s',
    r'((?:-o|--output)[= ]?)\0': r'\1yaml',
    r'((?:-p|--patch|--overrides)[= ])\0': r'\1{}',
    r'(--for[= ])\0': r'\1delete',
    r'(--(?:from-literal|env|field-selector)[= ])\0$': r'\1a=b',
}
"""For an unknown value, where the usual `1` would be refused."""


def write_files(folder: Path) -> Path:
    """Write the files that a confined line may name."""
    files.write(folder)
    (folder / 'overlay').mkdir()
    (folder / 'overlay/kustomization.yaml').write_text('configMapGenerator: [{name: a}]\n')
    return folder


def verb_of(words: list[str]) -> str:
    """The first word that is neither a flag nor a flag's value. Empty if that is unknown or there is none."""
    rest = iter(words)
    for word in rest:
        if re.fullmatch(r'--[^=]+|-\w', word) and word not in _SWITCHES:
            next(rest, '')
        elif not (word.startswith('-') or word == UNKNOWN):
            return '' if UNKNOWN in word else word
    return ''


def confined(words: list[str], server: str, kubeconfig: str) -> list[str]:
    """The line with our own places, and with guesses for its unknown values. Its verb must be one of VERBS."""
    verb = verb_of(words)
    if verb in _NEVER_RUN:
        return [verb, '--help']
    places = {**_PLACES, '--kubeconfig': kubeconfig, **dict.fromkeys(('--server', '-s', '--proxy-url'), server)}
    switches = 'AQRahipqtw'
    if verb == 'logs':
        switches += 'f'
        del places['-f']
    if verb == 'config':
        del places['--raw']
    rest = deque(_guessed(words, verb))
    safe = []
    while rest:
        word = rest.popleft()
        short = re.fullmatch(rf'(?s)-([{switches}]*)(\w)(.*)', word)
        name, equals, value = word.partition('=')
        name = f'-{short[2]}' if short else name.replace('_', '-')
        if name not in places:
            safe.append(_without_paths(word, verb))
            continue
        if short:
            safe += [f'-{letter}' for letter in short[1]]
            value = short[3].removeprefix('=')
        if not (short[3] if short else equals) and rest:
            value = rest.popleft()
        place = f'key{len(safe)}={places[name]}' if name == '--from-file' else places[name]  # keys must differ
        is_standard_input = value == '-' and name in {'-f', '--filename'}
        safe.append(f'{name}={value if is_standard_input else place}')
    return safe


def _without_paths(word: str, verb: str) -> str:
    if verb == 'cp':
        return word.replace('..', '').lstrip('/~')
    word = re.sub(r'(?s)(custom-columns-file=).*', r'\1columns.txt', word)
    return re.sub(r'(?s)((jsonpath-|template-?)file=).*', r'\1path.txt', word)


def _guessed(words: list[str], verb: str) -> list[str]:
    """Fill in the unknown values. An unknown word before the verb holds flags, and is dropped."""
    guessed = []
    for before, word in zip(['', *words], words, strict=False):
        is_value = before.startswith('-') and '=' not in before
        if word == UNKNOWN and not is_value and verb not in guessed:
            continue
        text = f'{before} {word}' if is_value else word
        for pattern, guess in _GUESSES.items():
            text = re.sub(f'^{pattern}', guess, text)
        guessed.append(text.removeprefix(f'{before} ' if is_value else '').replace(UNKNOWN, '1'))
    return guessed
