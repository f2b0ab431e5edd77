/** Validation of callers' arguments. Each check throws `orders.bad_request`. */

import { ordersErrors } from '../errors.ts'
import type { TextInput } from './draft.ts'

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
