/**
 * Follows what a server has in force, and records it in the data directory for `orbit config check` and the next start.
 * Spec: docs/formats/in-force-v1.md
 *
 * Invariant: a revoked grant is forgotten only when it is granted again, or when neither the server nor its next start has it.
 * One that a start has brought back counts as granted again once its user is changed, unless it is a password.
 */

import { readFileSync } from 'node:fs'
import { rm } from 'node:fs/promises'
import type { AccessRegistry, Users } from '@orbitkv/access'
import { decodeCheckedJson, encodeCheckedJson } from '@orbitkv/engine'
import type { Configuration } from '../../config/load.ts'
import { clusterPath } from '../../directory/cluster.ts'
import { serverRecord } from '../../directory/recorded.ts'
import { replaceOffLoop } from '../users-file.ts'
import {
  digestOfUser,
  existence,
  grantsOf,
  type InForce,
  passwordGrantsOf,
  type Running,
  settingsOf,
} from './changes.ts'

const formatVersion = 1

interface Stored {
  readonly format: number
  readonly running?: { settings: [string, string][]; users?: [string, string][]; ports: number[] }
  readonly revoked: [string, string[]][]
}

function pathOf(config: Configuration): string | undefined {
  if (config.get('persistence.backend') === 'memory') return undefined
  const root = config.get('persistence.mmap.data_dir')
  return `${config.get('cluster.coordinator') === '' ? root : clusterPath(root)}/in-force`
}

/** A record that is missing, unreadable, damaged or of another format counts as empty. */
export function readInForce(config: Configuration): InForce {
  const path = pathOf(config)
  if (path === undefined) return { running: undefined, revoked: new Map() }
  const { running, revoked = [] } = readStored(path) ?? {}
  const deleted = config.get('cluster.coordinator') === '' ? (serverRecord(config)?.deletedUsers ?? []) : []
  return {
    running: running && {
      ...running,
      settings: new Map(running.settings),
      users: running.users && new Map(running.users),
    },
    revoked: new Map([...deleted.map((name): [string, string[]] => [name, [existence]]), ...revoked]),
  }
}

function readStored(path: string): Stored | undefined {
  try {
    const stored = decodeCheckedJson(readFileSync(path)) as Stored
    return stored.format === formatVersion ? stored : undefined
  } catch {
    return undefined
  }
}

export interface InForceOptions {
  readonly ports: readonly number[]
  /** Whether a cluster's coordinator stores the users. */
  readonly hasStoredUsers: () => boolean
  /** Called after each change of a user. */
  readonly onChange: () => void
}

export class InForceRecord {
  readonly #path: string | undefined
  readonly #registry: AccessRegistry
  readonly #options: InForceOptions
  readonly #settings: Running['settings']
  readonly #revoked: Map<string, readonly string[]>
  readonly #grants = new Map<string, readonly string[]>()
  readonly #digests = new Map<string, string>()
  #isRunning = true
  #isSaved = false

  constructor(config: Configuration, registry: AccessRegistry, options: InForceOptions) {
    this.#path = pathOf(config)
    this.#registry = registry
    this.#options = options
    this.#settings = settingsOf(config)
    this.#revoked = new Map(readInForce(config).revoked)
    for (const name of registry.users.names) this.#remember(name)
    registry.users.subscribe(({ name }) => {
      // In a cluster, the coordinator keeps every change.
      if (config.get('cluster.coordinator') === '') this.#revoke(name)
      this.#remember(name)
      this.#isSaved = false
      options.onChange()
    })
  }

  get inForce(): InForce {
    const { hasStoredUsers, ports } = this.#options
    const running = { settings: this.#settings, users: hasStoredUsers() ? undefined : this.#digests, ports }
    return { running: this.#isRunning ? running : undefined, revoked: this.#revoked }
  }

  /** Forgets the revoked grants that neither the server nor these users of its next start have. */
  forgetBeyond(loaded: Users): void {
    for (const [name, grants] of this.#revoked) {
      const held = [...grantsOf(loaded.get(name)), ...(this.#grants.get(name) ?? [])]
      const kept = grants.filter((grant) => held.includes(grant))
      this.#isSaved &&= kept.length === grants.length
      this.#setRevoked(name, kept)
    }
  }

  stop(): void {
    this.#isRunning = false
    this.#isSaved = false
  }

  /** Calls must not overlap. A server that has stopped and has nothing to remember leaves no file. */
  async save(): Promise<void> {
    if (this.#path === undefined || this.#isSaved) return
    this.#isSaved = true
    const { running, revoked } = this.inForce
    if (running === undefined && revoked.size === 0) return rm(this.#path, { force: true })
    const listed = running && {
      ...running,
      settings: [...running.settings],
      users: running.users && [...running.users],
    }
    const bytes = encodeCheckedJson({ format: formatVersion, running: listed, revoked: [...revoked] })
    await replaceOffLoop(this.#path, Buffer.from(bytes).toString('latin1'))
  }

  #revoke(name: string): void {
    const user = this.#registry.users.get(name)
    const [before, now] = [this.#grants.get(name) ?? [], grantsOf(user)]
    const earlier = this.#revoked.get(name) ?? []
    const removed = [...new Set([...earlier, ...before])].filter((grant) => !now.includes(grant))
    const returned = passwordGrantsOf(user).filter((grant) => earlier.includes(grant) && before.includes(grant))
    this.#setRevoked(name, [...removed, ...returned])
  }

  #setRevoked(name: string, grants: readonly string[]): void {
    if (grants.length === 0) this.#revoked.delete(name)
    else this.#revoked.set(name, grants)
  }

  #remember(name: string): void {
    const user = this.#registry.users.get(name)
    if (user === undefined) {
      this.#grants.delete(name)
      this.#digests.delete(name)
      return
    }
    this.#grants.set(name, grantsOf(user))
    this.#digests.set(name, digestOfUser(user)!)
  }
}
