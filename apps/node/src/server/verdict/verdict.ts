/**
 * The verdict on a configuration, its files and its data directory. It answers three questions:
 *
 * 1. Will the next start succeed?
 * 2. Who can get in without a login, or in clear text, on each port?
 * 3. What would a restart change?
 *
 * `orbit config check`, the start, a reload and a running server's status all ask `verdictOf`. It writes nothing.
 * tests/verdict compares it with real starts. Manual: docs/operating/server.md
 */

import type { AccessRegistry } from '@orbitkv/access'
import { createAccessRegistry } from '@orbitkv/redis'
import type { Clock } from '@orbitkv/runtime'
import type { ConfigPath } from '../../config/keys.ts'
import type { Configuration, Env } from '../../config/load.ts'
import { cliErrors } from '../../errors.ts'
import { accessOf } from '../access.ts'
import { portsOf } from '../listener.ts'
import type { Warning } from '../monitoring/warnings.ts'
import { type Entrance, entranceOf, openHostRefusals } from './access.ts'
import { type Changes, changesOf, type Running } from './changes.ts'
import { compareWithStored, contentsRefusals } from './directory.ts'
import { fileChecks, pathInUse } from './files.ts'
import { revokedRefusals } from './in-force.ts'
import { machineRefusals } from './machine.ts'
import { addressRefusals, listenerRefusals } from './ports.ts'

/** A reason why a start fails. */
export interface Refusal {
  /** The setting that causes it. */
  readonly key: ConfigPath
  readonly error: Error
  readonly cause: 'file' | 'access' | 'layout' | 'settings' | 'machine' | 'address'
}

export interface Finding extends Warning {
  readonly key: ConfigPath
}

/** What the steps that read the data directory and the backup target add to. */
export interface Findings {
  readonly refusals: Refusal[]
  readonly warnings: Finding[]
  readonly unchecked: string[]
}

export interface Verdict {
  /** The next start succeeds if there is none, and the configuration has no faults. */
  readonly refusals: readonly Refusal[]
  /** What is wrong with the data directory or the backups, although a start succeeds. */
  readonly ofStorage: readonly Finding[]
  /** What a start would look at, but could not be read, with the reason. */
  readonly unchecked: readonly string[]
  /** The ports of the running server if it asks, and otherwise those of the next start. */
  readonly entrances: readonly Entrance[]
  /** Undefined unless a running server's state is known. */
  readonly changes: Changes | undefined
}

/** One step of the verdict that reads the disk or the network. */
export interface Part {
  readonly name: ConfigPath | 'directory' | 'machine' | 'users'
  /** The file on which its result depends, besides the configuration. */
  readonly file?: string
}

/** Runs a part, answers from an earlier run, or leaves the part out by resolving to undefined. */
export type Examine = <Result>(part: Part, find: () => Result | Promise<Result>) => Promise<Result | undefined>

export interface Situation {
  readonly env: Env
  readonly clock: Clock
  /** Only a check may run the user's code, and open the stores. */
  readonly asker: 'check' | 'start' | 'server'
  /** Default: every part runs. */
  readonly examine?: Examine
  /** What a running server has in force. */
  readonly inForce?: Running | undefined
  /** Whether a server has the data directory open. `inForce` then has its stored users. */
  readonly isRunning?: boolean
  /** Whether the operator has accepted an empty store, with `--new`. */
  readonly isNew?: boolean
  /** The server that asks. */
  readonly running?: { readonly config: Configuration; readonly registry: AccessRegistry } | undefined
  /** The ports that the server itself may hold. If this is given, the others are opened for a moment. */
  readonly heldPorts?: readonly number[] | undefined
}

export async function verdictOf(config: Configuration, situation: Situation): Promise<Verdict> {
  const { env, examine = async (_, find) => find(), inForce, running, heldPorts } = situation
  const { refusals, users } = await readFiles(config, situation.asker === 'check', examine)
  if (users !== undefined && running === undefined) refusals.push(...revokedRefusals(config, users))
  // The remaining parts would mislead on the defaults that stand in for invalid settings.
  const isValid = config.faults.length === 0
  const stored = isValid ? await examine({ name: 'directory' }, () => compareWithStored(config, situation)) : undefined
  const record = stored?.users ?? (situation.isRunning ? inForce?.users : undefined)
  if (record !== undefined) users?.receive(record)
  // A node needs a declared login beyond loopback, whatever is stored.
  if (users?.isOpenToAll && (record !== undefined || config.get('cluster.coordinator') !== ''))
    refusals.push(...openHostRefusals(config))
  if (record !== undefined && users?.admitsNobody)
    refusals.push({ key: 'redis.requirepass', error: cliErrors.no_login(), cause: 'access' })
  const ports = portsOf(config, stored?.isSharded ?? false)
  if (stored !== undefined) refusals.push(...stored.refusals, ...listenerRefusals(config, ports))
  const ofMachine = async (): Promise<Refusal[]> => {
    const found = [...(await machineRefusals(config, env)), ...(await addressRefusals(ports, heldPorts))]
    return found.length + stored!.refusals.length > 0 ? found : contentsRefusals(config)
  }
  if (stored !== undefined) refusals.push(...((await examine({ name: 'machine' }, ofMachine)) ?? []))

  const present = running ?? { config, registry: users }
  const entrances = (running ? portsOf(running.config, false) : ports).map((port) =>
    entranceOf(port, present.config, present.registry),
  )
  const { warnings: ofStorage = [], unchecked = [] } = stored ?? {}
  return { refusals, ofStorage, unchecked, entrances, changes: inForce && changesOf(config, inForce) }
}

/** Reads each file that the configuration names, with the reader of a start. */
async function readFiles(
  config: Configuration,
  isThorough: boolean,
  examine: Examine,
): Promise<{ refusals: Refusal[]; users: AccessRegistry | undefined }> {
  const refusals: Refusal[] = []
  const results = new Map<ConfigPath, unknown>()
  for (const { key, check, thorough = check } of fileChecks) {
    const file = pathInUse(config, key)
    const read = async (): Promise<{ result?: unknown; error?: Error }> => {
      try {
        return { result: await (isThorough ? thorough : check)(file, config) }
      } catch (error) {
        return { error: error as Error }
      }
    }
    const { result, error } = (file === '' ? undefined : await examine({ name: key, file }, read)) ?? {}
    results.set(key, result)
    if (error !== undefined) refusals.push({ key, error, cause: 'file' })
  }
  if (config.faults.length > 0) return { refusals, users: undefined }
  // The ACL file may be a pipe, which can be read only once.
  if (config.get('redis.acl_file') !== '')
    return { refusals, users: results.get('redis.acl_file') as AccessRegistry | undefined }
  return { refusals, users: await examine({ name: 'users' }, () => createAccessRegistry(accessOf(config))) }
}
