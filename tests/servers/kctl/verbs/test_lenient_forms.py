"""A command line that kubectl would not take fails a strict run around kctl."""

import pytest

from kcore.contracts.gaps import COLLECTION_VARIABLE
from kcore.env import Env
from kctl.leniency import LenientForm
from kubeling.gaps import GapPolicy, GapReport


@pytest.mark.parametrize(
    ('form', 'usual', 'lenient'),
    [
        (LenientForm.EXEC, 'exec web -- true', 'exec web true'),
        (LenientForm.JSONPATH, 'get pod web -o jsonpath={.kind}', 'get pod web -o jsonpath=.kind'),
        (LenientForm.ENV_FILE, 'create cm a --from-env-file=env', 'create cm b --from-env-file=env --from-literal=c=d'),
    ],
)
def test_only_the_lenient_form_is_a_gap(kctl, monkeypatch, tmp_path, *, form, usual, lenient):
    collection = tmp_path / 'collection'
    collection.mkdir()
    (tmp_path / 'env').write_text('a=b\n')
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv(COLLECTION_VARIABLE, str(collection))
    kctl('run', 'web', '--image=web')
    for line, cases in ((usual, []), (lenient, [form])):
        kctl(*line.split())
        report = GapReport()
        report.add_collection(Env.real().disk, collection)
        assert list(report.cases.get('api-requests', ())) == cases
        assert GapPolicy(is_strict=True).fails(report) == bool(cases)
