"""Every command that the manual or a message of the product shows is accepted by its program."""

import re
from collections.abc import Iterator

import pytest

from tests.support.manual import advice, shell
from tests.support.manual.pages import PAGES, name, sources, spans, text_of
from tests.support.manual.programs import Refused, check

OURS = re.compile(r'(\w+=\S+ |sudo )*(\.venv/bin/)?(kctl |kubectl |python (-m \w|scripts/)|\./scripts/\w)')


def shown(text: str) -> Iterator[tuple[tuple[str, ...], bool]]:
    """The words of each command on a page, and whether it stands in a block and so is complete."""
    for script in shell.scripts(text):
        yield from ((tuple(words), True) for words in shell.commands(script.replace('"$@"', 'status')))
    for span in filter(OURS.match, spans(text)):
        yield from ((tuple(words), False) for words in shell.commands(re.split(r'\\?\|', span)[0]))


def refusals(texts: dict[str, str], *, kubectl: bool) -> list[str]:
    places = {command: place for place, text in texts.items() for command in shown(text)}
    found = []
    for (words, complete), place in places.items():
        try:
            if (words[0] == 'kubectl') == kubectl:
                check(list(words), complete=complete)
        except Refused as e:
            if advice.VARIABLE in str(e):
                continue  # the message fills in the verb or the option
            found.append(f'{place}: `{" ".join(words)}`: {e}')
    return found


def advised() -> dict[str, str]:
    """The commands that each file of the product recommends."""
    return {name(file): advice.commands(file.read_text()) for file, text in sources() if 'ctl ' in text}


@pytest.mark.parametrize(
    'kubectl', [False, pytest.param(True, marks=pytest.mark.needs('kubectl'))], ids=['others', 'kubectl']
)
def test_every_command_parses(kubectl: bool) -> None:
    found = refusals({name(page): text_of(page) for page in PAGES} | advised(), kubectl=kubectl)
    assert not found, '\n'.join(found)


@pytest.mark.parametrize(
    'text',
    [
        '`kctl debug`',
        '`kubectl machines`',
        '`kctl cluster up --node 3`',
        '`python -m bench NAME --second N`',
        '`python -m kgone`',
        '```sh\nkctl cluster up --stores\n```',
        '```sh\nkctl cluster down now\n```',
        '```sh\nA=1 sudo ./scripts/chaos --machines 4\n```',
        '```sh\n./scripts/up \\\n  --exampel hello\n```',
        '```sh\nfor a in 1 2; do python -m kstore putt $a; done\n```',
        '```sh\necho $(minikube ip)\n```',
        '```console\nkm1$ echo a | kubectl get pods --wide\n```',
    ],
)
@pytest.mark.needs('kubectl')
def test_a_wrong_command_is_found(text: str) -> None:
    assert len(refusals({'page': text}, kubectl='kubectl' in text)) == 1


@pytest.mark.parametrize(
    'source', ["f'use `kctl cluster run --nodes {n} ' '--in docker`'", "'Run kctl cluster up --strict, and wait.'"]
)
def test_a_message_with_an_option_of_another_command_is_found(source: str) -> None:
    [refusal] = refusals({'module': advice.commands(source)}, kubectl=False)
    assert 'there is no option' in refusal
