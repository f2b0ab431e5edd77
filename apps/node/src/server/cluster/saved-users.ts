/** The last `ACL SAVE` in a cluster, which wrote only one node's file. Spec: docs/formats/users-saved-v1.md */

import { createHash } from 'node:crypto'
import { statSync } from 'node:fs'
import { stat } from 'node:fs/promises'
import type { UserSaves } from '@orbitkv/access'
import type { ClusterNode } from '@orbitkv/cluster'
import type { WorkerContext } from '../component.ts'

const document = 'users-saved-1'

export function savesInCluster({ shared }: ClusterNode, { logger }: WorkerContext): UserSaves {
  return {
    async record(path, text) {
      try {
        const save = JSON.stringify({ time: (await stat(path)).ctimeMs, sha256: digestOf(text) })
        // The swap loses only to another save of the same moment.
        await shared.swap(document, save, shared.read(document)?.version ?? 0)
      } catch (error) {
        logger.log('warn', 'cannot tell the other nodes of ACL SAVE; run it on each', error)
      }
    },
    isOutdated(path, text) {
      const last = shared.read(document)
      if (last === undefined) return false
      const { time, sha256 } = JSON.parse(last.text) as { time: number; sha256: string }
      // A tool that installs a file can keep its modification time, but not its change time.
      return sha256 !== digestOf(text) && statSync(path).ctimeMs < time
    },
  }
}

export function digestOf(text: string): string {
  return createHash('sha256').update(text, 'latin1').digest('hex')
}
