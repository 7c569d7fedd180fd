"""`kctl help` shows the usage of commands and the pages of the manual."""

import re
from collections.abc import Callable

import click
import pytest

from kctl.main import cli, main
from kctl.manual import commands, pages, terminal
from tests.support.manual.pages import DOCS
from tests.support.paths import ROOT

Kctl = Callable[..., str]


@pytest.fixture
def kctl(capsys: pytest.CaptureFixture[str]) -> Kctl:
    def run(*words: str, code: int = 0) -> str:
        status = main(words)
        printed = capsys.readouterr()
        assert status == code, printed.err
        return printed.out + printed.err

    return run


def test_every_page_is_a_topic_and_keeps_no_link_to_a_file(kctl: Kctl) -> None:
    assert set(pages.topics().values()) == {'CHANGELOG.md', *(str(p.relative_to(ROOT)) for p in DOCS.rglob('*.md'))}
    for topic, path in pages.topics().items():
        shown = kctl('help', topic)
        assert (ROOT / path).read_text().partition('\n')[0] in shown
        assert re.findall(r'\]\([\w./-]+\.md\S*|<!--.*', shown) == [], topic


def test_the_index_names_the_command_for_each_page(kctl: Kctl) -> None:
    assert '| Installation (`kctl help install`) |' in kctl('help', 'manual')
    assert '`kctl help manual`' in ' '.join(kctl('help').split())


def test_a_link_becomes_a_command_or_a_place_and_code_stays() -> None:
    text = '[a](../run/dns.md#b) [`c`](#d) [e](../../README.md) [f](https://f.test) ![g](g.svg)`[h](i.md)`'
    expected = 'a (`kctl help dns#b`) `c` e (`README.md` in the repository) f (https://f.test) `[h](i.md)`'
    assert terminal.without_links(text, 'evidence/twin') == expected


def test_a_name_that_is_both_shows_the_usage_and_then_the_page(kctl: Kctl) -> None:
    usage = kctl('federation', '--help')
    assert kctl('help', 'federation').startswith(f'{usage}\n# Federation\n')
    assert kctl('help', 'federation', 'join') == kctl('federation', 'join', '--help')


def test_a_section_ends_at_the_next_heading_of_its_level() -> None:
    text = "# Page\n## One's\n```sh\n# two\n```\n### Below\ntext\n## Two\nlast\n"
    assert pages.section(text, 'ones') == "## One's\n```sh\n# two\n```\n### Below\ntext\n"
    assert pages.section(text, 'two') == '## Two\nlast\n'


def test_the_name_of_a_folder_shows_its_index(kctl: Kctl) -> None:
    assert kctl('help', 'evidence').partition('\n')[0] == '# Evidence'


def test_an_empty_section_means_the_whole_topic(kctl: Kctl) -> None:
    assert kctl('help', 'backup#') == kctl('help', 'backup')


def test_a_section_is_shown_alone(kctl: Kctl) -> None:
    assert kctl('help', 'upgrade#the-way-back').startswith('## The way back\n')


@pytest.mark.parametrize(
    ('word', 'advice'),
    [
        ('instal', '`kctl help install`'),
        ('install.md', '`kctl help install`'),
        ('../../README', '`kctl help manual` lists the topics'),
        ('aply', 'Did you mean `kctl apply`?'),
        ('install#nothing', "no section 'nothing'; it has platforms, "),
    ],
)
def test_an_unknown_name_gets_advice(kctl: Kctl, word: str, advice: str) -> None:
    assert advice in kctl('help', word, code=1)


def test_a_narrow_terminal_loses_no_text_of_a_table_and_breaks_no_command() -> None:
    command = 'kctl cluster up ' + '--option ' * 9 + 'end'
    markdown = f'| a | b |\n|---|---|\n| {"x" * 60} | {"y" * 60} |\n\n```sh\n{command}\n```\n'
    shown = click.unstyle(terminal.formatted(markdown, 40))
    assert (shown.count('x'), shown.count('y')) == (60, 60), shown
    assert command in shown.splitlines()


def test_the_verbs_stand_in_sections_without_their_examples(kctl: Kctl) -> None:
    assert '\nObjects:\n  get            Show one or many resources.\n' in kctl('--help')


def test_no_group_cuts_a_summary(kctl: Kctl) -> None:
    root = click.Context(cli, info_name='kctl')
    for ctx in [root, *commands.commands(root)]:
        if isinstance(ctx.command, click.Group):
            shown = kctl(*ctx.command_path.split()[1:], '--help')
            assert re.findall(r'^  .*\.\.\.$', shown, re.MULTILINE) == []
