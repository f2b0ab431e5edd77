/** The tarball that `npm pack` makes at the root. */

import assert from 'node:assert/strict'
import { join } from 'node:path'
import { test } from 'node:test'
import { bundledFolders } from '../../tools/package/assemble.mjs'
import { readJson, root } from '../../tools/toolchain.mjs'
import { installedSuite } from './installed-suite.ts'
import { npmOutput } from './npm.ts'

installedSuite(async (folder) => {
  const [{ filename }] = JSON.parse(await npmOutput(['pack', '--json', '--pack-destination', folder], root))
  return `./${filename}`
})

test('the root package.json declares the optional packages of all bundled workspace packages as peers', () => {
  const manifests = bundledFolders()
    .filter((folder) => !folder.includes('node_modules'))
    .map((folder) => readJson(join(root, folder, 'package.json')))
  const expected = Object.assign({}, ...manifests.flatMap((one) => [one.peerDependencies, one.optionalDependencies]))
  const { peerDependencies, peerDependenciesMeta } = readJson(join(root, 'package.json'))
  assert.deepEqual(peerDependencies, expected)
  for (const name of Object.keys(expected)) assert.deepEqual(peerDependenciesMeta[name], { optional: true }, name)
})
