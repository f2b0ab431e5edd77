/** Adds to counters, for the store, a shard and the client. Nothing here may import Node modules. */

import type { Codec } from '@orbitkv/codecs'
import { argumentErrors } from '../argument-errors.ts'
import { indexErrors } from '../index-errors.ts'
import { shown } from './schema.ts'

/** Computes a counter's next value. For a new counter without `by`, the codec decides between number and bigint. */
export function sumOf<Value>(
  keyspace: string,
  codec: Codec<Value>,
  key: unknown,
  value: unknown,
  by: number | bigint | undefined,
): number | bigint {
  const details = { keyspace, key: shown(key) }
  if (by !== undefined && typeof by !== 'bigint' && !Number.isFinite(by))
    throw argumentErrors.bad_argument({ name: 'by', expected: 'a finite number or a bigint', found: shown(by) })
  const startsAsBigint = (): boolean =>
    by === undefined ? !canEncode(codec, 1) && canEncode(codec, 1n) : typeof by === 'bigint'
  if (typeof value === 'bigint' || (value === undefined && startsAsBigint())) {
    const step = by ?? 1n
    if (typeof step === 'bigint') return (value ?? 0n) + step
    throw indexErrors.not_a_number({ ...details, found: 'a bigint', by: String(by) })
  }
  const from = value === undefined ? 0 : value
  const step = by ?? 1
  if (typeof from !== 'number' || typeof step !== 'number') {
    throw indexErrors.not_a_number({ ...details, found: typeof value, by: String(by ?? 1) })
  }
  const sum = from + step
  const isExact = Number.isInteger(from) && Number.isInteger(step) ? Number.isSafeInteger(sum) : Number.isFinite(sum)
  if (!isExact) throw indexErrors.counter_too_large({ ...details, max: Number.MAX_SAFE_INTEGER })
  return sum
}

function canEncode(codec: Codec<unknown>, value: unknown): boolean {
  try {
    codec.encode(value)
    return true
  } catch {
    return false
  }
}
