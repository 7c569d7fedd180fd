// Reads the Secrets in which Helm stores each revision of a release. Their content is untrusted.

const RELEASE_BYTES_MAX = 16 * 2 ** 20;
export const OBJECTS_MAX = 500;
const TEXT_CHARS_MAX = 500;
const GZIP = '\x1f\x8b';

const text = (value) => (typeof value === 'string' ? value.slice(0, TEXT_CHARS_MAX) : '');

/** Groups the rows of Helm's Secrets into `{namespace, name, revisions}`. The newest revision comes first. */
export function releasesOf(rows) {
  const revisions = rows.map(({ metadata }) => ({
    secret: metadata,
    number: Number(metadata.labels.version) || 0,
    status: metadata.labels.status ?? 'unknown',
  }));
  revisions.sort((a, b) => b.number - a.number);
  const groups = Map.groupBy(revisions, ({ secret }) => `${secret.namespace}/${secret.labels.name}`);
  return [...groups.keys()].sort().map((id) => {
    const [namespace, name] = id.split('/');
    return { id, namespace, name, revisions: groups.get(id) };
  });
}

function limited() {
  let size = 0;
  return new TransformStream({
    transform(chunk, output) {
      size += chunk.length;
      if (size > RELEASE_BYTES_MAX) output.error(new RangeError('it is larger than 16 MiB'));
      else output.enqueue(chunk);
    },
  });
}

/** A release is JSON, then gzip, then base64. The API encodes it in base64 again. Throws on anything else. */
export async function decode(secret) {
  const packed = atob(atob(secret.data?.release ?? ''));
  const bytes = new Blob([Uint8Array.from(packed, (c) => c.charCodeAt(0))]).stream();
  const stream = packed.startsWith(GZIP) ? bytes.pipeThrough(new DecompressionStream('gzip')) : bytes;
  let json = '';
  const reader = stream.pipeThrough(limited()).pipeThrough(new TextDecoderStream()).getReader();
  for (let part = await reader.read(); !part.done; part = await reader.read()) json += part.value;
  const { chart, info, manifest } = JSON.parse(json);
  return {
    chart: [chart?.metadata?.name, chart?.metadata?.version].map(text).filter(Boolean).join('-'),
    appVersion: text(chart?.metadata?.appVersion),
    updated: Date.parse(text(info?.last_deployed)) || undefined,
    description: text(info?.description),
    manifest: typeof manifest === 'string' ? manifest : '',
  };
}

/** The keys that name the object, because a CRD can have megabytes. It omits labels, annotations and aliases. */
function headerOf(document) {
  const header = document.match(/^(?:apiVersion|kind|metadata):.*(?:\r?\n(?:[ #].*|$))*/gm)?.join('\n');
  return header?.replace(/^( +)(?:(?:labels|annotations):|\S+: \*).*(?:\r?\n(?:\1[ #].*|$))*/gm, '') ?? document;
}

/** Returns `{headers, more}`: YAML that names the objects of a release's manifest, and whether some are left out. */
export function headersOf(manifest) {
  const documents = manifest.split(/^---.*\n/m, OBJECTS_MAX + 2).filter((document) => document.trim());
  const headers = documents
    .slice(0, OBJECTS_MAX)
    .filter((document) => document.includes('kind'))
    .map(headerOf);
  return { headers: headers.join('\n---\n'), more: documents.length > OBJECTS_MAX };
}

export const referenceTo = ({ apiVersion, kind, metadata }, namespace) => ({
  apiVersion: text(apiVersion),
  kind: text(kind),
  name: text(metadata.name),
  namespace: text(metadata.namespace) || namespace,
});
