/**
 * Checks the names of the fields in callers' arguments, and fails with `orders.bad_request`.
 *
 * A filter may have no field that the store does not know, since it would select too much. Nor may a placement, whose order
 * would lack that term. Any other command, or a reference to an order, may be the caller's own object. There an unknown field
 * is refused only if it misspells a field that is missing, or if it is a term of an order that this call would ignore.
 */

import { nearest } from '@orbitkv/base'
import { checkOptionNames } from '@orbitkv/store'
import { type Command, type CommandType, commandTypes, limits } from '../types.ts'
import { badRequest } from './checks.ts'
import { TextInput } from './draft.ts'

const terms = ['instrument', 'id', 'user', 'clientOrderId', 'side', 'price', 'quantity', 'version', 'expiresAt', 'data']
const tradeTerms = ['tradeId', 'buyId', 'sellId', 'buyVersion', 'sellVersion']

/** The fields of each kind of argument. */
export const fieldsOf = {
  order: ['type', ...terms],
  trade: ['type', 'instrument', 'price', 'quantity', ...tradeTerms],
  execute: ['atomic'],
  cancelAll: ['user', 'instrument', 'side'],
  // A whole command is accepted as a reference to its order.
  get: ['type', ...terms],
  active: ['user', 'instrument', 'after', 'limit'],
  list: ['user', 'instrument', 'from', 'to', 'cursor', 'limit'],
  snapshot: ['instrument', 'cursor', 'limit'],
  orderHistory: ['instrument', 'user', 'before', 'limit'],
  executions: ['instrument', 'id', 'user', 'clientOrderId', 'after', 'limit'],
  depth: ['instrument', 'levels'],
  connect: ['username', 'password', 'tls', 'timeout'],
  events: ['instrument', 'after', 'user'],
} as const
export type ArgumentKind = keyof typeof fieldsOf

/** The fields that only some commands have. In other commands, they are the caller's own. */
export const reportFieldsOf = (type: unknown): readonly string[] =>
  type === 'fill' ? ['reportId', 'allowLate'] : type === 'reduce' ? ['reportId'] : []

const reportId = new TextInput('reportId', limits.reportIdBytesMax)

/** The value of one of those fields. Throws for a value that the field cannot have. */
export function reportValueOf(command: object, field: string): string | boolean | undefined {
  const value: unknown = Reflect.get(command, field)
  if (value === undefined) return undefined
  const isId = field === 'reportId'
  if (isId) reportId.setString(value)
  if (isId ? reportId.length > 0 : typeof value === 'boolean') return value as string | boolean
  const expected = isId
    ? `non-empty well-formed text of at most ${reportId.bytesMax} bytes in UTF-8, without NUL`
    : 'true or false'
  throw badRequest(field, expected)
}

const folded = (field: string): string => field.toLowerCase().replace(/[_-]/g, '')
const returnedFields = new Set([...terms, 'filled', 'remaining'])
/** What else an order or an acknowledgement of the store has. */
const progressFields = ['state', 'createdAt', 'updatedAt', 'priority', 'sequence', 'duplicate']
/** The store's own terms, and the common ones that only a matcher can honour. */
const orderTerms = new Set(
  [...returnedFields, ...tradeTerms, 'timeInForce', 'postOnly', 'reduceOnly', 'stopPrice', 'triggerPrice'].map(folded),
)
const synonyms = new Map([
  ['qty', 'quantity'],
  ['orderid', 'id'],
])
/** A field of a reference that is ignored may reach the order of another user. */
const filterSynonyms = new Map([
  ...synonyms,
  ['owner', 'user'],
  ['account', 'user'],
  ['trader', 'user'],
  ['customer', 'user'],
  ['symbol', 'instrument'],
])

/** The arguments that are not filters. */
const ownObjects: readonly ArgumentKind[] = ['order', 'trade', 'get', 'executions', 'execute', 'connect']

/** Whether a value is, or was copied from, an order or an acknowledgement that the store returned. */
export const isReturned = (value: object): boolean => (value as { state?: unknown }).state !== undefined

export function assertFields(value: unknown, kind: ArgumentKind): void {
  if (typeof value !== 'object' || value === null) return
  assertDefined(value, kind)
  for (const field in value) assertField(value, field, kind)
}

/** A list needs its `user`, and so stays within that user's orders without an instrument. */
const restrictingFields: Partial<Record<ArgumentKind, readonly string[]>> = {
  get: ['user', 'instrument'],
  order: ['user', 'instrument', 'version'],
  trade: ['buyVersion', 'sellVersion'],
  cancelAll: ['user', 'instrument', 'side'],
  active: ['user'],
  list: ['user'],
}

/** Refuses a field that restricts a call if it is undefined, as `user: session.user` is for a guest. */
export function assertDefined(value: unknown, kind: ArgumentKind): void {
  if (typeof value !== 'object' || value === null) return
  const given = value as Record<string, unknown>
  for (const field of restrictingFields[kind] ?? restrictingFields.get!) {
    if (given[field] !== undefined || !(field in value) || (field === 'version' && given.type === 'place')) continue
    throw badRequest(field, 'given a value or left out, not undefined')
  }
}

export function assertField(value: object, field: string, kind: ArgumentKind): void {
  const known: readonly string[] = fieldsOf[kind]
  const given = value as Record<string, unknown>
  // An order that the store has returned may serve as a filter, with all its fields.
  const isFilter = !ownObjects.includes(kind) && !(isReturned(value) && given.version !== undefined)
  if (
    known.includes(field) ||
    (given[field] === undefined && !isFilter) ||
    (returnedFields.has(field) && isReturned(value))
  )
    return
  const name = folded(field)
  const synonym = (kind === 'order' || kind === 'trade' ? synonyms : filterSynonyms).get(name)
  const meant = known.find((one) => given[one] === undefined && (one === synonym || misspells(name, one.toLowerCase())))
  if (meant !== undefined) throw badRequest(field.slice(0, 64), `spelled ${meant}`)
  if (kind === 'order' && given.type === 'place' && !(progressFields.includes(field) && isReturned(value)))
    throw badRequest(field.slice(0, 64), "left out, or be put into the order's data")
  if (isFilter || orderTerms.has(name))
    throw badRequest(field.slice(0, 64), `left out; the fields here are ${known.join(', ')}`)
  checkReportField(value, field)
}

/** Refuses a field that misspells `reportId` or `allowLate`. */
function checkReportField(command: object, field: string): void {
  const given = command as Record<string, unknown>
  if (given[field] === undefined || terms.includes(field)) return
  const reportFields = reportFieldsOf(given.type)
  if (reportFields.some((one) => given[one] === undefined && misspells(folded(field), one.toLowerCase())))
    checkOptionNames({ [field]: true }, reportFields, String(given.type))
}

/** Refuses a `reportId` or `allowLate` that is misspelt or invalid. */
export function assertReportFields(command: Command): void {
  const reportFields = reportFieldsOf(command?.type)
  for (const field of reportFields) reportValueOf(command, field)
  if (reportFields.length > 0) for (const field in command) checkReportField(command, field)
}

/** Longer words may differ more. Most short words are within two edits of some other word. */
function misspells(name: string, word: string): boolean {
  if (name.startsWith(word)) return /^(s|ids?|name|ms|ally)?$/.test(name.slice(word.length)) || isOneEdit(name, word)
  return isOneEdit(name, word) || (word.length >= 6 && name[0] === word[0] && nearest(name, [word]) !== undefined)
}

/** Whether one letter was added, dropped or changed, or two neighbours were swapped. */
function isOneEdit(name: string, word: string): boolean {
  if (word.length < 4 || Math.abs(name.length - word.length) > 1) return false
  let same = 0
  while (same < word.length && name[same] === word[same]) same++
  const [a, b] = [name.slice(same), word.slice(same)]
  return a.slice(1) === b || a === b.slice(1) || a.slice(1) === b.slice(1) || a === `${b[1]}${b[0]}${b.slice(2)}`
}

export const badType = (): Error => badRequest('type', `one of ${commandTypes.join(', ')}`)

/**
 * Checks the `type` in the argument of a method such as `place`, which overrides it. Every order is a limit order, so
 * another kind, such as `stop`, is refused.
 */
export function assertTypeOf(terms: unknown): void {
  const type = (terms as { type?: CommandType } | undefined)?.type
  if (type === undefined || commandTypes.includes(type) || String(type).toLowerCase() === 'limit') return
  throw badRequest('type', `limit, or one of ${commandTypes.join(', ')}`)
}
