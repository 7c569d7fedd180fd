"""Dockerfiles are parsed and planned without running anything."""

from __future__ import annotations

import random
import stat
from contextlib import suppress
from pathlib import Path

import pytest

from kctl.builder import dockerfile, modes
from kctl.builder.errors import BuildError
from kctl.builder.images import Image, encode
from kctl.builder.patterns import Patterns
from kctl.builder.plan import PATH, Request, plan
from kctl.builder.steps import Context
from kctl.builder.words import expand
from kctl.main import main

BASES = {
    'base': {'Env': ['PATH=/bin', 'A=base'], 'Cmd': ['sh'], 'WorkingDir': '/w', 'Labels': None},
    'triggering': {'OnBuild': ['ENV FIRED=yes', 'COPY . /src']},
    'broken': {'Env': 'A=1'},
}
EVERYTHING = r"""# syntax=docker/dockerfile:1
ARG BASE=base UNUSED=1
from --platform=$BUILDPLATFORM ${BASE} as First
MAINTAINER me
ARG BASE VERSION=1 TARGETARCH
ENV A="x y" B=$A \
    # a comment and an empty line

    C=${UNUSED:-unset}
ENV OLD form with  $VERSION
LABEL "a b"='$c' from=$BASE/$TARGETARCH
EXPOSE 80 53/UDP 7000-7001
VOLUME ["/data", "/$VERSION"]
WORKDIR sub/../dir
USER app:${VERSION}
STOPSIGNAL SIGQUIT
HEALTHCHECK --interval=1m30s --start-period=.5s --retries=2 CMD curl $HOST
SHELL ["bash", "-c"]
ENTRYPOINT serve "$A"
ONBUILD RUN --mount=type=cache,target=/c <<END
late
END
"""


def planned(text, **request):
    def find(name, architecture):
        return Image(encode({'architecture': architecture, 'config': BASES[name]}), ())

    instructions = dockerfile.parse(dockerfile.decode(text.encode(errors='surrogateescape')))
    return plan(instructions, Request(Context(Path()), 'amd64', **request), find)


@pytest.mark.parametrize('text', [EVERYTHING, '\ufeff' + EVERYTHING.replace('\n', '\r\n')], ids=['plain', 'windows'])
def test_the_instructions_make_the_configuration(text):
    stage = planned(text, arguments={'VERSION': '2'}, labels={'more': ''}, platform='linux/arm64/v8')[-1]
    assert stage.document == {
        'os': 'linux', 'architecture': 'arm64', 'variant': 'v8', 'author': 'me',
        'config': {
            'Env': ['PATH=/bin', 'A=x y', 'B=base', 'C=unset', 'OLD=form with  2'],
            'Labels': {'a b': '$c', 'from': 'base/arm64', 'more': ''},
            'ExposedPorts': {'80/tcp': {}, '53/udp': {}, '7000/tcp': {}, '7001/tcp': {}},
            'Volumes': {'/data': {}, '/2': {}}, 'WorkingDir': '/w/dir', 'User': 'app:2', 'StopSignal': 'SIGQUIT',
            'Healthcheck': {
                'Test': ['CMD-SHELL', 'curl $HOST'], 'Interval': 90 * 10**9, 'StartPeriod': 5 * 10**8, 'Retries': 2,
            },
            'Shell': ['bash', '-c'], 'Entrypoint': ['bash', '-c', 'serve "$A"'],
            'OnBuild': ['RUN --mount=type=cache,target=/c <<END\nlate\nEND'],
        },
    }  # fmt: skip


def test_a_stage_inherits_arguments_and_runs_the_triggers_of_its_base_once():
    *_, second, third = planned(f'{EVERYTHING}FROM first AS second\nCMD ["a"]\nENTRYPOINT ["b"]\nFROM second')
    [trigger] = [step.action for step in second.steps if step.action]
    assert (trigger.argv, trigger.env['VERSION'], trigger.user) == (('bash', '-c', 'late\n'), '1', 'app:1')
    assert (third.steps, third.config['Cmd'], 'OnBuild' in third.config) == ([], ['a'], False)
    assert planned('FROM scratch')[-1].config == {'Env': [f'PATH={PATH}'], 'WorkingDir': '/'}
    assert planned('FROM triggering')[-1].config == {'Env': [f'PATH={PATH}', 'FIRED=yes']}


def test_only_the_stages_that_the_target_needs_are_planned():
    text = 'FROM scratch AS a\nFROM missing AS b\nRUN --device=x true\nFROM base AS c\nCOPY --from=0 x y\nFROM b'
    assert [stage.name for stage in planned(text, target='C')] == ['base', 'scratch', 'a', 'c']
    replaced = planned(text, named={'b': 'base'})
    assert [(stage.name, stage.steps) for stage in replaced] == [('b', []), ('b', []), ('stage-3', [])]


def test_a_backtick_can_be_the_escape_character():
    assert planned('# escape=`\nFROM scratch\nLABEL a=c:\\x `\n b=`$c')[-1].config['Labels'] == {
        'a': 'c:\\x',
        'b': '$c',
    }


REFUSED = {
    'RUNN true': 'unknown instruction: RUNN',
    'RUN': 'RUN needs an argument',
    'RUN --mount=type=ssh git pull': 'a mount of type ssh is not supported',
    'RUN --security=insecure true': '--security=insecure is not supported',
    'RUN --device=gpu true': '--device is not supported',
    'RUN --mount=type=tmpfs,target=/t,uid=1 true': 'has no option uid',
    'RUN --mount=type=cache true': 'needs a target',
    'RUN --mount=type=secret,id=key,required true': 'pass --secret id=key',
    'RUN <<END\ntrue': 'the here-document END has no end',
    'RUN ["a", 1]': 'only strings',
    'COPY --form=a b c': 'COPY has no flag --form',
    'COPY a': 'needs a source and a destination',
    'COPY --from=later a b\nFROM base AS later\nFROM own': 'must stand before',
    'COPY --from=$STAGE a b': 'cannot have a variable',
    'COPY --chmod=888 a b': '--chmod=888',
    'COPY https://example.invalid/a b': 'use ADD',
    'ADD https://example.invalid/a.git#main b': 'a Git repository',
    'ADD --checksum=sha256:00 a b': '--checksum needs',
    'ENV A=1 B': 'B is not NAME=VALUE',
    'ENV A="1': 'a closing " is missing',
    'ARG A=${B:?missing}': 'B: missing',
    'EXPOSE 70000': 'is not a port',
    'STOPSIGNAL SIGNO': 'is not a signal',
    'HEALTHCHECK --interval=5 CMD true': 'is not a duration',
    'SHELL bash -c': 'needs a JSON array',
    'ONBUILD FROM base': 'not allowed after ONBUILD',
    'FROM $NOTHING': 'is an ARG before the first FROM missing?',
    'FROM --platform=windows/amd64 base': 'is not supported',
    'FROM broken': 'a malformed Env',
    'ENV A=' + '${A:-' * 40: 'nested more than 32 deep',
}


@pytest.mark.parametrize('text', REFUSED, ids=lambda text: text[:30])
def test_what_is_wrong_or_not_supported_is_refused_with_its_line(text):
    with pytest.raises(BuildError) as refused:
        planned(f'FROM base AS own\nRUN true \\\n  too\n{text}')
    assert (refused.value.line, REFUSED[text] in str(refused.value)) == (4, True), refused.value


def test_variables_cannot_grow_without_bound():
    with pytest.raises(BuildError, match='more than 1048576 characters'):
        planned('FROM base\n' + 'ENV A=$A$A\n' * 30)


def test_variables_are_replaced_as_a_shell_replaces_them():
    cases = {
        r'$A/${A}b\$A$': 'a.b.c/a.b.cb$A$', '\'$A\'"$A\\"\\x\'"': '$Aa.b.c"\\x\'', '${E:-x}|${E-x}|${U-$A}': 'x||a.b.c',
        '${E:+x}|${E+x}|${U+x}': '|x|', '${A#*.}|${A##*.}|${A%.*}|${A%%.*}': 'b.c|c|a.b|a', '$1a$$': 'a',
        '${A/./-}|${A//./-}|${A/b*/}|${A//*/x}': 'a-b.c|a-b-c|a.|x', r'${A#\*}|${A#?}': 'a.b.c|.b.c',
    }  # fmt: skip
    assert {text: expand(text, {'A': 'a.b.c', 'E': ''}) for text in cases} == cases


def test_the_last_pattern_that_fits_a_path_or_its_parent_decides():
    patterns = Patterns(['*.md', '!README*.md', 'README-x.md', '/a/*/[b-d]?/', '**/*.pyc', 'out/**', '!out/k/f', r'\*'])
    chosen = ['x.md', 'README-x.md', 'a/1/cc/deep', 'x.pyc', 'p/q/x.pyc', 'out/k', '*', 'x\udcff\n.md']
    others = ['p/x.md', 'README.md', 'a/cc', 'a/1/ec', 'out', 'out/k/f', 'x']
    assert list(filter(patterns.matches, chosen + others)) == chosen
    assert list(filter(patterns.excepts_below, ['a', 'out', 'out/k', 'out/j'])) == ['out', 'out/k']


def test_a_symbolic_mode_changes_the_mode_of_the_source():
    cases = {'': 0o640, '0755': 0o755, '+x': 0o751, 'a+rX': 0o644, 'u+s,g=u,o-r': 0o4660, 'u=x,go=X': 0o111}
    assert {text: modes.changed(stat.S_IFREG | 0o640, text) for text in cases} == cases


def test_a_damaged_dockerfile_is_planned_or_refused():
    rng, pieces = random.Random(1), [*'\\"\'${}[]=<-:/#%*, \n\udcff', '<<', '--', '${A/', '\\\n']
    text = EVERYTHING + 'COPY --chmod=1 --exclude=[a] <<A ["b"] c\nA\nRUN --mount=type=tmpfs,dst=t,size=1k a\n'
    for _ in range(400):
        chars = list(text)
        for _ in range(rng.randint(1, 3)):
            at = rng.randrange(90, len(chars))
            chars[at : at + rng.randint(0, 3)] = rng.choice(pieces)
        with suppress(BuildError):
            assert planned(''.join(chars))


MISTAKES = {
    'missing': 'missing is not a directory',
    '-f other .': 'other: no such file',
    '-f wrong .': 'wrong:1: the syntax other/frontend is not supported',
    '-t App .': 'must be lowercase',
    '--push .': 'give it one with -t',
    '--secret src=x .': '--secret needs id=ID',
    '--secret id=x,src=missing .': 'missing: no such file',
    '--add-host name .': 'is not NAME=ADDRESS',
    '-o type=tar,dest=x .': 'is not supported',
    '--build-context a=missing .': 'is no directory',
    '--ssh default .': 'unknown flag: --ssh',
}


@pytest.mark.parametrize('words', MISTAKES)
def test_a_mistake_on_the_command_line_is_named_before_the_build_begins(words, tmp_path, monkeypatch, capsys):
    (tmp_path / 'Dockerfile').write_text('FROM scratch')
    (tmp_path / 'wrong').write_text('# syntax=other/frontend')
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv('KUBELING_BUILD_CACHE', str(tmp_path / 'cache'))
    assert main(['image', 'build', *words.split()]) == 1
    assert MISTAKES[words] in capsys.readouterr().err
    assert not (tmp_path / 'cache').exists()
