/**
 * Imports an actor module with the conventions of a TypeScript project: enums, imports of types, `paths` in
 * `tsconfig.json`, and paths without an extension or with `.js` for `.ts`.
 * Outside a project, `orbitkv` resolves to the server's own installation.
 *
 * This applies only to the user's own files. Installed packages load as usual.
 */

import { readFileSync } from 'node:fs'
import { createRequire, type LoadHookSync, type ResolveHookSync, registerHooks } from 'node:module'
import { fileURLToPath, pathToFileURL } from 'node:url'
import type { Sources } from '../messages.ts'
import { aliasedPaths } from './path-aliases.ts'

const ownPackage = /^@?orbitkv($|\/)/
const namedImport = /^[ \t]*import\s+(?!type\s)([^'";]{1,2000}?)\s+from\s*('[^']+'|"[^"]+")(?!\s*with\b)/gm
const textFormats = ['module', 'commonjs', 'json']

/**
 * Imports the actor module. The user's files are taken from the cache `sources` if they are there. Otherwise they are
 * read from disk and added to it.
 */
export function importModule(path: string, sources: Sources, serverUrl: string): Promise<object> {
  const entry = pathToFileURL(path).href
  const userUrls = new Set(Object.values(sources.urls))

  const resolve: ResolveHookSync = (specifier, context, next) => {
    const parent = specifier === entry ? '' : (context.parentURL ?? '')
    if (specifier !== entry && !userUrls.has(parent)) return next(specifier, context)
    if (ownPackage.test(specifier)) {
      return firstOf([context, { ...context, parentURL: serverUrl }], (from) => next(specifier, from))
    }
    const name = `${parent} ${specifier}`
    const known = sources.urls[name]
    if (known !== undefined) return { url: known, shortCircuit: true }
    const found = firstOf(candidatesFor(specifier, parent), (candidate) => next(candidate, context))
    if (found.url.startsWith('file:') && !found.url.includes('/node_modules/')) {
      sources.urls[name] = found.url
      userUrls.add(found.url)
    }
    return found
  }

  const load: LoadHookSync = (url, context, next) => {
    if (!userUrls.has(url)) return next(url, context)
    if (sources.files[url] === undefined) {
      const loaded = /\.[cm]?ts$/.test(new URL(url).pathname) ? compile(url) : next(url, context)
      const { format, source } = loaded
      if (!format || !textFormats.includes(format) || !source) return loaded
      sources.files[url] = { format, source: typeof source === 'string' ? source : new TextDecoder().decode(source) }
    }
    return { ...sources.files[url], shortCircuit: true }
  }

  registerHooks({ resolve, load })
  process.setSourceMapsEnabled(true)
  return import(entry)
}

/** An alias is looked up only if Node cannot resolve the specifier, so it never replaces an installed package. */
function* candidatesFor(specifier: string, parent: string): Generator<string> {
  if (/^\.\.?($|\/)/.test(specifier)) return yield* filesFor(specifier)
  yield specifier
  if (parent === '') return
  for (const path of aliasedPaths(specifier, fileURLToPath(parent))) yield* filesFor(pathToFileURL(path).href)
}

function filesFor(specifier: string): string[] {
  const base = specifier.replace(/\/$/, '')
  const suffixes = ['.ts', '.js', '/index.ts', '/index.js']
  return [specifier, specifier.replace(/\.([cm]?)js$/, '.$1ts'), ...suffixes.map((suffix) => base + suffix)]
}

/**
 * Returns the first attempt that succeeds, or throws the first error, which concerns the specifier as the user wrote
 * it.
 */
function firstOf<Option, Result>(options: Iterable<Option>, attempt: (option: Option) => Result): Result {
  const errors: unknown[] = []
  for (const option of options) {
    try {
      return attempt(option)
    } catch (error) {
      errors.push(error)
    }
  }
  throw errors[0]
}

function compile(url: string): { format: string; source: string; shortCircuit: true } {
  // Load amaro, the TypeScript compiler, lazily. That takes 100 ms, and neither JavaScript modules nor restarted
  // runners need it.
  const { transformSync } = createRequire(import.meta.url)('amaro') as typeof import('amaro')
  const filename = fileURLToPath(url)
  const text = readFileSync(filename, 'utf8')
  try {
    const options = {
      mode: 'transform',
      sourceMap: true,
      filename,
      // This replaces all of amaro's defaults. Class fields must stay native, as when Node strips the types.
      transform: { verbatimModuleSyntax: false, nativeClassProperties: true },
    } as const
    const first = transformSync(text, options)
    const kept = withUnusedImportsKept(text, first.code, url)
    const { code, map = '' } = kept === text ? first : transformSync(kept, options)
    const isCommonJs =
      url.endsWith('.cts') || (!/^(import|export)\b/m.test(code) && /\b(require\(|exports\b)/.test(code))
    const source = `${code}\n//# sourceMappingURL=data:application/json;base64,${Buffer.from(map).toString('base64')}`
    return { format: isCommonJs ? 'commonjs' : 'module', source, shortCircuit: true }
  } catch (error) {
    const { message, startLine } = Object(error)
    throw new SyntaxError(`${filename}:${startLine}: ${message}`)
  }
}

/**
 * The compiler drops an import that no value needs. That is right for types, but an import whose names the file never
 * mentions is there for its side effects, and Node would run it. This adds a bare import of each such module that exists.
 */
function withUnusedImportsKept(text: string, compiled: string, url: string): string {
  const words = text.match(/[\w$]+/g) ?? []
  return text.replace(namedImport, (statement, clause: string, literal: string) => {
    const names: string[] = clause.match(/[\w$]+(?=\s*[,}]|\s*$)/g) ?? []
    const mentions = (list: string[]): number => list.filter((word) => names.includes(word)).length
    if (mentions(words) > mentions(statement.match(/[\w$]+/g)!) || compiled.includes(literal)) return statement
    try {
      const isCode = /(?<!\.d)\.[cm]?[jt]s$/.test(createRequire(url).resolve(literal.slice(1, -1)))
      return isCode ? `import ${literal}; ${statement}` : statement
    } catch {
      // Node could not have run it.
      return statement
    }
  })
}
