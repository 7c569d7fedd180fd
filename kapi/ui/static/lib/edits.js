// What a user may edit in an object, and the patch that makes such an edit on the object's latest state.

const SERVER_FIELDS = [
  'managedFields',
  'resourceVersion',
  'generation',
  'uid',
  'creationTimestamp',
  'deletionTimestamp',
  'deletionGracePeriodSeconds',
];

const isMap = (value) => typeof value === 'object' && value !== null && !Array.isArray(value);
const isAbsent = (value) => value === undefined || value === null;
// A key may be `constructor`.
const at = (map, key) => (isMap(map) && Object.hasOwn(map, key) ? map[key] : undefined);
const without = (map, keys) => Object.fromEntries(Object.entries(map).filter(([key]) => !keys.includes(key)));
const keysOf = (a, b) => Object.keys({ ...a, ...b });

function same(a, b) {
  if (Array.isArray(a) && Array.isArray(b)) return a.length === b.length && a.every((item, i) => same(item, b[i]));
  return isMap(a) && isMap(b) ? keysOf(a, b).every((key) => same(at(a, key), at(b, key))) : a === b;
}

/** Without a subresource of its own, the status is an ordinary field. */
const serverParts = (kind) => (kind.subresources.includes('status') ? ['status'] : []);

/** The object without the fields that the server writes. */
export function editable(kind, { apiVersion, kind: name, metadata, ...rest }) {
  return { apiVersion, kind: name, metadata: without(metadata, SERVER_FIELDS), ...without(rest, serverParts(kind)) };
}

/** The fields that the server writes, and to which `edited` gives other values than they have. */
export function unwritable(kind, edited, stored) {
  const differ = (given, kept) => !isAbsent(given) && !same(given, {}) && !same(given, kept);
  return [
    ...SERVER_FIELDS.filter((key) => differ(edited.metadata[key], stored.metadata[key])).map((k) => `metadata.${k}`),
    ...serverParts(kind).filter((key) => differ(edited[key], stored[key])),
  ];
}

/** A null that the user has typed removes its key, as in `kubectl apply`. */
function withoutNulls(value) {
  if (!isMap(value)) return value;
  const given = Object.entries(value).filter(([, inner]) => inner !== null);
  return Object.fromEntries(given.map(([key, inner]) => [key, withoutNulls(inner)]));
}

/**
 * The fields that differ between `base` and `edited`, as `{path, value, conflict}`. A list is one field.
 * It is a conflict if the field's value in `latest` is one that the user has seen neither in `base` nor in `seen`.
 */
export function changes({ base, edited, latest, seen }, path = []) {
  if (same(base, edited) || same(edited ?? undefined, latest)) return [];
  if (isMap(edited) && isMap(latest) && (isMap(base) || isAbsent(base))) {
    return keysOf(base, edited).flatMap((key) => {
      const inner = { base: at(base, key), edited: at(edited, key), latest: at(latest, key), seen: at(seen, key) };
      return changes(inner, [...path, key]);
    });
  }
  return [{ path, value: withoutNulls(edited), conflict: !same(latest, base) && !same(latest, seen) }];
}

/** An operation of a JSON patch. A merge patch would drop the nulls in a list. */
export function operation({ path, value }) {
  const pointer = path.map((key) => `/${key.replaceAll('~', '~0').replaceAll('/', '~1')}`).join('');
  return isAbsent(value) ? { op: 'remove', path: pointer } : { op: 'add', path: pointer, value };
}
