/** Errors of the peer transport. */

import { defineErrors } from '@orbitkv/base'

export const peerErrors = defineErrors('peer', {
  bad_message: { retry: 'no', text: 'invalid peer message: {problem}' },
  refused: { retry: 'no', text: 'peer handshake failed: {reason}' },
  no_such_method: { retry: 'no', text: 'node {node} has no method {method}; it may run an older version' },
})
