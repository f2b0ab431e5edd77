/**
 * Checks the version of an optional peer when it is loaded. The `orbitkv` package accepts any version of each, because a
 * range there would make npm refuse applications that have another version for their own use.
 */

import { readFileSync } from 'node:fs'
import { packageErrors } from './errors.ts'

interface Manifest {
  readonly version?: string
  readonly peerDependencies?: Readonly<Record<string, string>>
}

/**
 * Throws `package.unsupported` unless the peer's version is in the range that the importing package's manifest gives.
 * `importer` is the `import.meta.url` of a module of that package. It does nothing if the peer is missing, which its import
 * reports, or if manifests cannot be found, as in a bundle.
 */
export function assertPeerVersion(name: string, importer: string): void {
  const range = manifestOf('.', importer)?.peerDependencies?.[name]
  const found = manifestOf(name, importer)?.version
  if (range === undefined || found === undefined || isInRange(found, range)) return
  throw packageErrors.unsupported({ name, found, range, newest: range.split(' || ').at(-1) as string })
}

function manifestOf(specifier: string, importer: string): Manifest | undefined {
  try {
    const path = process.getBuiltinModule('node:module').findPackageJSON(specifier, importer)
    return path === undefined ? undefined : JSON.parse(readFileSync(path, 'utf8'))
  } catch {
    return undefined
  }
}

/** `range` is one or more of `^VERSION` and `>=VERSION`, joined by ` || `. */
export function isInRange(version: string, range: string): boolean {
  const found = numbersOf(version)
  return range.split(' || ').some((part) => {
    const oldest = numbersOf(part)
    const fixed = part.startsWith('>=') ? 0 : oldest[0] === 0 ? 2 : 1
    const differing = oldest.findIndex((number, index) => number !== found[index])
    return differing < 0 || (differing >= fixed && found[differing] > oldest[differing])
  })
}

function numbersOf(version: string): number[] {
  return (version.match(/\d+/g) ?? []).slice(0, 3).map(Number)
}
