/**
 * Tidy rules for packages: each has the required files and manifest fields, none is published by itself, the lockfile matches
 * the manifests, and every third-party dependency has a documented reason.
 */

import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { bundledFolders } from '../package/assemble.mjs'
import { thirdPartyOf } from '../package/third-party.mjs'
import { readJson } from '../toolchain.mjs'
import {
  existsInRepository,
  type Manifest,
  type Package,
  repositoryFiles,
  repositoryPackages,
  root,
} from './repository.ts'

const filesOfAPackage = ['README.md', 'src/index.ts', 'tsconfig.json']
const nodeRange = '>=22.18.0'
const license = 'Apache-2.0'

export function checkPackages(packages: readonly Package[], exists: (path: string) => boolean): string[] {
  const own = new Set(packages.map(({ manifest }) => manifest.name))
  return packages.flatMap(({ folder, manifest }) => {
    const problems = filesOfAPackage.filter((name) => !exists(`${folder}/${name}`)).map((name) => `has no ${name}`)
    if (manifest.engines?.node !== nodeRange) problems.push(`engines.node is not ${nodeRange}`)
    if (manifest.license !== license) problems.push(`its license is not ${license}`)
    if (manifest.private !== true) problems.push('is not private')
    if (manifest.version !== undefined) problems.push("has a version; the only one is in the root's package.json")
    for (const [name, range] of Object.entries(manifest.dependencies ?? {})) {
      if (own.has(name) && range !== '*') problems.push(`wants ${name} ${range} instead of *`)
    }
    return problems.map((problem) => `${folder}: ${problem}`)
  })
}

interface Lockfile {
  readonly packages: Readonly<Record<string, Omit<Manifest, 'name' | 'version'>>>
}

/** Finds manifests whose dependencies differ from the lockfile. */
export function checkLockfile(lockfile: Lockfile, packages: readonly Package[]): string[] {
  const kinds = ['dependencies', 'devDependencies', 'optionalDependencies'] as const
  return packages.flatMap(({ folder, manifest }) => {
    const locked = lockfile.packages[folder]
    const differs = kinds.filter((kind) => sorted(manifest[kind]) !== sorted(locked?.[kind]))
    return differs.map((kind) => `package-lock.json: ${kind} of ${folder || 'the root'} differ; run npm install`)
  })
}

function sorted(dependencies: Readonly<Record<string, string>> = {}): string {
  return JSON.stringify(Object.entries(dependencies).sort())
}

/** Finds third-party dependencies without a row that begins "| `name`" in the page that gives the reasons. */
export function checkReasons(page: string, packages: readonly Package[]): string[] {
  const own = new Set(packages.map(({ manifest }) => manifest.name))
  const all = packages.flatMap(({ manifest }) => {
    const { dependencies, devDependencies, optionalDependencies, overrides } = manifest
    return Object.keys({ ...dependencies, ...devDependencies, ...optionalDependencies, ...overrides })
  })
  const outside = [...new Set(all)].filter((name) => !own.has(name))
  const written = new Set([...page.matchAll(/^\| `([^`]+)`/gm)].map((match) => match[1] ?? ''))
  return [
    ...outside.filter((name) => !written.has(name)).map((name) => `${name}: no line in ${reasonsPath}`),
    ...[...written].filter((name) => !outside.includes(name)).map((name) => `${reasonsPath}: ${name} is not used`),
  ]
}

const reasonsPath = 'docs/decisions/dependencies.md'
const packages = repositoryPackages(repositoryFiles())
const tooling = ['', 'tools/node'].map(
  (folder): Package => ({ folder, manifest: JSON.parse(readFileSync(join(root, folder, 'package.json'), 'utf8')) }),
)

test('every package has the required files and fields', () => {
  assert.deepEqual(checkPackages(packages, existsInRepository), [])
})

test('the lockfile matches the manifests', () => {
  const lockfile = JSON.parse(readFileSync(join(root, 'package-lock.json'), 'utf8'))
  assert.deepEqual(checkLockfile(lockfile, [...tooling, ...packages]), [])
})

test('every third-party dependency has a documented reason', () => {
  const page = readFileSync(join(root, reasonsPath), 'utf8')
  // The root's dependencies follow from those of the packages.
  const own = tooling.map(({ folder, manifest }) => ({ folder, manifest: { ...manifest, dependencies: {} } }))
  assert.deepEqual(checkReasons(page, [...own, ...packages]), [])
})

test('the root manifest declares what the packages that it bundles import from others', () => {
  const manifests = bundledFolders().map((folder) => readJson(join(root, folder, 'package.json')))
  const { dependencies, peerDependencies, peerDependenciesMeta } = readJson(join(root, 'package.json'))
  assert.deepEqual(dependencies, thirdPartyOf(bundledFolders()).declared)
  const optional = Object.assign({}, ...manifests.flatMap((one) => [one.peerDependencies, one.optionalDependencies]))
  // npm resolves even optional peers, and refuses an application in which they conflict. pnpm and Yarn need only the names.
  assert.equal(peerDependencies, undefined)
  const names = Object.keys(optional).map((name) => [name, { optional: true }])
  assert.deepEqual(peerDependenciesMeta, Object.fromEntries(names))
})

test('canary: an incomplete package, a stale lockfile and an undocumented dependency are found', () => {
  const left: Package = { folder: 'storage/left', manifest: { name: 'left', version: '2.0.0' } }
  const right: Package = {
    folder: 'storage/right',
    manifest: {
      name: 'right',
      private: true,
      license,
      engines: { node: nodeRange },
      dependencies: { left: '1.0.0' },
    },
  }
  assert.equal(checkPackages([left], () => false).length, filesOfAPackage.length + 4)
  assert.deepEqual(checkPackages([left, right], () => true).slice(4), ['storage/right: wants left 1.0.0 instead of *'])
  assert.equal(checkLockfile({ packages: { 'storage/right': {} } }, [right]).length, 1)
  assert.deepEqual(checkReasons('| `gone` | x |', [right]).length, 2)
})
