/**
 * Exact prices and quantities, as integers in units of 10^-scale.
 *
 * Invariant: an amount is a number if it is a safe integer, and a bigint only otherwise. So `===`, `<` and `Map` keys
 * work on any two amounts, and typical amounts never allocate.
 */

import { scaleMax } from '@orbitkv/records'

export type Amount = number | bigint

/** The largest absolute value of an amount in a command. */
export const amountMax = 2n ** 128n - 1n

const safeMax = Number.MAX_SAFE_INTEGER
const powersOfTen = Array.from({ length: scaleMax + 1 }, (_, exponent) => Number(`1e${exponent}`))

export const amountOf = (value: bigint): Amount => (value >= -safeMax && value <= safeMax ? Number(value) : value)

export function add(a: Amount, b: Amount): Amount {
  if (typeof a === 'number' && typeof b === 'number' && Math.abs(a + b) <= safeMax) return a + b
  return amountOf(BigInt(a) + BigInt(b))
}

export function subtract(a: Amount, b: Amount): Amount {
  if (typeof a === 'number' && typeof b === 'number' && Math.abs(a - b) <= safeMax) return a - b
  return amountOf(BigInt(a) - BigInt(b))
}

export function multiply(a: Amount, b: Amount): Amount {
  if (typeof a === 'number' && typeof b === 'number' && Math.abs(a * b) <= safeMax) return a * b
  return amountOf(BigInt(a) * BigInt(b))
}

export function isMultiple(amount: Amount, step: Amount): boolean {
  if (typeof amount === 'number' && typeof step === 'number') return step === 1 || amount % step === 0
  return BigInt(amount) % BigInt(step) === 0n
}

/** Converts an amount to another scale. Returns undefined if that scale has too few decimals to express it. */
export function rescale(amount: Amount, from: number, to: number): Amount | undefined {
  if (from === to) return amount
  if (from < to) return multiply(amount, powersOfTen[to - from] ?? 10n ** BigInt(to - from))
  const divisor = 10n ** BigInt(from - to)
  return isMultiple(amount, divisor) ? amountOf(BigInt(amount) / divisor) : undefined
}
