"""The twin for `kctl` finds the kubectl lines of a script, keeps them in its own folder, and sees differences."""

import shlex
from pathlib import Path

import pytest

from tests.twin.kctl import acceptance, differences
from tests.twin.kctl.confinement import confined, verb_of
from tests.twin.kctl.shell import UNKNOWN, kubectl_lines

SCRIPT = """
NS=shop
K="kubectl -n $NS"
$K get pods \\
  -o name | xargs kubectl delete > /dev/null 2>&1  # kubectl comment
echo "kubectl echoed, and $(kubectl logs "$(kubectl get po)" --tail=${TAIL:-3})"
cat <<-'EOF' | "${KUBECTL}" apply -f -
  kubectl inside: it's a document
EOF
if ! timeout 5s kubectl wait "pod/$1" '--for=$literal'; then exit 1; fi
"""
MAKEFILE = """
KUBECTL ?= $(BIN)/kubectl
NS := shop
deploy:
\t@$(KUBECTL) -n $(NS) \\
\t  delete pod $$(kubectl get po)
"""
WORKFLOW = """
jobs:
  test:
    steps:
    - name: kubectl named
      run: kubectl get pod ${{ matrix.pod }}
"""
TUTORIAL = """
Run kubectl in prose.

```console
$ kubectl logs <pod name>
it's output
$ kubectl get po
```
"""
IN_SCRIPT = '-n shop get pods -o name|delete|get po|logs ? --tail=3|apply -f -|wait pod/? --for=$literal'


@pytest.mark.parametrize(
    ('name', 'text', 'expected'),
    [
        ('e2e.sh', SCRIPT, IN_SCRIPT),
        ('Makefile', MAKEFILE, 'get po|-n shop delete pod ?'),
        ('ci.yaml', WORKFLOW, 'get pod ?'),
        ('README.md', TUTORIAL, 'logs ?|get po'),
    ],
    ids=['script', 'makefile', 'workflow', 'tutorial'],
)
def test_the_calls_of_kubectl_are_found_in_a_file(tmp_path, name, text, expected):
    (tmp_path / name).write_text(text)
    assert '|'.join(map(' '.join, kubectl_lines(tmp_path / name))).replace(UNKNOWN, '?') == expected


@pytest.mark.parametrize(
    ('line', 'expected'),
    [
        ('apply -Rf /there --kubeconfig /there', 'apply -R -f=web.yaml --kubeconfig=CONFIG'),
        ('apply -fhttps://there -f -', 'apply -f=web.yaml -f=-'),
        ('-s there get po --server=there --cache_dir /there', '-s=URL get po --server=URL --cache-dir=unused'),
        ('-n logs apply -f /there', '-n logs apply -f=web.yaml'),
        ('logs -f web -fs there', 'logs -f web -f -s=URL'),
        ('get po -o jsonpath-file=/there', 'get po -o jsonpath-file=path.txt'),
        ('get po -s - -o jsonpath-file --template /there', 'get po -s=URL -o jsonpath-file --template=path.txt'),
        ('cp /there/../a web:/b', 'cp there//a web:/b'),
        ('proxy --address 0.0.0.0', 'proxy --help'),
        ('? wait ? --timeout ? -o?', 'wait 1 --timeout 1s -oyaml'),
    ],
)
def test_a_confined_line_names_only_our_own_places(line, expected):
    assert confined(shlex.split(line.replace('?', UNKNOWN)), 'URL', 'CONFIG') == expected.split()


def test_the_verb_is_no_value_of_a_flag():
    assert verb_of(['--context', 'get', '--insecure-skip-tls-verify', 'cluster', 'up']) == 'cluster'
    assert verb_of(['-n', '-n', 'proxy', 'get']) == 'proxy'


def test_the_figures_leave_out_what_kubectl_refuses_and_then_what_needs_kustomize():
    lines = [
        acceptance.Line(Path('a'), ['get', 'po'], 'accepted', ''),
        acceptance.Line(Path('a'), ['apply', '-k', '.'], 'lacking', ''),
        acceptance.Line(Path('a'), ['gte'], 'apart', ''),
        acceptance.Line(Path('b'), ['debug', 'web', '--', 'curl', '-k'], 'lacking', ''),
    ]
    total, with_all, without = acceptance.figures(lines)
    assert total == 'Of 4 lines, 1 are counted apart.'
    assert with_all.endswith('1 of 3 (33.3%) lines, and 0 of 2 (0.0%) files whole.')
    assert without.endswith('1 of 2 (50.0%) lines, and 1 of 2 (50.0%) files whole.')


def test_zero_differs_from_false():
    assert differences.compared({'limit': 0}, {'limit': False}) == 'limit:\n  -0\n  +false'


def test_each_known_difference_is_a_documented_divergence():
    manual = (Path(__file__).parents[3] / 'docs/reference/divergences.md').read_text()
    assert [known['row'] for known in differences.KNOWN if known['row'] not in manual] == []
