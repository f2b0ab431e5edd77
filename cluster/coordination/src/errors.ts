/** Errors of the coordinator and its records. */

import { defineErrors } from '@orbitkv/base'

export const coordinatorErrors = defineErrors('coordinator', {
  unavailable: { retry: 'later', text: 'cannot reach the coordinator at {endpoints}: {reason}' },
  denied: {
    retry: 'no',
    text: 'the coordinator refused access: {reason}; check cluster.coordinator_user and its password',
  },
  bad_record: { retry: 'no', text: 'invalid coordinator record {key}: {problem}' },
  contended: { retry: 'later', text: 'coordinator record {key} kept changing during {attempts} attempts to update it' },
  too_large: {
    retry: 'no',
    text: "coordinator record {key} would take {bytes} bytes, which is too near etcd's limit on a request; make it smaller, or raise etcd's --max-request-bytes",
  },
  state_lost: {
    retry: 'later',
    text: 'the coordinator has no record of cluster {cluster}; check its address and cluster.name, or run orbit cluster recover',
  },
  outdated: {
    retry: 'later',
    text: "the coordinator's records are older than {known}; if it was restored from a backup, run orbit cluster recover",
  },
  wrong_cluster: {
    retry: 'no',
    text: 'this data directory belongs to cluster {cluster}, but the coordinator holds cluster {found}; check its address and cluster.name. If a new node created that cluster after the coordinator was lost, stop and empty that node, empty the coordinator again, start the old nodes and run orbit cluster recover',
  },
})
