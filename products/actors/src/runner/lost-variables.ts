/**
 * Warns of a step that changes a variable of its method. A replay skips the step, and JavaScript offers no way to record or restore
 * a variable, so the mistake shows only in the source text. It is no error, since the run may never come to use the lost value.
 *
 * Only direct changes by steps inside the method are seen. Whatever is unclear, such as a name that is declared twice, gives no warning.
 */

import { warnOnce } from '@orbitkv/base'
import type { AnyNode, VariableDeclarator } from 'acorn'

/** A node of the syntax tree, followed by its ancestors. */
type Path = readonly AnyNode[]

const checked = new WeakSet<object>()
const loops = /^(For|While|DoWhile)/
const mutators = new Set(['push', 'unshift', 'splice', 'pop', 'shift', 'add', 'set', 'delete', 'clear'])

/** Reads each method once. */
export async function warnOfLostVariables(method: object, label: string): Promise<void> {
  if (checked.has(method)) return
  checked.add(method)
  for (const name of await findLostVariables(String(method))) {
    warnOnce(
      'actors.lost_variable',
      `a step in ${label} changes the variable ${name} or adds it to the state, which a replay does not repeat; ` +
        `return the value from the step instead, as in ${name} = await ctx.step(...)`,
    )
  }
}

/** Warns of a change that given-objects.ts has found. */
export function warnOfLostChange(label: string, what: string): void {
  warnOnce(
    'actors.lost_variable',
    `a step in ${label} changes ${what}, which a replay does not repeat; return the value from the step instead`,
  )
}

export async function findLostVariables(source: string): Promise<string[]> {
  if (!/\b(let|var)\b|=\s*([[{]|new\b)/.test(source)) return []
  const { parseExpressionAt } = await import('acorn')
  // The text of a method is an expression only inside an object.
  for (const text of [`({${source}})`, `(${source})`]) {
    let tree: AnyNode
    try {
      tree = parseExpressionAt(text, 0, { ecmaVersion: 'latest', allowImportExportEverywhere: true })
    } catch {
      continue
    }
    const byName = Map.groupBy(mentionsIn([tree]), ([node]) => nameOf(node))
    return [...byName].flatMap(([name, mentions]) => (isLost(mentions) ? name : []))
  }
  return []
}

/** Takes all mentions of one name. */
function isLost(mentions: readonly Path[]): boolean {
  const [declaration, ...others] = mentions.filter(isDeclared)
  if (declaration?.[1].type !== 'VariableDeclarator' || others.length > 0 || stepOf(declaration)) return false
  const uses = mentions.filter((use) => use !== declaration)
  // An object that the method has passed on may be a part of the state, whose changes are recorded.
  const isPassedOn = (use: Path): boolean => !stepOf(use) && use[1].type !== 'MemberExpression'
  const isBuilt = isNewObject(declaration[1])
  return uses.some((use) => {
    const step = stepOf(use)
    if (step === undefined) return false
    const loop = use.findLast((node) => loops.test(node.type) && !declaration.includes(node))
    const later = uses.filter((one) => one[0].start >= step.end || (loop && one.includes(loop) && !one.includes(step)))
    const earlier = uses.filter(([node]) => node.start < step.start)
    if (later.length === 0 || isOverwritten(later[0])) return false
    if (isAssigned(use)) return !earlier.some((one) => isOverwritten(one) && use.includes(one[1]))
    if (!isBuilt || earlier.some(isPassedOn)) return false
    return isMutated(use) || (isStored(use) && later.some(isMutated))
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
