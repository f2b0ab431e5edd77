/**
 * The declarations that the public entry points reach, one fact a line, so that a compatible change only adds lines:
 *
 *   orbitkv open(0): string          a parameter of an exported function
 *   orbitkv open(): Promise<Store>   its result
 *   PutOptions.ttl: undefined        one alternative of a member; an optional member has this line
 *
 * Inherited members are listed with each type, so they may move between a type and its bases.
 */

import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join, posix } from 'node:path'
import {
  API,
  type Checker,
  NodeBuilderFlags,
  ObjectFlags,
  type Project,
  SignatureKind,
  SymbolFlags,
  type Type,
  type Symbol as TypeSymbol,
} from 'typescript/unstable/sync'

/** Who makes the value at a path: a program makes what it passes in, and the library makes the rest. */
type Maker = 'program' | 'library'

export interface Declaration {
  readonly path: string
  readonly type: string
  readonly maker: Maker
}

export const lineOf = ({ path, type }: Declaration): string => `${path}: ${type}`

/** Describes each way in which `present` can break a program that compiled against the `released` lines. */
export function breaksOf(released: readonly string[], present: readonly Declaration[]): string[] {
  const lines = new Set(present.map(lineOf))
  const known = new Set(released)
  const paths = new Set(released.map((line) => line.slice(0, line.indexOf(': '))))
  const breaks = released.filter((line) => !lines.has(line)).map((line) => `removed ${line}`)
  for (const declaration of present) {
    const { path, type, maker } = declaration
    if (known.has(lineOf(declaration))) continue
    const isNewlyEmpty = maker === 'library' && paths.has(path) && (type === 'undefined' || type === 'null')
    if (isNewlyEmpty) breaks.push(`widened ${path}: ${type}`)
    const owner = /^(.+)(\.[^.(){}]+|\(\d+\))$/.exec(path)?.[1]
    const isNew = owner !== undefined && paths.has(owner) && !paths.has(path)
    if (maker === 'program' && isNew && !lines.has(`${path}: undefined`)) breaks.push(`required ${path}`)
  }
  return [...new Set(breaks)].sort()
}

/** The source file of each entry point of the installed package. */
export function entryPoints(checkout: string): Map<string, string> {
  const { exports } = JSON.parse(readFileSync(join(checkout, 'apps/orbitkv/package.json'), 'utf8'))
  const entries = new Map([['orbitkv/level', join(checkout, 'apps/level/src/index.ts')]])
  for (const [subpath, { 'orbit-source': source }] of Object.entries<{ 'orbit-source'?: string }>(exports)) {
    if (source !== undefined) entries.set(posix.join('orbitkv', subpath), join(checkout, 'apps/orbitkv', source))
  }
  return entries
}

export function declarationsOf(checkout: string, entries = entryPoints(checkout)): Declaration[] {
  return withProject(checkout, entries, (project) => new Walk(project).from(entries))
}

/** Compiles the entry points, and any `programs` (source text by file name), which may import them by name. */
export function withProject<Result>(
  checkout: string,
  entries: ReadonlyMap<string, string>,
  use: (project: Project) => Result,
  programs: Readonly<Record<string, string>> = {},
): Result {
  const folder = mkdtempSync(join(tmpdir(), 'orbit-declarations-'))
  const api = new API({ cwd: checkout })
  try {
    const config = join(folder, 'tsconfig.json')
    const paths = Object.fromEntries([...entries].map(([entry, file]) => [entry, [file]]))
    const compilerOptions = { typeRoots: [join(checkout, 'node_modules/@types')], paths, noUnusedLocals: false }
    const settings = { extends: join(checkout, 'tsconfig.json'), compilerOptions, include: [] }
    for (const [name, text] of Object.entries(programs)) writeFileSync(join(folder, name), text)
    writeFileSync(config, JSON.stringify({ ...settings, files: [...entries.values(), ...Object.keys(programs)] }))
    const [project] = api.updateSnapshot({ openProjects: [config] }).getProjects()
    return use(project)
  } finally {
    api.close()
    rmSync(folder, { recursive: true, force: true })
  }
}

export const isOurs = ({ declarations }: TypeSymbol): boolean =>
  declarations.some(({ path }) => !path.includes('node_modules') && !path.endsWith('.d.ts'))

/** Follows imports and re-exports to the symbol that was declared. */
export const originalOf = (checker: Checker, symbol: TypeSymbol): TypeSymbol =>
  symbol.flags & SymbolFlags.Alias ? checker.getAliasedSymbol(symbol) : symbol

export function exportsOf({ checker, program }: Project, file: string): [name: string, symbol: TypeSymbol][] {
  const module = checker.getSymbolAtLocation(program.getSourceFile(file)!)!
  return checker.getExportsOfModule(module).map((exported) => [exported.name, originalOf(checker, exported)])
}

/** The own and inherited members of a type, except private ones and those of other libraries. */
export function membersOf(checker: Checker, type: Type): [name: string, symbol: TypeSymbol][] {
  const members = checker.getPropertiesOfType(type).filter((member) => isOurs(member) && !member.name.includes('#'))
  // The name of a symbol's member ends in a number that changes from run to run.
  return members.map((member) => [member.name.replace(/^\W*_*@(\w+)@\d+$/, '[$1]'), member])
}

class Walk {
  readonly #project: Project
  readonly #checker: Checker
  readonly #found = new Map<string, Declaration>()
  readonly #visited = new Set<TypeSymbol>()
  /** The types whose members are being described. An unnamed type can contain itself. */
  readonly #open = new Set<Type>()
  readonly #waiting: Record<Maker, TypeSymbol[]> = { library: [], program: [] }

  constructor(project: Project) {
    this.#project = project
    this.#checker = project.checker
  }

  from(entries: ReadonlyMap<string, string>): Declaration[] {
    const checker = this.#checker
    const types: TypeSymbol[] = []
    for (const [entry, file] of entries) {
      for (const [name, symbol] of exportsOf(this.#project, file)) {
        const path = `${entry} ${name}`
        if (symbol.flags & SymbolFlags.Value) this.#describe(path, checker.getTypeOfSymbol(symbol)!, 'library')
        if (!(symbol.flags & SymbolFlags.Type)) continue
        this.#add(path, 'a type', 'library')
        types.push(symbol)
      }
    }
    // A type that the library makes anywhere counts as the library's, even if a program can pass it back.
    for (const { library, program } = this.#waiting; library.length + program.length + types.length > 0; ) {
      if (library.length > 0) this.#visit(library.shift()!, 'library')
      else if (program.length > 0) this.#visit(program.shift()!, 'program')
      else this.#visit(types.shift()!, 'library')
    }
    return [...this.#found.values()]
  }

  #visit(symbol: TypeSymbol, maker: Maker): void {
    if (this.#visited.has(symbol)) return
    this.#visited.add(symbol)
    const type = this.#checker.getDeclaredTypeOfSymbol(symbol)
    const parameters = type.isClassOrInterface() ? type.getLocalTypeParameters() : type.getAliasTypeArguments()
    this.#describeConstraints(symbol.name, parameters)
    this.#describe(symbol.name, type, maker, symbol)
  }

  /** A named type is described by its name, unless it is the one that is being `defined`. */
  #describe(path: string, type: Type, maker: Maker, defined?: TypeSymbol): void {
    const name = this.#nameOf(type)
    if (name === undefined || name === defined) {
      if (type.isUnionType() || type.isIntersectionType()) {
        for (const part of type.getTypes()) this.#describe(path + this.#tagOf(part), part, maker)
        return
      }
      const isPlain = type.isObjectType() && !(type.objectFlags & (ObjectFlags.Mapped | ObjectFlags.Reference))
      if (isPlain || (type.isClassOrInterface() && name !== undefined)) {
        this.#describeMembers(path, type, maker)
        return
      }
    }
    const isDefinition = name !== undefined && name === defined
    const flags = NodeBuilderFlags.NoTruncation | (isDefinition ? NodeBuilderFlags.InTypeAlias : 0)
    const text = this.#checker.typeToString(type, undefined, flags).replace(/import\(".*?"\)\./g, '')
    // The text of a type such as `Partial<{ ... }>` would change with each new member.
    if (text.includes('{') && type.isObjectType() && this.#checker.getPropertiesOfType(type).some(isOurs)) {
      this.#describeMembers(path, type, maker)
      return
    }
    this.#add(path, text, maker)
    this.#reach(path, type, maker, isDefinition)
  }

  #describeMembers(path: string, type: Type, maker: Maker): void {
    const checker = this.#checker
    this.#add(path, 'an object or function', maker)
    if (this.#open.has(type)) return
    this.#open.add(type)
    for (const [name, member] of membersOf(checker, type))
      this.#describe(`${path}.${name}`, checker.getTypeOfSymbol(member)!, maker)
    for (const { valueType } of checker.getIndexInfosOfType(type)) this.#describe(`${path}[]`, valueType, maker)
    const caller = maker === 'library' ? 'program' : 'library'
    const kinds = [SignatureKind.Call, SignatureKind.Construct]
    for (const signature of kinds.flatMap((kind) => checker.getSignaturesOfType(type, kind))) {
      this.#describeConstraints(path, signature.getTypeParameters())
      for (const [index, parameter] of signature.getParameters().entries())
        this.#describe(`${path}(${index})`, checker.getTypeOfSymbol(parameter)!, caller)
      this.#describe(`${path}()`, checker.getReturnTypeOfSignature(signature)!, maker)
    }
    this.#open.delete(type)
  }

  #describeConstraints(path: string, parameters: readonly Type[]): void {
    for (const [index, parameter] of parameters.entries()) {
      const constraint = this.#checker.getConstraintOfTypeParameter(parameter)
      if (constraint === undefined) this.#add(`${path}<${index}>`, 'unknown', 'program')
      else this.#describe(`${path}<${index}>`, constraint, 'program')
    }
  }

  /** Finds the named types inside one that was recorded as text. */
  #reach(path: string, type: Type, maker: Maker, isDefinition = false): void {
    const name = this.#nameOf(type)
    if (name !== undefined && isOurs(name)) this.#waiting[maker].push(name)
    let parts = isDefinition ? [] : type.getAliasTypeArguments()
    if (type.isTypeReference()) parts = [...parts, ...this.#checker.getTypeArguments(type)]
    else if (name === undefined || isDefinition) {
      if (type.isConditionalType()) parts = [type.getExtendsType(), type.getTrueType(), type.getFalseType()]
      else if (type.isIndexedAccessType()) parts = [type.getObjectType()]
      else if (type.isUnionType() || type.isIntersectionType()) parts = type.getTypes()
      else if (type.isObjectType() && !isDefinition) this.#describeMembers(`${path}<>`, type, maker)
    }
    for (const part of parts) this.#reach(path, part, maker)
  }

  #nameOf(type: Type): TypeSymbol | undefined {
    const alias = type.getAliasSymbol()
    if (alias !== undefined || !type.isObjectType()) return alias
    return type.objectFlags & (ObjectFlags.ClassOrInterface | ObjectFlags.Reference) ? type.getSymbol() : undefined
  }

  /** Tells the unnamed alternatives of a union apart by their first member that has a fixed value. */
  #tagOf(type: Type): string {
    if (!type.isObjectType() || type.isTypeReference() || this.#nameOf(type) !== undefined) return ''
    const members = this.#checker.getTypeOfSymbol(this.#checker.getPropertiesOfType(type))
    const tag = members.find((member) => member?.isLiteralType())
    return tag === undefined ? '' : `{${this.#checker.typeToString(tag)}}`
  }

  #add(path: string, type: string, maker: Maker): void {
    const declaration = { path, type, maker }
    this.#found.set(lineOf(declaration), declaration)
  }
}
