/** The fields of `Call` (core/command.ts) that the data types use. */

import type { Random } from '@orbitkv/base'
import type { Arguments } from '../protocol/arguments.ts'
import type { Reply } from '../protocol/reply.ts'
import type { Collections } from './collections.ts'

export interface Context {
  readonly arguments: Arguments
  readonly reply: Reply
  readonly collections: Collections
  readonly random: Random
  readonly server: { readonly stats: { keyspaceHits: number; keyspaceMisses: number } }
}
