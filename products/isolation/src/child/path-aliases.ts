/** Resolves an import by the `paths` and `baseUrl` of the `tsconfig.json` nearest to the importing file. */

import { existsSync, readFileSync } from 'node:fs'
import { createRequire } from 'node:module'
import { dirname, join, resolve } from 'node:path'

interface Aliases {
  readonly baseUrl?: string
  /** `folder` is that of the file which declares them. */
  readonly paths?: { readonly folder: string; readonly patterns: Readonly<Record<string, readonly string[]>> }
}

const extendsDepthMax = 16
/** Strings, which stay, and the comments and trailing commas that the file may have beyond JSON. */
const comments = /("(?:\\.|[^"\\])*")|\/\/.*|\/\*[\s\S]*?\*\//g
const trailingCommas = /("(?:\\.|[^"\\])*")|,(?=\s*[}\]])/g
const aliasesOfFolder = new Map<string, Aliases & { readonly configDir: string }>()

/** The paths that the specifier may stand for, best first. As in TypeScript, the longest matching prefix wins. */
export function aliasedPaths(specifier: string, importer: string): string[] {
  const { baseUrl, paths, configDir } = nearestAliases(dirname(importer))
  const absolute = (from: string, path: string): string =>
    resolve(
      from,
      path.replace(/^\$\{configDir}/, () => configDir),
    )
  const matches = Object.entries(paths?.patterns ?? {}).flatMap(([pattern, targets]) => {
    const [prefix, suffix] = pattern.split('*')
    if (suffix === undefined) return pattern === specifier ? { rank: Infinity, targets } : []
    const rest = specifier.slice(prefix.length)
    if (!specifier.startsWith(prefix) || !rest.endsWith(suffix)) return []
    const star = rest.slice(0, rest.length - suffix.length)
    return { rank: prefix.length, targets: targets.map((target) => target.replace('*', () => star)) }
  })
  const best = matches.sort((a, b) => b.rank - a.rank).at(0)
  if (best !== undefined) return best.targets.map((target) => absolute(baseUrl ?? paths!.folder, target))
  return baseUrl === undefined ? [] : [join(baseUrl, specifier)]
}

function nearestAliases(folder: string): Aliases & { readonly configDir: string } {
  let aliases = aliasesOfFolder.get(folder)
  if (aliases !== undefined) return aliases
  const file = join(folder, 'tsconfig.json')
  if (existsSync(file)) aliases = { ...readAliases(file, 0), configDir: folder }
  else aliases = dirname(folder) === folder ? { configDir: folder } : nearestAliases(dirname(folder))
  aliasesOfFolder.set(folder, aliases)
  return aliases
}

function readAliases(file: string, depth: number): Aliases {
  if (depth > extendsDepthMax) throw new Error(`${file} extends itself`)
  const folder = dirname(file)
  const text = readFileSync(file, 'utf8').replace(comments, '$1').replace(trailingCommas, '$1').trim()
  let config: { extends?: string | string[]; compilerOptions?: { baseUrl?: string; paths?: Record<string, string[]> } }
  try {
    config = JSON.parse(text || '{}')
  } catch (cause) {
    throw new Error(`${file} is not valid: ${(cause as Error).message}`, { cause })
  }
  const { baseUrl, paths } = config.compilerOptions ?? {}
  const inherited = [config.extends ?? []].flat().flatMap((name) => baseFile(name, file) ?? [])
  return Object.assign(
    {},
    ...inherited.map((base) => readAliases(base, depth + 1)),
    baseUrl !== undefined && { baseUrl: resolve(folder, baseUrl) },
    paths !== undefined && { paths: { folder, patterns: paths } },
  )
}

/** A shared configuration is often a development dependency, which a server does not have. */
function baseFile(name: string, from: string): string | undefined {
  for (const candidate of [name, `${name}.json`, `${name}/tsconfig.json`]) {
    try {
      const file = createRequire(from).resolve(candidate)
      if (file.endsWith('.json')) return file
    } catch {
      // Try the next form of the name.
    }
  }
  return undefined
}
