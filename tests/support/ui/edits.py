"""One edit of one value in the dashboard's editor, compared with the stored object."""

import copy
from collections.abc import Iterator
from functools import reduce
from itertools import takewhile
from operator import eq, getitem
from typing import Any

from playwright.sync_api import Page, Request, Response, expect

from kclient.blocking import manifests
from kclient.blocking.http import Http
from kcore import goyaml
from kcore.meta.equality import equal
from kcore.meta.objects import Obj
from tests.support.ui.steps import button, go

Field = tuple[Any, ...]
PLACEHOLDER = 'the-typed-value'
SELECT = """async ([anchor, head]) => {
    const {EditorView} = await import('./vendor/codemirror.js');
    const view = EditorView.findFromDOM(document.querySelector('.cm-editor'));
    view.dispatch({selection: {anchor, head}, scrollIntoView: true});
    view.focus();
}"""


def fields(value: Any, above: Field = ()) -> Iterator[tuple[Field, Any]]:
    """Each scalar with its path."""
    if not isinstance(value, dict | list):
        yield above, value
        return
    for key, inner in value.items() if isinstance(value, dict) else enumerate(value):
        yield from fields(inner, (*above, key))


def with_value(obj: Obj, field: Field, value: Any) -> Obj:
    changed = copy.deepcopy(obj)
    reduce(getitem, field[:-1], changed)[field[-1]] = value
    return changed


def content(obj: Obj) -> Obj:
    """The object without what the cluster writes."""
    bookkeeping = {'resourceVersion', 'generation', 'managedFields'}
    metadata = {key: value for key, value in obj['metadata'].items() if key not in bookkeeping}
    return obj | {'metadata': metadata, 'status': None}


def open_unedited(page: Page, resource: str, stored: Obj) -> str:
    """Open the object's YAML, check that Save sends nothing, and return the text."""
    meta = stored['metadata']

    def is_its_text(response: Response) -> bool:
        if '/kubeling/yaml/write' not in response.url:
            return False
        sent = response.request.post_data_json
        return bool((sent['kind'], sent['metadata']['name']) == (stored['kind'], meta['name']))

    with page.expect_response(is_its_text) as written:
        go(page, f'store?tab=yaml&open={resource}/{meta.get("namespace", "")}/{meta["name"]}')
    sent = []

    def note(request: Request) -> None:
        sent.append(request.url)

    button(page, 'Save').wait_for()
    page.on('request', note)
    button(page, 'Save').click()
    expect(page.locator('.toasts p').last).to_have_text('There is no change to save.')
    page.remove_listener('request', note)
    assert [url for url in sent if meta['name'] in url or '/yaml/read' in url] == []
    return str(written.value.json()['text'])


def type_value(page: Page, text: str, field: Field, typed: str) -> str:
    """Type over the value of one field in the editor's `text`, and return the new text."""
    marked = goyaml.dump(with_value(goyaml.load(text), field, PLACEHOLDER), sort_keys=False)
    start = marked.index(PLACEHOLDER)
    tail = marked[start + len(PLACEHOLDER) :]
    kept = len(list(takewhile(bool, map(eq, reversed(text[start:]), reversed(tail), strict=False))))
    page.evaluate(SELECT, [start, len(text) - kept])
    page.keyboard.insert_text(typed + tail[: len(tail) - kept])
    return marked.replace(PLACEHOLDER, typed)


def check_one_edit(page: Page, api: Http, resource: str, path: str, edit: tuple[Field, str]) -> None:
    """The edit must change its field to the value that `kctl` reads from the same text, and nothing else."""
    field, typed = edit
    before = api.get(path)
    edited = type_value(page, open_unedited(page, resource, before), field, typed)
    (manifest,) = manifests.parse(edited.encode(), 'the editor')
    button(page, 'Save').click()
    expect(page.locator('.toasts p').last).to_have_text(f'Saved {before["kind"]} {before["metadata"]["name"]}')
    wanted = content(with_value(before, field, reduce(getitem, field, manifest.obj)))
    stored = content(api.get(path))
    assert equal(stored, wanted), f'{field} was typed as {typed}:\n{stored}\n{wanted}'
