/** Types and helpers shared by the actions of `orbit actors`. */

import { type ActorsWithRuns, actorErrors } from '@orbitkv/actors/api'
import type { Client } from 'orbitkv/client'
import { escapeBytes, table } from '../../../text.ts'
import type { Context } from '../../context.ts'

export type Action = (context: Context, remote: ActorsWithRuns, client: Client) => Promise<Outcome>

export interface Outcome {
  readonly document: object
  readonly lines: readonly string[]
}

export function required({ args }: Context, ...names: string[]): string[] {
  return names.map((name, index) => {
    const value = args.operand(index + 1)
    if (value !== undefined) return value
    throw actorErrors.bad_argument({ name, expected: `given: orbit actors ${args.operand(0)} ${names.join(' ')}` })
  })
}

export function tableOf(rows: readonly (readonly (string | number)[])[]): string[] {
  return table(rows.map((row) => row.map((cell) => printable(String(cell)))))
}

export function printable(text: string): string {
  return escapeBytes(Buffer.from(text))
}

/** Parses JSON or plain text. A malformed object, array or string is rejected instead of being passed as text. */
export function parseArgument(text: string): unknown {
  try {
    return JSON.parse(text)
  } catch (error) {
    if (!/^\s*["[{]/.test(text)) return text
    throw actorErrors.bad_argument(
      { name: 'an ARG that starts with a quote or bracket', expected: 'valid JSON' },
      error,
    )
  }
}
