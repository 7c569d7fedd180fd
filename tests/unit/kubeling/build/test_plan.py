"""Dockerfiles are parsed and planned without running anything."""

import stat
from pathlib import Path

import pytest

from kctl.main import main
from kubeling.build import dockerfile, modes
from kubeling.build.budget import Budget
from kubeling.build.errors import BuildError
from kubeling.build.images import Image, encode
from kubeling.build.patterns import Patterns
from kubeling.build.plan import PATH, PlanRequest, plan_stages
from kubeling.build.steps import Context
from kubeling.build.words import expand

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
    def find(name, platform):
        return Image(encode({**platform.fields, 'config': BASES[name]}), ())

    instructions = dockerfile.parse(dockerfile.decode(text.encode(errors='surrogateescape')))
    return plan_stages(instructions, PlanRequest(Context(Path()), 'amd64', **request), find)


@pytest.mark.parametrize('text', [EVERYTHING, '\ufeff' + EVERYTHING.replace('\n', '\r\n')], ids=['plain', 'windows'])
def test_the_instructions_make_the_configuration(text):
    stage = planned(text, arguments={'VERSION': '2'}, labels={'more': ''}, platform='linux/arm64/v9')[-1]
    assert stage.document == {
        'os': 'linux',
        'architecture': 'arm64',
        'variant': 'v9',
        'author': 'me',
        'config': {
            'Env': ['PATH=/bin', 'A=x y', 'B=base', 'C=unset', 'OLD=form with  2'],
            'Labels': {'a b': '$c', 'from': 'base/arm64', 'more': ''},
            'ExposedPorts': {'80/tcp': {}, '53/udp': {}, '7000/tcp': {}, '7001/tcp': {}},
            'Volumes': {'/data': {}, '/2': {}},
            'WorkingDir': '/w/dir',
            'User': 'app:2',
            'StopSignal': 'SIGQUIT',
            'Healthcheck': {
                'Test': ['CMD-SHELL', 'curl $HOST'],
                'Interval': 90 * 10**9,
                'StartPeriod': 5 * 10**8,
                'Retries': 2,
            },
            'Shell': ['bash', '-c'],
            'Entrypoint': ['bash', '-c', 'serve "$A"'],
            'OnBuild': ['RUN --mount=type=cache,target=/c <<END\nlate\nEND'],
        },
    }


def test_a_stage_inherits_arguments_and_runs_the_triggers_of_its_base_once():
    *_, second, third = planned(f'{EVERYTHING}FROM first AS second\nCMD ["a"]\nENTRYPOINT ["b"]\nFROM second')
    [trigger] = [step.action for step in second.steps if step.action]
    assert (trigger.argv, trigger.env['VERSION'], trigger.user) == (('bash', '-c', 'late\n'), '1', 'app:1')
    assert third.steps == []
    assert third.config['Cmd'] == ['a']
    assert 'OnBuild' not in third.config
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
    'RUN --mount=type=ssh,required git pull': 'a required mount of type ssh is not supported',
    'RUN <<END\ntrue\nEND ': 'line 6 would end it without the white space around END',
    'FROM base # old': 'A comment needs a line of its own',
    'ENV A=1 # one': 'A comment needs a line of its own',
    'FROM oci-layout:///image.tar': 'only the command line can name an archive',
    'COPY --from=oci-layout://../image.tar a b': 'only the command line can name an archive',
    'COPY ["a\\u0000", "b"]': 'a NUL character',
    'WORKDIR ' + 'a/' * 3000: 'more than 4096 characters',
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
    assert refused.value.line == 4, refused.value
    assert REFUSED[text] in str(refused.value), refused.value


def test_variables_cannot_grow_without_bound():
    with pytest.raises(BuildError, match='more than 1048576 characters'):
        planned('FROM base\n' + 'ARG A=$A$A\n' * 30)


LARGE = 'ARG A=xxxxxxxx\n' + 'ARG A=$A$A\n' * 16
EXPENSIVE = {
    'labels': (LARGE + ''.join(f'LABEL l{n}=$A\n' for n in range(20)), 'which no node loads'),
    'words of one line': (LARGE + 'LABEL' + ' l=$A' * 400, 'is too large'),
    'variables of commands': (LARGE + 'RUN true\n' * 400, 'is too large'),
    'patterns': (LARGE + 'LABEL l=${A##' + '*y' * 400 + '}', 'is too large'),
    'replacements': (LARGE + 'LABEL' + ' l=${A%%*}' * 400, 'is too large'),
    'ports': ('EXPOSE' + ' 1-65535' * 40, 'is too large'),
    'sources': ('COPY' + ' --exclude=x' * 2000 + ' a' * 2000, 'is too large'),
    'instructions': ('USER a\n' * 10_001, 'more than 10000 instructions'),
}


@pytest.mark.parametrize('kind', EXPENSIVE)
def test_the_whole_plan_has_a_budget(kind):
    text, message = EXPENSIVE[kind]
    with pytest.raises(BuildError, match=message) as refused:
        planned(f'FROM base\n{text}')
    assert refused.value.line > 1


def test_a_dockerfile_of_a_thousand_ordinary_lines_is_within_the_budget():
    lines = [
        f'ENV V{n}=$PATH:/opt/{n}\nRUN {"make && " * 50}true\nCOPY a b c /{n}/\nLABEL l{n}=$V{n}' for n in range(250)
    ]
    assert len(planned('FROM base\n' + '\n'.join(lines))[-1].steps) == 1000


def test_a_list_of_patterns_has_a_limit():
    with pytest.raises(BuildError, match='more than 20000 parts'):
        Patterns(['a', '!a/b'] * 7000)


PLATFORMS = {
    'arm64': 'linux/arm64',
    'x86_64': 'linux/amd64',
    'local': 'linux/amd64',
    'Linux/AArch64/v8': 'linux/arm64',
    'linux/arm': 'linux/arm/v7',
    'linux/arm/6': 'linux/arm/v6',
    'armel': 'linux/arm/v6',
    'linux/amd64/v3': 'linux/amd64/v3',
}


@pytest.mark.parametrize('text', PLATFORMS)
def test_a_platform_is_read_as_containerd_reads_it(text):
    stage = planned('FROM base\nARG TARGETPLATFORM', platform=text)[-1]
    assert stage.variables['TARGETPLATFORM'] == PLATFORMS[text]
    document = planned(f'FROM --platform={text} base')[-1].document
    assert f'linux/{document["architecture"]}/{document.get("variant", "")}'.rstrip('/') == PLATFORMS[text]


def test_a_cache_mount_with_a_relative_target_is_the_same_in_every_working_directory():
    run = 'RUN --mount=type=cache,target=./c true'
    steps = planned(f'FROM base\n{run}\nWORKDIR /other\n{run}')[-1].steps
    mounts = [steps[0].action.mounts[0], steps[2].action.mounts[0]]
    assert [(mount.target, mount.id) for mount in mounts] == [('/w/c', 'c'), ('/other/c', 'c')]


def test_variables_are_replaced_as_a_shell_replaces_them():
    cases = {
        r'$A/${A}b\$A$': 'a.b.c/a.b.cb$A$',
        '\'$A\'"$A\\"\\x\'"': '$Aa.b.c"\\x\'',
        '${E:-x}|${E-x}|${U-$A}': 'x||a.b.c',
        '${E:+x}|${E+x}|${U+x}': '|x|',
        '${A#*.}|${A##*.}|${A%.*}|${A%%.*}': 'b.c|c|a.b|a',
        '$1a$$': 'a',
        '${A/./-}|${A//./-}|${A/b*/}|${A//*/x}': 'a-b.c|a-b-c|a.|x',
        r'${A#\*}|${A#?}': 'a.b.c|.b.c',
    }
    assert {text: expand(text, {'A': 'a.b.c', 'E': ''}, Budget()) for text in cases} == cases


def test_the_last_pattern_that_fits_a_path_or_its_parent_decides():
    patterns = Patterns(['*.md', '!README*.md', 'README-x.md', '/a/*/[b-d]?/', '**/*.pyc', 'out/**', '!out/k/f', r'\*'])
    chosen = ['x.md', 'README-x.md', 'a/1/cc/deep', 'x.pyc', 'p/q/x.pyc', 'out/k', '*', 'x\udcff\n.md']
    others = ['p/x.md', 'README.md', 'a/cc', 'a/1/ec', 'out', 'out/k/f', 'x']
    assert list(filter(patterns.matches, chosen + others)) == chosen
    assert list(filter(patterns.excepts_below, ['a', 'out', 'out/k', 'out/j'])) == ['out', 'out/k']


def test_a_symbolic_mode_changes_the_mode_of_the_source():
    cases = {'': 0o640, '0755': 0o755, '+x': 0o751, 'a+rX': 0o644, 'u+s,g=u,o-r': 0o4660, 'u=x,go=X': 0o111}
    assert {text: modes.changed(stat.S_IFREG | 0o640, text) for text in cases} == cases


MISTAKES = {
    'missing': 'missing is not a directory',
    '-f other .': 'other: no such file',
    '-f wrong .': 'wrong:1: the syntax other/frontend is not supported',
    '-t App .': 'must be lowercase',
    '--push .': 'give it one with -t',
    '--secret src=x .': '--secret needs id=ID',
    '--secret id=x,src=missing .': 'missing: no such file',
    '--add-host name .': 'is not NAME=ADDRESS',
    '-o type=zip,dest=x .': 'is not supported',
    '-o type=oci,dst=x .': 'has no key',
    '-o type=local,dest=wrong .': 'wrong is not a directory',
    '--iidfile missing/id .': 'there is no directory missing',
    'linked': 'linked/Dockerfile is a link that leads out of the context',
    '-f linked/Dockerfile linked': 'linked/Dockerfile is a link that leads out of the context',
    '-f Dockerfile dangling': 'dangling/.dockerignore is a link that leads to no file',
    '--build-context a=missing .': 'is no directory',
    '--call outline .': 'unknown flag: --call',
}


@pytest.mark.parametrize('words', MISTAKES)
def test_a_mistake_on_the_command_line_is_named_before_the_build_begins(words, tmp_path, monkeypatch, capsys):
    (tmp_path / 'Dockerfile').write_text('FROM scratch')
    (tmp_path / 'wrong').write_text('# syntax=other/frontend')
    for name, target in (('linked/Dockerfile', '../Dockerfile'), ('dangling/.dockerignore', 'missing')):
        (tmp_path / name).parent.mkdir()
        (tmp_path / name).symlink_to(target)
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv('KUBELING_BUILD_CACHE', str(tmp_path / 'cache'))
    assert main(['image', 'build', *words.split()]) == 1
    assert MISTAKES[words] in capsys.readouterr().err
    assert not (tmp_path / 'cache').exists()
