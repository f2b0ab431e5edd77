/**
 * Remembers the users that were deleted while the ACL file still listed them, so that a server can say when a restart has
 * brought one back. A cluster needs none of this, because its coordinator keeps the deletions.
 *
 * A name is forgotten once the file no longer lists it, or its user is created or changed while the server runs.
 */

import type { AccessRegistry, UsersFile } from '@orbitkv/access'
import { stateOf } from '../config/operator-file.ts'
import type { Warning } from './monitoring/warnings.ts'
import { listedUsers, returnedUserWarnings } from './open-access.ts'
import { peek } from './users-file.ts'

/** The names must fit into the record of settings. */
const namesMax = 100
const nameLengthMax = 100

export class DeletedUsers {
  readonly #registry: AccessRegistry
  readonly #file: UsersFile
  readonly #names: Set<string>
  readonly #store: (names: string[] | undefined) => Promise<void>
  #stored: string
  #fileState = ''
  #isChanged = false

  constructor(
    registry: AccessRegistry,
    file: UsersFile,
    recorded: readonly string[],
    store: (names: string[] | undefined) => Promise<void>,
  ) {
    this.#registry = registry
    this.#file = file
    this.#names = new Set(recorded)
    this.#store = store
    this.#stored = recorded.join(' ')
    registry.users.subscribe(({ name }) => this.#note(name))
  }

  async warnings(): Promise<Warning[]> {
    await this.save()
    return returnedUserWarnings([...this.#names].filter((name) => this.#registry.users.get(name) !== undefined))
  }

  /** Brings the record up to date with the users and their file. */
  async save(): Promise<void> {
    if (this.#names.size > 0) await this.#forgetUnlisted()
    this.#isChanged = false
    const names = [...this.#names].slice(-namesMax)
    if (names.join(' ') === this.#stored) return
    this.#stored = names.join(' ')
    await this.#store(names.length === 0 ? undefined : names)
  }

  #note(name: string): void {
    if (this.#registry.users.get(name) !== undefined) this.#names.delete(name)
    else if (name.length <= nameLengthMax) this.#names.add(name)
    this.#fileState = ''
    if (this.#isChanged) return
    this.#isChanged = true
    queueMicrotask(() => void this.save())
  }

  async #forgetUnlisted(): Promise<void> {
    const state = await stateOf(this.#file.path)
    const text = state === this.#fileState ? undefined : peek(this.#file)
    this.#fileState = state
    if (text === undefined) return
    const listed = listedUsers(text)
    for (const name of this.#names) if (!listed.has(name)) this.#names.delete(name)
  }
}
