/** Validation of callers' arguments. Each check throws `orders.bad_request`. */

import { nearest } from '@orbitkv/base'
import type { TextInput } from './draft.ts'
import { ordersErrors } from './errors.ts'

export const badRequest = (field: string, expected: string): Error => ordersErrors.bad_request({ field, expected })
export const badSide = (): Error => badRequest('side', 'buy or sell')

export function integerIn(name: string, value: unknown, min: number, max: number): number {
  if (Number.isInteger(value) && (value as number) >= min && (value as number) <= max) return value as number
  throw badRequest(name, `an integer from ${min} to ${max}`)
}

export function assertText({ field, length, bytesMax }: TextInput, lengthMin = 1): void {
  if (length >= lengthMin) return
  throw badRequest(
    field,
    `${lengthMin > 0 ? 'non-empty ' : ''}well-formed text of at most ${bytesMax} bytes in UTF-8, without NUL`,
  )
}

export const termFields = [
  'instrument',
  'id',
  'user',
  'clientOrderId',
  'side',
  'price',
  'quantity',
  'version',
  'expiresAt',
  'data',
]
/** The output-only fields of an order or an acknowledgement. */
const resultFields = ['state', 'filled', 'remaining', 'createdAt', 'updatedAt', 'sequence', 'duplicate', 'sell']

/** Whether a value is, or was copied from, an order or an acknowledgement that the store returned. */
export const isReturned = (value: object): boolean => (value as { state?: unknown }).state !== undefined

/**
 * Rejects an unknown field, unless its value is undefined. The fields of an order that the store returned are allowed,
 * so that callers can pass such an order back as it is.
 */
export function assertKnownField(value: object, field: string, known: readonly string[]): void {
  if (known.includes(field) || (value as Record<string, unknown>)[field] === undefined) return
  if (isReturned(value) && (resultFields.includes(field) || termFields.includes(field))) return
  const similar = nearest(field, known)
  throw badRequest(
    field.slice(0, 64),
    similar ? `spelled ${similar}` : `left out; the fields here are ${known.join(', ')}`,
  )
}

export function assertKnownFields(value: unknown, known: readonly string[]): void {
  if (typeof value === 'object' && value !== null) for (const field in value) assertKnownField(value, field, known)
}
