/**
 * The last `ACL SAVE` in a cluster, which wrote only one node's file, and what this node knows of its own file.
 * Specs: docs/formats/users-saved-v1.md and users-seen-v1.md
 *
 * A node notes which save was the last when its file got its present contents. The file is outdated once there is a later
 * save of other contents. Only digests are compared, so a file that is touched, copied or mounted again stays outdated.
 * If a node finds both a new file and a new save, it cannot know their order. The file then counts as the older, because a
 * reload must not bring back a deleted user.
 */

import { createHash } from 'node:crypto'
import { readFileSync, statSync } from 'node:fs'
import { stat } from 'node:fs/promises'
import type { UserSaves, UsersFile } from '@orbitkv/access'
import { Mutex } from '@orbitkv/base'
import { decodeText } from '@orbitkv/bytes'
import type { ClusterNode } from '@orbitkv/cluster'
import { decodeCheckedJson, encodeCheckedJson } from '@orbitkv/engine'
import type { Configuration } from '../../config/load.ts'
import { clusterPath } from '../../directory/cluster.ts'
import type { WorkerContext } from '../component.ts'
import { peek, replaceOffLoop } from '../users-file.ts'

const document = 'users-saved-1'
const formatVersion = 1

export interface UsersSeen {
  /** The digest of the node's ACL file. */
  readonly file: string
  /** The digest of the last save's document at the time when the file got these contents. */
  readonly save: string
  /** The digest of the last save's document that the node has noticed. */
  readonly noticed: string
  /** The digest of the coordinator's users. It is empty while the coordinator has none. */
  readonly stored: string
}

function seenPath(config: Configuration): string {
  return `${clusterPath(config.get('persistence.mmap.data_dir'))}/users-seen`
}

/** Undefined if the record is missing, damaged or of another format. */
export function readUsersSeen(config: Configuration): UsersSeen | undefined {
  try {
    const { format, ...seen } = decodeCheckedJson(readFileSync(seenPath(config))) as UsersSeen & { format: number }
    return format === formatVersion ? seen : undefined
  } catch {
    return undefined
  }
}

export class SavedUsers implements UserSaves {
  readonly #shared: ClusterNode['shared']
  readonly #worker: WorkerContext
  readonly #file: UsersFile | undefined
  readonly #writes = new Mutex()
  readonly #hadRecord: boolean
  #seen: UsersSeen

  /** Only worker 0 reloads, so the other workers use nothing but `record`. */
  constructor({ shared }: ClusterNode, worker: WorkerContext, file: UsersFile | undefined) {
    this.#shared = shared
    this.#worker = worker
    this.#file = file
    const seen = readUsersSeen(worker.config)
    this.#hadRecord = seen !== undefined
    this.#seen = seen ?? { file: '', save: digestOf(''), noticed: digestOf(''), stored: '' }
    if (worker.index !== 0) return
    this.#noteFile(file && peek(file))
    this.noticeSave()
    worker.onStop(() => this.#writes.run(async () => {}))
  }

  /**
   * Release 0.7.0 kept no record, and took a file for the newer if it had changed after the save. The first record of its
   * directory keeps that verdict, unless the file may be a fresh copy from before a deletion: it has every user in force, and more.
   */
  migrate(usersInForce: string): void {
    const save = this.#shared.read(document)?.text
    if (this.#hadRecord || this.#file === undefined || save === undefined) return
    const text = peek(this.#file)
    if (text === undefined) return
    const changedMs = statSync(this.#file.path, { throwIfNoEntry: false })?.ctimeMs ?? 0
    if (changedMs < (JSON.parse(save) as { time: number }).time) return
    const listed = namesIn(text)
    const inForce = namesIn(usersInForce)
    if (listed.size > inForce.size && [...inForce].every((name) => listed.has(name))) return
    this.#write({ ...this.#seen, save: this.#seen.noticed })
  }

  async record(path: string, text: string): Promise<void> {
    try {
      // Nodes of release 0.7.0 compare this time with that of their own file.
      const save = JSON.stringify({ time: (await stat(path)).ctimeMs, sha256: digestOf(text) })
      // The swap loses only to another save of the same moment.
      await this.#shared.swap(document, save, this.#shared.read(document)?.version ?? 0)
    } catch (error) {
      this.#worker.logger.log('warn', 'cannot tell the other nodes of ACL SAVE; run it on each', error)
    }
  }

  isOutdated(_path: string, text: string): boolean {
    this.noticeSave()
    this.#noteFile(text)
    const save = this.#shared.read(document)?.text
    if (save === undefined || this.#seen.save === this.#seen.noticed) return false
    return (JSON.parse(save) as { sha256: string }).sha256 !== this.#seen.file
  }

  /** Call it when the coordinator's records change. What the file holds now is from before any save that is new. */
  noticeSave(): void {
    const noticed = digestOf(this.#shared.read(document)?.text ?? '')
    if (noticed === this.#seen.noticed) return
    this.#noteFile(this.#file && peek(this.#file))
    this.#write({ ...this.#seen, noticed })
  }

  /** `orbit config check` does not ask the coordinator, and compares the configured users with this digest instead. */
  noteStored(stored: string): void {
    if (stored !== this.#seen.stored) this.#write({ ...this.#seen, stored })
  }

  #noteFile(text: string | undefined): void {
    const file = text === undefined ? this.#seen.file : digestOf(text)
    if (file !== this.#seen.file) this.#write({ ...this.#seen, file, save: this.#seen.noticed })
  }

  #write(seen: UsersSeen): void {
    const { config, logger } = this.#worker
    this.#seen = seen
    void this.#writes.run(async () => {
      // A later change has its own write.
      if (seen !== this.#seen) return
      const text = decodeText(encodeCheckedJson({ format: formatVersion, ...seen }))
      await replaceOffLoop(seenPath(config), text).catch((error: unknown) =>
        logger.log('warn', 'cannot record the digest of the ACL file', error),
      )
    })
  }
}

function namesIn(users: string): Set<string> {
  return new Set(['default', ...Array.from(users.matchAll(/^\s*user\s+(\S+)/gim), ([, name]) => name)])
}

export function digestOf(text: string): string {
  return createHash('sha256').update(text, 'latin1').digest('hex')
}
