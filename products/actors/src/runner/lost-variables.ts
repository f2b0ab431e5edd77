/**
 * Finds the steps that change a variable of their method. A replay skips such a step, and JavaScript offers no way to record or restore
 * a variable, so the mistake shows only in the source text. It gets a warning, and a replay that would use the lost value fails its run.
 *
 * Only direct changes by steps inside the method are seen. Whatever is unclear, such as a name that is declared twice, is left alone.
 */

import { warnOnce } from '@orbitkv/base'
import { type AnyNode, parseExpressionAt, type VariableDeclarator } from 'acorn'
import { actorErrors } from '../api/errors.ts'
import type { BegunEntry } from './begun-entries.ts'
import type { RunnerTurn } from './turn.ts'

/** A node of the syntax tree, followed by its ancestors. */
type Path = readonly AnyNode[]

export interface LostVariable {
  readonly name: string
  /** The source of the step that changes it, and of those that use it later. The method's own code is undefined. */
  readonly writer: string
  readonly readers: readonly (string | undefined)[]
}

const checked = new WeakMap<object, LostVariable[]>()
const loops = /^(For|While|DoWhile)/
const mutators = new Set(['push', 'unshift', 'splice', 'pop', 'shift', 'add', 'set', 'delete', 'clear'])

/** Reads each method once. */
function lostVariablesOf(method: object, label: string): LostVariable[] {
  if (checked.has(method)) return checked.get(method)!
  const lost = findLostVariables(String(method))
  checked.set(method, lost)
  for (const { name } of lost) {
    warnOnce(
      'actors.lost_variable',
      `a step in ${label} changes the variable ${name} or adds it to the state, which a replay does not repeat; ` +
        `return the value from the step instead, as in ${name} = await ctx.step(...)`,
    )
  }
  return lost
}

/** Warns of a change that given-objects.ts has found. */
export function warnOfLostChange(label: string, what: string): void {
  warnOnce(
    'actors.lost_variable',
    `a step in ${label} changes ${what}, which a replay does not repeat; return the value from the step instead`,
  )
}

/** The variables that one turn of a run has lost. */
export class Losses {
  readonly #turn: RunnerTurn
  readonly #known: readonly LostVariable[]
  readonly #lost = new Map<LostVariable, string>()

  constructor(turn: RunnerTurn) {
    this.#turn = turn
    this.#known = lostVariablesOf(turn.instance.type.method(turn.start.method), turn.label)
  }

  /** Throws if an earlier turn has run this step, and the method itself uses what that has changed. */
  onShown({ index, request, work }: BegunEntry): void {
    if (this.#known.length === 0 || !this.#isRecorded(index)) return
    for (const variable of this.#known) if (variable.writer === String(work)) this.#lost.set(variable, request.name)
    const refusal = this.refusalOf()
    if (refusal !== undefined) throw refusal
  }

  #isRecorded(index: number): boolean {
    return this.#turn.start.run!.entries[index]?.outcome !== undefined
  }

  /** For the step of this index, or without one for the method's own code. */
  refusalOf(work?: object, index = -1): Error | undefined {
    if (this.#lost.size === 0 || this.#isRecorded(index)) return undefined
    const [variable, step] = [...this.#lost].find(([{ readers }]) => readers.includes(work && String(work))) ?? []
    const { details, start } = this.#turn
    return (
      variable &&
      actorErrors.lost_variable({ actor: details.actor, run: start.run!.id, step: step!, name: variable.name })
    )
  }
}

export function findLostVariables(source: string): LostVariable[] {
  if (!/\b(let|var)\b|=\s*([[{]|new\b)/.test(source)) return []
  // The text of a method is an expression only inside an object.
  for (const text of [`({${source}})`, `(${source})`]) {
    let tree: AnyNode
    try {
      tree = parseExpressionAt(text, 0, { ecmaVersion: 'latest', allowImportExportEverywhere: true })
    } catch {
      continue
    }
    const byName = Map.groupBy(mentionsIn([tree]), ([node]) => nameOf(node))
    return [...byName].flatMap(([name, mentions]) => lossesOf(name, mentions, text))
  }
  return []
}

/** Takes all mentions of one name. */
function lossesOf(name: string, mentions: readonly Path[], text: string): LostVariable[] {
  const [declaration, ...others] = mentions.filter(isDeclared)
  if (declaration?.[1].type !== 'VariableDeclarator' || others.length > 0 || stepOf(declaration)) return []
  const uses = mentions.filter((use) => use !== declaration)
  // An object that the method has passed on may be a part of the state, whose changes are recorded.
  const isPassedOn = (use: Path): boolean => !stepOf(use) && use[1].type !== 'MemberExpression'
  const isBuilt = isNewObject(declaration[1])
  const sourceOf = (step?: AnyNode): string | undefined => step && text.slice(step.start, step.end)
  return uses.flatMap((use) => {
    const step = stepOf(use)
    if (step === undefined) return []
    const loop = use.findLast((node) => loops.test(node.type) && !declaration.includes(node))
    const later = uses.filter((one) => one[0].start >= step.end || (loop && one.includes(loop) && !one.includes(step)))
    const earlier = uses.filter(([node]) => node.start < step.start)
    if (later.length === 0 || isOverwritten(later[0])) return []
    const isLost = isAssigned(use)
      ? !earlier.some((one) => isOverwritten(one) && use.includes(one[1]))
      : isBuilt && !earlier.some(isPassedOn) && (isMutated(use) || (isStored(use) && later.some(isMutated)))
    const readers = later.filter((one) => !isOverwritten(one)).map((one) => sourceOf(stepOf(one)))
    return isLost ? { name, writer: sourceOf(step)!, readers } : []
  })
}

function* mentionsIn(path: Path): Generator<Path> {
  const [node] = path
  if (node.type === 'Identifier') yield path
  for (const [key, value] of Object.entries(node)) {
    if ((key === 'property' || key === 'key') && 'computed' in node && !node.computed) continue
    for (const child of [value].flat()) if (typeof child?.type === 'string') yield* mentionsIn([child, ...path])
  }
}

/** The function of the step that a node is in. */
function stepOf(path: Path): AnyNode | undefined {
  return path.find((node, index) => {
    const call = path.at(index + 1)
    const isWork = call?.type === 'CallExpression' && nameOf(call.callee) === 'step' && call.arguments[1] === node
    return isWork && 'params' in node
  })
}

function isDeclared([node, parent, grandparent]: Path): boolean {
  if (parent.type === 'VariableDeclarator') return parent.id === node
  if ('params' in parent) return parent.body !== node
  return parent.type === 'CatchClause' || parent.type.endsWith('Pattern') || grandparent?.type === 'ObjectPattern'
}

function isNewObject({ init }: VariableDeclarator): boolean {
  if (init?.type === 'NewExpression') return ['Map', 'Set'].includes(nameOf(init.callee))
  return init?.type === 'ObjectExpression' || init?.type === 'ArrayExpression'
}

function isAssigned([node, parent]: Path): boolean {
  return parent.type === 'UpdateExpression' || (parent.type === 'AssignmentExpression' && parent.left === node)
}

function isOverwritten([node, parent]: Path): boolean {
  return parent.type === 'AssignmentExpression' && parent.operator === '=' && parent.left === node
}

function isMutated([node, member, parent]: Path): boolean {
  if (member.type !== 'MemberExpression' || member.object !== node) return false
  return (
    isAssigned([member, parent]) ||
    (parent.type === 'CallExpression' && parent.callee === member && mutators.has(nameOf(member)))
  )
}

function isStored([, parent]: Path): boolean {
  if (parent.type === 'AssignmentExpression') return isInState(parent.left)
  return parent.type === 'CallExpression' && mutators.has(nameOf(parent.callee)) && isInState(parent.callee)
}

function isInState(node: AnyNode): boolean {
  return nameOf(node) === 'state' || (node.type === 'MemberExpression' && isInState(node.object))
}

/** The name of a variable, or the last name of a member. */
function nameOf(node: AnyNode): string {
  if (node.type === 'MemberExpression' && !node.computed) return nameOf(node.property)
  return node.type === 'Identifier' ? node.name : ''
}
