"""The answer of the route `why` as text, and the times, objects and authors that the history names."""

from collections.abc import Iterator
from textwrap import indent

from kcore.columns import aligned
from kcore.meta.objects import Obj
from kcore.meta.times import parse_time


def explanation_lines(answer: Obj) -> Iterator[str]:
    if not answer['findings']:
        yield f'{label(answer["object"])}: {answer["summary"]}\n'
    for finding in answer['findings']:
        yield f'{label(finding["object"])}: {finding["message"]}'
        yield from (indent(detail.rstrip(), '  ') for detail in finding['details'])
        table = finding.get('table')
        if table:
            yield f'\n{indent(aligned([table["columns"], *table["rows"]]), "  ")}\n'
        output = finding.get('output')
        if output:
            yield '  Its last output:'
            yield from (f'  │ {line}'.rstrip() for line in output)
        yield from (f'  → {advice}' for advice in finding['advice'])
        yield ''
    for chain in answer['chains']:
        yield chain['question']
        for number, step in enumerate(chain['steps']):
            if step.get('inferred'):
                link = 'probably because '
            elif number:
                link = 'because '
            else:
                link = ''
            yield f'  {link}{label(step["object"])}: {step["summary"]}'
            yield f'      {local_time(step["time"])} by {author(step["author"])}'
        yield ''
    yield from answer['notes']


def local_time(timestamp: str) -> str:
    return parse_time(timestamp).astimezone().strftime('%Y-%m-%d %H:%M:%S')


def label(ref: Obj) -> str:
    return f'{ref["kind"].lower()}/{ref["name"]}'


def author(found: Obj) -> str:
    return f'{found["text"]}, reconcile {found["reconcile"]}' if 'reconcile' in found else str(found['text'])
