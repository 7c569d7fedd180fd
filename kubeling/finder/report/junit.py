"""The report as JUnit XML: a case for the search, one for each finding, and one for each trial without a finding."""

from xml.etree.ElementTree import Element, indent, tostring

from kubeling.finder.report import text
from kubeling.finder.report.markup import add
from kubeling.finder.report.summary import Report, fault_and_step

_COUNTED_TAGS = {'tests': 'testcase', 'failures': 'failure', 'errors': 'error', 'skipped': 'skipped'}


def render(report: Report) -> str:
    result = report.result
    root = Element('testsuites')
    suite = add(root, 'testsuite', name='kctl test-operator', time=f'{result.elapsed_s:.3f}')
    search = add(suite, 'testcase', classname='search', name='the operator was tested')
    if report.obstacle:
        add(search, 'error', result.reason, message=report.obstacle)
    add(search, 'system-out', '\n'.join([report.effort, *report.remarks]))
    for tag, findings in (('failure', report.failing), ('skipped', report.tolerated)):
        for finding in findings:
            case = add(suite, 'testcase', classname='findings', name=finding.id)
            add(case, tag, text.evidence(report, finding), message=report.heading(finding))
    for trial in (*result.variations, *result.trials):
        if trial.outcome == 'alarm' or (trial.field and trial.outcome == 'not tried'):  # a schema may have thousands
            continue
        case = add(suite, 'testcase', classname=f'faults.{trial.kind or "none"}', name=fault_and_step(trial))
        if trial.blocker:
            add(case, 'error', trial.blocker, message=trial.outcome)
        elif trial.outcome != 'passed':
            add(case, 'error' if trial.outcome == 'error' else 'skipped', trial.detail, message=trial.outcome)
    for attribute, tag in _COUNTED_TAGS.items():
        suite.set(attribute, str(len(list(suite.iter(tag)))))
    indent(root)
    return f'<?xml version="1.0" encoding="utf-8"?>\n{tostring(root, encoding="unicode")}\n'
