/** Errors of transactions across shards; documented in docs/errors.md. */

import { defineErrors } from '@orbitkv/base'

export const transactionErrors = defineErrors('transaction', {
  inconsistent_cut: {
    retry: 'no',
    text: 'the shards would show part of a transaction: shard {shard} is at revision {revision}, and another needs it at {needs}',
  },
})
