// Bundles the command and the page into dist/, so that the installed package depends on no other.
import { readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { basename } from 'node:path';
import { build } from 'esbuild';

rmSync('dist', { recursive: true, force: true });
const common = { bundle: true, metafile: true, legalComments: 'none', logLevel: 'warning' };
const [server, page] = await Promise.all([
  build({ ...common, entryPoints: ['server/main.ts'], outfile: 'dist/qlog-console.cjs', platform: 'node', target: 'node26', external: ['pg-native'] }),
  build({
    ...common, entryPoints: ['page/main.tsx', 'page/icon.svg'], outdir: 'dist/page', entryNames: '[name]-[hash]', loader: { '.svg': 'copy' },
    format: 'esm', target: 'es2022', minify: true,
  }),
]);

// The names of the files contain a hash, so browsers may keep them for good.
const named = (ending) => basename(Object.keys(page.metafile.outputs).find((file) => file.endsWith(ending)));
writeFileSync('dist/page/index.html', readFileSync('page/index.html', 'utf8').replace(/@(\.\w+)@/g, (_, ending) => named(ending)));

const inputs = Object.keys({ ...server.metafile.inputs, ...page.metafile.inputs });
const libraries = new Set(inputs.flatMap((file) => file.match(/.*node_modules\/(@[^/]+\/)?[^/]+/)?.[0] ?? []));
writeFileSync('dist/LICENSES.txt', [...libraries].sort().map((folder) => {
  const { name, version, license } = JSON.parse(readFileSync(`${folder}/package.json`, 'utf8'));
  const texts = readdirSync(folder).filter((file) => /^licen[sc]e/i.test(file)).map((file) => readFileSync(`${folder}/${file}`, 'utf8'));
  return [`== ${name} ${version} (${license})`, ...texts].join('\n\n');
}).join('\n\n'));
