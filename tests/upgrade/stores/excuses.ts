/**
 * The accepted differences between a release and this code in generated programs. Each names one difference, and quotes
 * the page of that release that allows today's result. A program is compared up to its first difference.
 */

import { isDeepStrictEqual } from 'node:util'
import type { Card } from './generate.ts'
import type { Observation } from './interpret.ts'

export interface Excuse {
  readonly what: string
  readonly releases: readonly string[]
  readonly page: string
  readonly quote: string
  readonly explains: (released: Observation, ours: Observation) => boolean
}

export const excuses: readonly Excuse[] = [
  {
    what: "a transaction's index range met a record again after its loop had moved that record",
    releases: ['0.7.0'],
    page: 'docs/transactions.md',
    quote: 'runs a function against one state of the store',
    explains(released) {
      const { index, card, firstMet } = visitOf(released) ?? {}
      return firstMet !== undefined && !isDeepStrictEqual(firstMet[index!], card![index!])
    },
  },
  {
    what: "the client's index range in a transaction returned a value that its loop had replaced or deleted",
    releases: ['0.6.0'],
    page: 'docs/api/orbitkv.md',
    quote: "The index reflects the transaction's own writes.",
    explains(released) {
      const { isWritten, written, card } = visitOf(released) ?? {}
      return isWritten === true && !isDeepStrictEqual(written, card)
    },
  },
  {
    what: "a transaction's index range skipped a record that its loop had moved into the part still to come",
    releases: ['0.6.0'],
    page: 'docs/api/orbitkv.md',
    quote: 'A key created during the iteration may be skipped.',
    explains(_, ours) {
      const { firstMet, written, card } = visitOf(ours) ?? {}
      return card !== undefined && firstMet === undefined && isDeepStrictEqual(written, card)
    },
  },
  {
    what: 'a snapshot showed an expired record, which a get had already reported missing',
    releases: ['0.6.0', '0.7.0', '0.8.0', '0.9.0'],
    page: 'docs/expiry.md',
    quote: 'A key is never returned after its time, on any protocol.',
    explains: (released, ours) => showsMissingKey(released) && !showsMissingKey(ours),
  },
]

function showsMissingKey({ where, seen, asked, missing }: Observation): boolean {
  if (where !== 'snapshot' || !Array.isArray(seen)) return false
  const shown: readonly string[] = asked?.filter((_, i) => seen[0][i] !== null) ?? [seen[0]]
  return shown.some((key) => missing.includes(key))
}

/** Describes a record that a loop has met in a transaction's range of an index. */
function visitOf({ where, loop, seen }: Observation) {
  if (where !== 'transaction' || loop?.scan.index === undefined || seen === null) return undefined
  const [key, card] = seen as [string, Card]
  const { scan, met, written } = loop
  return { index: scan.index, card, firstMet: met.get(key), isWritten: written.has(key), written: written.get(key) }
}
