/**
 * Errors shown to operators, documented in docs/errors.md. API clients get etcd's errors instead (wire/failures.ts).
 */

import { defineErrors } from '@orbitkv/base'

export const etcdErrors = defineErrors('etcd', {
  newer_format: {
    retry: 'no',
    text: '{what} has etcd format {found}, this version reads {known}; use a newer OrbitKV',
  },
  bad_snapshot: { retry: 'no', text: 'invalid etcd API snapshot: {problem}' },
  bad_source: { retry: 'no', text: 'expected the source as etcd://[USER@]HOST[:PORT], or etcds:// for TLS' },
  source_failed: { retry: 'later', text: 'cannot read from {source}: {reason}' },
  target_exists: { retry: 'no', text: '{path} already exists; import into a directory that has no etcd data' },
  target_in_cluster: {
    retry: 'no',
    text: '{path} belongs to a cluster node, which would ignore the import; import into a new directory and start a new cluster on it',
  },
  file_exists: { retry: 'no', text: '{file} already exists; name another file, or replace it with --force' },
  entry_too_large: {
    retry: 'no',
    text: 'the {part} of {key} has {bytes} bytes, the limit is {max}; nothing was imported',
  },
})
