// Builds kapi/ui/static/vendor/ from the packages in package-lock.json. With --check it only compares.

import { existsSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { gunzipSync, gzipSync } from 'node:zlib';
import { buildSync } from 'esbuild';

const HERE = fileURLToPath(new URL('.', import.meta.url));
const TARGET = join(HERE, '../../kapi/ui/static/vendor');
const ICONS = `ArrowDown, ArrowUp, Ban, BookOpen, Box, Braces, Check, Clock, Copy, Database, Download, Eye, FileCog,
  Globe, HardDrive, Layers, LayoutDashboard, LogOut, Menu, Network, Package, Plus, RotateCw, Scaling, ScrollText,
  Search, Server, ShieldCheck, SunMoon, Trash2, Undo2, X`;
const BUNDLES = {
  'preact.js': `
    import htm from 'htm';
    import { h } from 'preact';
    import { ${ICONS} } from 'lucide';
    export { h, render } from 'preact';
    export { useEffect, useErrorBoundary, useLayoutEffect, useMemo, useRef, useState } from 'preact/hooks';
    export const html = htm.bind(h);
    export const icons = { ${ICONS} };`,
  'codemirror.js': `
    export { basicSetup } from 'codemirror';
    export { yaml } from '@codemirror/lang-yaml';
    export { HighlightStyle, syntaxHighlighting } from '@codemirror/language';
    export { lintGutter, setDiagnostics } from '@codemirror/lint';
    export { Compartment, EditorState, Transaction } from '@codemirror/state';
    export { EditorView, keymap } from '@codemirror/view';
    export { tags } from '@lezer/highlight';`,
  'xterm.js': `export { Terminal } from '@xterm/xterm'; export { FitAddon } from '@xterm/addon-fit';`,
  'uplot.js': `export { default } from 'uplot';`,
  'widgets.css': `@import '@xterm/xterm/css/xterm.css'; @import 'uplot/dist/uPlot.min.css';`,
};
const COPIES = {
  'swagger-ui.js': 'node_modules/swagger-ui-dist/swagger-ui-bundle.js',
  'swagger-ui.css': 'node_modules/swagger-ui-dist/swagger-ui.css',
};

const read = (...path) => readFileSync(join(HERE, ...path), 'utf8');

function bundle(name, contents) {
  const { outputFiles, metafile } = buildSync({
    stdin: { contents, resolveDir: HERE, loader: name.split('.')[1] },
    absWorkingDir: HERE,
    bundle: true,
    minify: true,
    format: 'esm',
    metafile: true,
    write: false,
  });
  return { name: `${name}.gz`, text: outputFiles[0].text, inputs: Object.keys(metafile.inputs) };
}

function licences(inputs) {
  const folders = new Set(inputs.flatMap((path) => path.match(/^.*node_modules\/(?:@[^/]+\/)?[^/]+/) ?? []));
  const sections = [...folders].sort().map((folder) => {
    const { name, version, license } = JSON.parse(read(folder, 'package.json'));
    const files = readdirSync(join(HERE, folder)).filter((file) =>
      /^licen[cs]e|^notice|ui-bundle.*LICENSE/i.test(file),
    );
    if (!files.length) throw new Error(`${name} has no licence file`);
    return [`=== ${name} ${version} (${license})`, ...files.sort().map((file) => read(folder, file))].join('\n\n');
  });
  return { name: 'LICENSES.txt', text: sections.join('\n\n') };
}

const built = [
  ...Object.entries(BUNDLES).map(([name, contents]) => bundle(name, contents)),
  ...Object.entries(COPIES).map(([name, path]) => ({ name: `${name}.gz`, text: read(path), inputs: [path] })),
];
for (const { name, text } of [...built, licences(built.flatMap((file) => file.inputs))]) {
  const path = join(TARGET, name);
  const zipped = name.endsWith('.gz');
  // The texts are compared: versions of zlib compress differently.
  if (existsSync(path) && String(zipped ? gunzipSync(readFileSync(path)) : readFileSync(path)) === text) continue;
  if (process.argv.includes('--check')) {
    console.error(`${name} differs from its packages: run "npm run vendor" in scripts/ui`);
    process.exitCode = 1;
  } else {
    writeFileSync(path, zipped ? gzipSync(text, { level: 9 }) : text);
  }
}
