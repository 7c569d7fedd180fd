// Between objects and the editor's YAML: parsing, the patch of an edit, and the line of a server's complaint.

import { isMap, isSeq, parseAllDocuments, stringify } from '../vendor/yaml.js';

// kubectl reads YAML 1.1, in which `0644` is octal and `yes` is true. Dates and `12:30` stay strings.
const DIALECT = {
  version: '1.1',
  customTags: (tags) => tags.filter(({ tag, format }) => format !== 'TIME' && !tag.endsWith('timestamp')),
  prettyErrors: false,
};

export const toYaml = (object) => stringify(object, { version: '1.1', lineWidth: 0, aliasDuplicateObjects: false });
export const parse = (text) => parseAllDocuments(text, DIALECT).filter((d) => d.errors.length || d.toJS() !== null);

/** The object without the fields that the server writes. */
export function editable({ apiVersion, kind, metadata, status, ...rest }) {
  const { managedFields, resourceVersion, generation, uid, creationTimestamp, ...meta } = metadata;
  return { apiVersion, kind, metadata: meta, ...rest };
}

const isObject = (value) => typeof value === 'object' && value !== null && !Array.isArray(value);
const sortKeys = (_, value) =>
  isObject(value)
    ? Object.fromEntries(
        Object.keys(value)
          .sort()
          .map((key) => [key, value[key]]),
      )
    : value;
const same = (a, b) => JSON.stringify(a ?? null, sortKeys) === JSON.stringify(b ?? null, sortKeys);

/** The JSON merge patch (RFC 7386) from one value to another. */
export function mergePatch(before, after) {
  if (!isObject(before) || !isObject(after)) return after ?? null;
  const [old, now] = [before, after].map((object) => new Map(Object.entries(object))); // a key may be `constructor`
  const changed = Object.keys({ ...before, ...after }).filter((key) => !same(old.get(key), now.get(key)));
  return Object.fromEntries(changed.map((key) => [key, mergePatch(old.get(key), now.get(key))]));
}

/** The fields that two merge patches set to different values. */
export function conflicts(ours, theirs, path = []) {
  if (!isObject(ours) || !isObject(theirs)) return same(ours, theirs) ? [] : [path.join('.')];
  const shared = Object.keys(ours).filter((key) => Object.hasOwn(theirs, key));
  return shared.flatMap((key) => conflicts(ours[key], theirs[key], [...path, key]));
}

/** The text range of a field such as `spec.containers[0].image`, or of its closest parent that exists. */
export function locate(node, path, range = [node.range[0], node.range[0]]) {
  if (isSeq(node) && path) {
    // A decoding error names no index, which is unambiguous in a list of one.
    const [step, index] = path.match(/^\[(\d+)\]/) ?? ['', node.items.length === 1 ? 0 : -1];
    const item = node.items[index];
    return item ? locate(item, path.slice(step.length)) : range;
  }
  for (const { key, value } of isMap(node) ? node.items : []) {
    const spellings = [`${key.value}`, `.${key.value}`, `[${key.value}]`];
    const step = spellings.find((text) => path.startsWith(text) && /^($|[.[])/.test(path.slice(text.length)));
    if (step) return locate(value, path.slice(step.length), key.range.slice(0, 2));
  }
  return range;
}

/** What a refusal says about single fields: `[{field, message}]`. */
export function complaints(error) {
  const unknown = [...error.message.matchAll(/unknown field "([^"]+)"/g)];
  if (unknown.length) return unknown.map(([, field]) => ({ field, message: 'unknown field' }));
  const [, given, field, wanted] = error.message.match(/unmarshal (\w+).*? field \w*\.(\S+) of type (\S+)/) ?? [];
  if (field) return [{ field, message: `expected ${wanted}, not ${given}` }];
  return error.causes?.length ? error.causes : [{ message: error.message }];
}
