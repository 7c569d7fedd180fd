// YAML is read and written by the server, with the rules of `kctl apply`.

import { patiently, request } from './client.js';

const FIELDS_MAX = 20;

const convert = (route, body, options) => request(`/kubeling/yaml/${route}`, { method: 'POST', body, ...options });
const convertText = (route, text, query) => convert(route, text, { type: 'application/yaml', query });

export const toYaml = async (json, signal) => (await patiently(() => convert('write', json, { signal }), signal)).text;

/** Returns an `{object, document, prefix}` for each object. An error about the text has a `line` and a `column`. */
export async function readYaml(text) {
  const { items, problem } = await convertText('read', text);
  if (problem) throw Object.assign(new Error(), problem);
  return items;
}

/** What a refusal says about single fields: `[{field, message}]`. */
function complaints(error) {
  const unknown = [...error.message.matchAll(/unknown field "([^"]+)"/g)];
  if (unknown.length) return unknown.map(([, field]) => ({ field, message: 'unknown field' }));
  const [, given, field, wanted] = error.message.match(/unmarshal (.+?) into .*?field \w*\.(\S+) of type (\S+)/) ?? [];
  if (field) return [{ field, message: `expected ${wanted}, not ${given}` }];
  return error.causes?.length ? error.causes : [{ message: error.message }];
}

/** An error as `[{line, column, message}]`. If it has an `item` of `readYaml`, its fields are located in the text. */
export async function problemsOf(error, text) {
  const { item, line, column, message } = error;
  if (!item) return [{ line, column, message }];
  const found = complaints(error);
  const field = found.slice(0, FIELDS_MAX).map(({ field }) => item.prefix + (field || 'kind'));
  const unplaced = (failure) => ({ places: [], others: [{ message: `The lines are unknown. ${failure.message}` }] });
  const { places, others = [] } = await convertText('locate', text, { document: item.document, field }).catch(unplaced);
  const placed = found.map(({ field, message }, i) => ({
    ...places[i],
    message: field ? `${field}: ${message}` : message,
  }));
  return [...placed, ...others];
}
