/**
 * The declarations that the public entry points reach, one fact a line:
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

export interface Declaration {
  readonly path: string
  readonly type: string
}

export const lineOf = ({ path, type }: Declaration): string => `${path}: ${type}`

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
  readonly #waiting: TypeSymbol[] = []

  constructor(project: Project) {
    this.#project = project
    this.#checker = project.checker
  }

  from(entries: ReadonlyMap<string, string>): Declaration[] {
    const checker = this.#checker
    for (const [entry, file] of entries) {
      for (const [name, symbol] of exportsOf(this.#project, file)) {
        const path = `${entry} ${name}`
        if (symbol.flags & SymbolFlags.Value) this.#describe(path, checker.getTypeOfSymbol(symbol)!)
        if (!(symbol.flags & SymbolFlags.Type)) continue
        this.#add(path, 'a type')
        this.#waiting.push(symbol)
      }
    }
    for (const symbol of this.#waiting) this.#visit(symbol)
    return [...this.#found.values()]
  }

  #visit(symbol: TypeSymbol): void {
    if (this.#visited.has(symbol)) return
    this.#visited.add(symbol)
    const type = this.#checker.getDeclaredTypeOfSymbol(symbol)
    const parameters = type.isClassOrInterface() ? type.getLocalTypeParameters() : type.getAliasTypeArguments()
    this.#describeConstraints(symbol.name, parameters)
    this.#describe(symbol.name, type, symbol)
  }

  /** A named type is described by its name, unless it is the one that is being `defined`. */
  #describe(path: string, type: Type, defined?: TypeSymbol): void {
    const name = this.#nameOf(type)
    if (name === undefined || name === defined) {
      if (type.isUnionType() || type.isIntersectionType()) {
        for (const part of type.getTypes()) this.#describe(path + this.#tagOf(part), part)
        return
      }
      const isPlain = type.isObjectType() && !(type.objectFlags & (ObjectFlags.Mapped | ObjectFlags.Reference))
      if (isPlain || (type.isClassOrInterface() && name !== undefined)) {
        this.#describeMembers(path, type)
        return
      }
    }
    const isDefinition = name !== undefined && name === defined
    const flags = NodeBuilderFlags.NoTruncation | (isDefinition ? NodeBuilderFlags.InTypeAlias : 0)
    const text = this.#checker.typeToString(type, undefined, flags).replace(/import\(".*?"\)\./g, '')
    // The text of a type such as `Partial<{ ... }>` would change with each new member.
    if (text.includes('{') && type.isObjectType() && this.#checker.getPropertiesOfType(type).some(isOurs)) {
      this.#describeMembers(path, type)
      return
    }
    this.#add(path, text)
    this.#reach(path, type, isDefinition)
  }

  #describeMembers(path: string, type: Type): void {
    const checker = this.#checker
    this.#add(path, 'an object or function')
    if (this.#open.has(type)) return
    this.#open.add(type)
    for (const [name, member] of membersOf(checker, type))
      this.#describe(`${path}.${name}`, checker.getTypeOfSymbol(member)!)
    for (const { valueType } of checker.getIndexInfosOfType(type)) this.#describe(`${path}[]`, valueType)
    const kinds = [SignatureKind.Call, SignatureKind.Construct]
    for (const signature of kinds.flatMap((kind) => checker.getSignaturesOfType(type, kind))) {
      this.#describeConstraints(path, signature.getTypeParameters())
      for (const [index, parameter] of signature.getParameters().entries())
        this.#describe(`${path}(${index})`, checker.getTypeOfSymbol(parameter)!)
      this.#describe(`${path}()`, checker.getReturnTypeOfSignature(signature)!)
    }
    this.#open.delete(type)
  }

  #describeConstraints(path: string, parameters: readonly Type[]): void {
    for (const [index, parameter] of parameters.entries()) {
      const constraint = this.#checker.getConstraintOfTypeParameter(parameter)
      if (constraint === undefined) this.#add(`${path}<${index}>`, 'unknown')
      else this.#describe(`${path}<${index}>`, constraint)
    }
  }

  /** Finds the named types inside one that was recorded as text. */
  #reach(path: string, type: Type, isDefinition = false): void {
    const name = this.#nameOf(type)
    if (name !== undefined && isOurs(name)) this.#waiting.push(name)
    let parts = isDefinition ? [] : type.getAliasTypeArguments()
    if (type.isTypeReference()) parts = [...parts, ...this.#checker.getTypeArguments(type)]
    else if (name === undefined || isDefinition) {
      if (type.isConditionalType()) parts = [type.getExtendsType(), type.getTrueType(), type.getFalseType()]
      else if (type.isIndexedAccessType()) parts = [type.getObjectType()]
      else if (type.isUnionType() || type.isIntersectionType()) parts = type.getTypes()
      else if (type.isObjectType() && !isDefinition) this.#describeMembers(`${path}<>`, type)
    }
    for (const part of parts) this.#reach(path, part)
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

  #add(path: string, type: string): void {
    const declaration = { path, type }
    this.#found.set(lineOf(declaration), declaration)
  }
}
