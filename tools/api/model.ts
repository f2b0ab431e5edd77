/**
 * Reads what the API reference shows: the exports of each entry point, and the types that their signatures name.
 * Signatures and comments are copied from the source, so that they read as they were written.
 */

import { type Node, SyntaxKind } from 'typescript/unstable/ast'
import { type Project, SignatureKind, SymbolFlags, type Symbol as TypeSymbol } from 'typescript/unstable/sync'
import { exportsOf, isOurs, membersOf, originalOf } from '../../tests/upgrade/declarations.ts'

export interface Member {
  readonly name: string
  /** One declaration for each overload, without its body. */
  readonly signatures: string[]
  readonly text: string
  readonly examples: string[]
  readonly isCallable: boolean
  readonly isDeprecated: boolean
  readonly file: string
  /** The items that the signatures name. An item also has those of its properties. */
  readonly mentions: Set<Item>
}

export interface Item extends Member {
  readonly kind: 'function' | 'constant' | 'class' | 'type'
  /** The entry point on whose page the item stands. */
  readonly entry: string
  readonly isExported: boolean
  /** The name in signatures, which an entry point may export under another. */
  readonly declaredName: string
  readonly members: Member[]
  /** The names of the members that other items document. */
  readonly inherited: Map<Item, string[]>
}

/** The parts of a declaration that the reference reads. Which ones exist depends on its kind. */
type Declaration = Node & Partial<Record<'body' | 'initializer' | 'type' | 'name', Node> & { members: Node[] }>

/** Public signatures name these types, but only servers and tests use their members. */
const internalFiles =
  /\/(foundation\/runtime|cluster\/\w+)\/src\/|\/storage\/(engine\/src\/table|tiering\/src\/catalog)/

/** Returns the items that each entry point exports or is the first to name. */
export function readItems(project: Project, entries: ReadonlyMap<string, string>): Map<string, Item[]> {
  const reader = new ItemReader(project)
  const exported = [...entries].map(([entry, file]) => {
    return [entry, exportsOf(project, file).map(([name, symbol]) => reader.add(symbol, name, entry, true))] as const
  })
  const all = reader.complete()
  return new Map(
    exported.map(([entry, items]) => [entry, [...new Set([...items, ...all.filter((item) => item.entry === entry)])]]),
  )
}

class ItemReader {
  readonly #project: Project
  readonly #items = new Map<TypeSymbol, Item>()
  /** The members of bases that have no section are listed once, under the first item that inherits them. */
  readonly #heirs = new Map<Node, Item>()

  constructor(project: Project) {
    this.#project = project
  }

  add(symbol: TypeSymbol, name: string, entry: string, isExported: boolean): Item {
    // One exported type stands for the options of the store's and the orders' reads.
    const isNamesake = (item: Item) => !isExported && item.isExported && item.name === name && name === 'ReadOptions'
    const known = this.#items.get(symbol) ?? [...this.#items.values()].find(isNamesake)
    if (known !== undefined) return known
    const member = this.#read(name, symbol, this.#nodesOf(symbol))
    const { checker } = this.#project
    const isFunction = () =>
      checker.getSignaturesOfType(checker.getTypeOfSymbol(symbol)!, SignatureKind.Call).length > 0
    const valueKind = () => (symbol.flags & SymbolFlags.Class ? 'class' : isFunction() ? 'function' : 'constant')
    const kind = symbol.flags & SymbolFlags.Value ? valueKind() : 'type'
    const item: Item = {
      ...member,
      isCallable: kind === 'function',
      kind,
      entry,
      isExported,
      declaredName: symbol.name,
      members: [],
      inherited: new Map(),
    }
    this.#items.set(symbol, item)
    return item
  }

  /** Reads the members of every item. The loop also visits the items that it adds. */
  complete(): Item[] {
    for (const [symbol, item] of this.#items) {
      if (item.isDeprecated || this.#isOpaque(symbol)) continue
      const hasMembers =
        symbol.flags & (SymbolFlags.Class | SymbolFlags.Interface) || / = Values</.test(item.signatures[0])
      if (hasMembers) this.#addMembers(symbol, item)
      else for (const node of this.#nodesOf(symbol)) this.#addMentions(node, item, item.entry)
    }
    return [...this.#items.values()]
  }

  #addMembers(symbol: TypeSymbol, item: Item): void {
    const { checker } = this.#project
    const add = (name: string, member: TypeSymbol, nodes: Declaration[]) => {
      const read = this.#read(name, member, nodes)
      item.members.push(read)
      if (!read.isDeprecated)
        for (const node of nodes) this.#addMentions(node, read.isCallable ? read : item, item.entry)
    }
    // Most classes are exported as types only. A comment marks a constructor that programs may call.
    const own = this.#nodesOf(symbol).flatMap(({ members = [] }) => [...members])
    const constructors = own.filter((node) => node.kind === SyntaxKind.Constructor && commentOf(node) !== '')
    if (constructors.length > 0) add('constructor', symbol, constructors)

    const type = checker.getDeclaredTypeOfSymbol(symbol)
    const bases = type.isClassOrInterface() ? (checker.getBaseTypes(type) ?? []) : []
    const baseMembers = new Map(bases.flatMap((base) => membersOf(checker, base)))
    for (const [name, declared] of membersOf(checker, type)) {
      // An override without a comment is documented by the member that it overrides.
      const member = this.#nodesOf(declared).some(commentOf) ? declared : (baseMembers.get(name) ?? declared)
      const nodes = this.#nodesOf(member)
      if (name.startsWith('_') || /^(private|protected) /.test(nodes[0].getText())) continue
      const ownerName = (nodes[0].parent as Declaration).name
      const owner = ownerName && (this.#items.get(checker.getSymbolAtLocation(ownerName)!) ?? this.#heirs.get(nodes[0]))
      if (owner === undefined) this.#heirs.set(nodes[0], item)
      if (owner === undefined || owner === item) add(name, member, nodes)
      else item.inherited.set(owner, [...(item.inherited.get(owner) ?? []), name])
    }
  }

  #addMentions(node: Declaration, member: Member, entry: string): void {
    const { checker } = this.#project
    if (isComputed(node)) return
    if (node.kind === SyntaxKind.TypeReference) {
      const found = checker.getSymbolAtLocation(node.forEachChild((name) => name)!)
      const symbol = found && originalOf(checker, found)
      if (symbol !== undefined && (this.#items.has(symbol) || isNamedType(symbol)))
        member.mentions.add(this.add(symbol, symbol.name, entry, false))
    }
    node.forEachChild((child) => {
      if (child !== node.body && child !== node.initializer) this.#addMentions(child, member, entry)
    })
  }

  /** Whether the reference gives only a type's name, and not its members. */
  #isOpaque(symbol: TypeSymbol): boolean {
    const isBaseStore = symbol.name === 'Store' && symbol.declarations[0].path.includes('/storage/store/')
    return isNamedType(symbol) && (isBaseStore || internalFiles.test(symbol.declarations[0].path))
  }

  /** The declarations of a symbol, without the implementation of an overloaded function. */
  #nodesOf(symbol: TypeSymbol): Declaration[] {
    const nodes = symbol.declarations.map((handle) => handle.resolve(this.#project) as Declaration)
    return nodes.some((node) => node.body === undefined) ? nodes.filter((node) => node.body === undefined) : nodes
  }

  #read(name: string, symbol: TypeSymbol, nodes: Declaration[]): Member {
    const comments = nodes.map(commentOf)
    const parts = comments.map((comment) => comment.split(/^(?=@\w)/m))
    const tagged = (tag: string) =>
      parts.flat().flatMap((part) => (part.startsWith(tag) ? [part.slice(tag.length).trim()] : []))
    return {
      name,
      signatures: nodes.map((node) => this.#signatureOf(name, symbol, node)),
      text: [...parts.flat().filter((part) => !part.startsWith('@')), ...tagged('@deprecated')].join('\n\n').trim(),
      mentions: new Set(),
      examples: tagged('@example'),
      isCallable: nodes.some(isCallable),
      isDeprecated: comments.every((comment) => comment.includes('@deprecated')),
      file: nodes[0].getSourceFile().fileName,
    }
  }

  #signatureOf(name: string, symbol: TypeSymbol, node: Declaration): string {
    const { checker } = this.#project
    const { text } = node.getSourceFile()
    const isVariable = node.kind === SyntaxKind.VariableDeclaration
    const isInferred = node.type === undefined && node.initializer !== undefined
    // The values of a table of limits say more than its type.
    if (isInferred && isVariable && /^(Object\.freeze\()?\{/.test(node.initializer!.getText()))
      return `const ${node.getText()}`
    if (isInferred)
      return `${isVariable ? 'const ' : ''}${name}: ${checker.typeToString(checker.getTypeOfSymbol(symbol)!)}`
    const omitted = isComputed(node) ? node.type : (node.body ?? node.initializer)
    const end =
      omitted?.getStart() ?? (node.members ? text.lastIndexOf('{', node.members[0]?.pos ?? node.end) : node.end)
    const indent = /^ */.exec(text.slice(text.lastIndexOf('\n', node.getStart()) + 1))![0]
    const written = text.slice(node.getStart(), end).replaceAll(`\n${indent}`, '\n').replace('/* @__PURE__ */', '')
    const signature = written.replace(/^((export|declare|async|override|readonly) )+|[\s=,]+$/g, '')
    if (isComputed(node)) return `${signature} = …`
    return isVariable ? `const ${signature}` : signature.replace(/^get (\w+)\(\)/, '$1')
  }
}

/** Whether a declaration is an alias that computes a type. Its comment says more than its definition. */
function isComputed(node: Node): boolean {
  const hasCondition = (part: Node): boolean =>
    part.kind === SyntaxKind.ConditionalType || part.forEachChild(hasCondition) === true
  return node.kind === SyntaxKind.TypeAliasDeclaration && hasCondition(node)
}

function isNamedType(symbol: TypeSymbol): boolean {
  return isOurs(symbol) && (symbol.flags & (SymbolFlags.Interface | SymbolFlags.TypeAlias)) !== 0
}

function isCallable(node: Declaration): boolean {
  const { ArrowFunction, Constructor, FunctionDeclaration, MethodDeclaration, MethodSignature } = SyntaxKind
  const kinds = [ArrowFunction, Constructor, FunctionDeclaration, MethodDeclaration, MethodSignature]
  return kinds.includes((node.initializer ?? node).kind)
}

function commentOf(node: Node): string {
  const commented = node.kind === SyntaxKind.VariableDeclaration ? node.parent.parent : node
  const before = node.getSourceFile().text.slice(commented.pos, commented.getStart())
  // A comment that is followed by an empty line is the header of the file.
  const comment = /\/\*\*((?:(?!\*\/)[\s\S])*)\*\/\n? *$/.exec(before)?.[1] ?? ''
  return comment.replace(/^ *\* ?/gm, '').trim()
}
