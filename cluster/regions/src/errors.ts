/** Errors of regions. */

import { defineErrors } from '@orbitkv/base'

export const regionErrors = defineErrors('region', {
  read_only: {
    retry: 'no',
    text: 'this region is a read-only standby; read with eventual or session consistency, and send the rest to the primary',
  },
  primary_unreachable: { retry: 'later', text: 'no address in region.primary answers: {reason}' },
  wrong_primary: { retry: 'no', text: 'region.primary names a cluster that {problem}' },
  not_empty: {
    retry: 'no',
    text: 'cluster {cluster} has data of its own and cannot become a standby; use a new cluster.name and empty data directories',
  },
  not_standby: { retry: 'no', text: 'cluster {cluster} is not a standby region' },
  not_promoted: {
    retry: 'no',
    text: 'cluster {cluster} has not been promoted; name the coordinator of the new primary',
  },
  not_former_primary: { retry: 'no', text: '{path} is not a node of the former primary, cluster {cluster}' },
  primary_alive: {
    retry: 'later',
    text: 'the primary region still answers at {address} ({answer}); stop its nodes before promoting, or both regions would take writes',
  },
  incomplete: { retry: 'later', text: 'the region cannot be promoted: {problem}' },
  interrupted: { retry: 'now', text: 'another promotion of this region is running; run the command again' },
  deposed: {
    retry: 'no',
    text: 'cluster {successor} was promoted in place of this one; see `orbit region failback` for the writes that it lacks',
  },
})
