// An object as YAML. Saving sends only the edited fields, so other changes to the object do not conflict with it.

import { ApiError } from '../api/client.js';
import { saveEdit } from '../api/writes.js';
import { readYaml, toYaml } from '../api/yaml.js';
import { editable, unwritable } from '../lib/edits.js';
import { toJson } from '../lib/objects.js';
import { refresh, useAsync, useCell, useThrottled } from '../lib/state.js';
import { Problem, Toggle } from '../parts/basics.js';
import { Editor } from '../parts/editor.js';
import { toast } from '../parts/overlays.js';
import { html, useMemo, useState } from '../vendor/preact.js';

const withoutManagers = ({ apiVersion, kind, metadata: { managedFields, ...metadata }, ...rest }) => ({
  apiVersion,
  kind,
  metadata,
  ...rest,
});

/** The editor's source for an object, as `{value, error}`. There is no value until the text is that of this state. */
function useSource(kind, stored, whole) {
  const object = useMemo(() => (whole ? withoutManagers(stored) : editable(kind, stored)), [stored, whole]);
  const json = useMemo(() => toJson(object), [object]);
  const { uid } = stored.metadata;
  const convert = async (signal) => ({ text: await toYaml(json, signal), json, object, uid, locked: whole });
  const { value, error } = useAsync(convert, [json, uid, useCell(refresh)]);
  return { value: value?.json === json && value.uid === uid ? value : undefined, error };
}

function refuseUnwritable(kind, edited, stored) {
  const message = 'only the cluster writes this field. Remove it from the text.';
  const causes = unwritable(kind, edited, stored).map((field) => ({ field, message }));
  if (causes.length) throw new ApiError({ code: 422, message, details: { causes } });
}

export default function Yaml({ kind, target, object, may }) {
  const [whole, setWhole] = useState(false);
  // The answer to a save can be ahead of the watch.
  const [answered, setAnswered] = useState(object);
  const watched = useThrottled(object);
  const stored =
    Number(answered.metadata.resourceVersion) > Number(watched.metadata.resourceVersion) ? answered : watched;
  const source = useSource(kind, stored, whole);

  async function write({ text, base, seen, dryRun }) {
    if (text === base.text) return toast('There is no change to save.');
    const [item, ...others] = await readYaml(text);
    if (!item || others.length) throw new Error('The text must hold this one object.');
    const edited = editable(kind, item.object);
    try {
      refuseUnwritable(kind, item.object, object);
      const result = await saveEdit(kind, { ...target, uid: base.uid }, { base: base.object, edited, seen, dryRun });
      if (dryRun) return toast('The server accepts this. Nothing was changed.');
      setAnswered(result.stored);
      if (result.changed) toast(`Saved ${kind.name} ${target.name}`);
      else toast(`Nothing was saved: your edit leaves ${kind.name} ${target.name} as it is.`, 'warn');
      return { ...base, text, object: edited };
    } catch (error) {
      if (error.latest) setAnswered(error.latest);
      throw Object.assign(error, { item });
    }
  }
  const writable = may('patch', kind, target);
  return html`
    <${Problem} error=${source.error} />
    <${Editor} source=${source.value} verb="Save" write=${writable && write}
      hint=${writable ? whole && 'Hide the status to edit.' : 'You may not change this object.'}>
      <${Toggle} on=${whole} set=${setWhole}>Show status<//>
    <//>`;
}
