/**
 * Compares the users in force with the configured password and the ACL file, and reloads that file.
 *
 * The users in force are those of the coordinator once it has any, and otherwise those in the server's memory. The password
 * and the file are only imported, at the moments that the table in docs/operating/server-reference.md lists.
 *
 * Invariants: a source that differs from the users in force causes a warning, and a reload names each user whose deletion or
 * change it undoes.
 */

import { type AccessRegistry, rulesByUser, type UserChange, Users, userChanges } from '@orbitkv/access'
import { OrbitError } from '@orbitkv/base'
import type { Configuration } from '../config/load.ts'
import { stateOf } from '../config/operator-file.ts'
import { cliErrors } from '../errors.ts'
import type { WorkerContext } from './component.ts'
import type { Warning } from './monitoring/warnings.ts'
import { listsDefault, peek, unlistedDefaultText } from './users-file.ts'

const outdated =
  'it may be older than the last ACL SAVE of the cluster, so a reload skips it; on this node, apply it with ACL LOAD or with an edit and a reload, or overwrite it with ACL SAVE'
/** Beyond this many changed users, every user counts as changed. */
const changedNamesMax = 10_000

export class UsersWatch {
  readonly #registry: AccessRegistry
  readonly #worker: Pick<WorkerContext, 'config' | 'clock' | 'logger'>
  /** The users that a command or another node has changed or deleted since a reload last set them. */
  readonly #changedNames = new Set<string>()
  #fileState = ''
  #fileText: string | undefined
  #omitsDefault = false
  /** The users that the file would change. Undefined until they are compared again. */
  #differing: string[] | undefined

  constructor(registry: AccessRegistry, worker: Pick<WorkerContext, 'config' | 'clock' | 'logger'>) {
    this.#registry = registry
    this.#worker = worker
    registry.users.subscribe(({ name }) => {
      this.#differing = undefined
      if (this.#changedNames.size < changedNamesMax) this.#changedNames.add(name)
    })
  }

  async warnings(): Promise<Warning[]> {
    const text = passwordWarning(this.#worker.config, this.#registry)
    const ofPassword: Warning[] = text === undefined ? [] : [{ kind: 'users', text }]
    return [...ofPassword, ...(await this.#fileWarnings())]
  }

  /** Whether the file leaves the default user open, by the contents that `warnings` has last read. */
  get accessWarnings(): Warning[] {
    const { file, isOpenToAll } = this.#registry
    if (file === undefined || !isOpenToAll || !this.#omitsDefault) return []
    return [{ kind: 'open-default', text: unlistedDefaultText(file.path) }]
  }

  /** Does what ACL LOAD does, unless that would undo another node's ACL SAVE. It never rejects. */
  async reload(): Promise<void> {
    const { file, shared, audit } = this.#registry
    const { clock, logger } = this.#worker
    if (file === undefined) return
    let undone: string[] = []
    try {
      const changes = await this.#registry.update((users) => {
        const text = file.read()
        if (shared?.saves?.isOutdated(file.path, text))
          throw cliErrors.users_file({ path: file.path, reason: outdated })
        const changes = load(users, text, file.path)
        undone = changes.filter((change) => this.#undoes(change)).map(({ target }) => target!)
        return changes
      })
      const subject = { protocol: 'signal', user: '', address: '' }
      for (const change of changes) audit.record({ event: 'user', ...subject, ...change, outcome: 'ok' }, clock.now())
      for (const name of this.#registry.users.names) this.#changedNames.delete(name)
      if (undone.length > 0) {
        const text = 'the ACL file brought back users that had been deleted or changed; to revoke them, edit the file'
        logger.tell('warn', text, { users: undone.join(' ') })
      }
      logger.tell('info', 'reloaded the users', { file: file.path, changed: changes.length })
    } catch (error) {
      logger.log('warn', 'cannot reload the users; the previous ones stay in use', error)
    }
  }

  #undoes({ action, target }: UserChange): boolean {
    return action !== 'deleted' && (this.#changedNames.size >= changedNamesMax || this.#changedNames.has(target!))
  }

  async #fileWarnings(): Promise<Warning[]> {
    const { file, shared } = this.#registry
    if (file === undefined) return []
    const state = await stateOf(file.path)
    if (state !== this.#fileState) {
      this.#fileState = state
      this.#fileText = peek(file)
      if (this.#fileText !== undefined) this.#omitsDefault = !listsDefault(this.#fileText)
      this.#differing = undefined
    }
    // The verdict reports a file that is missing or invalid.
    if (this.#fileText === undefined) return []
    this.#differing ??= this.#changedBy(this.#fileText)
    let effect = 'a reload or restart would apply it; run ACL SAVE, or correct the file and reload'
    if (shared?.saves?.isOutdated(file.path, this.#fileText)) effect = outdated
    else if (shared?.saves !== undefined && (await shared.read()) !== undefined)
      effect = 'a restart ignores it, and a reload would apply it to every node; run ACL SAVE, or correct it and reload'
    if (!this.#differing?.length) return []
    const text = `the ACL file ${file.path} differs from the users in force: ${effect}`
    return [{ kind: 'users', text, fields: { users: this.#differing.slice(0, 100).join(' ') } }]
  }

  #changedBy(text: string): string[] {
    const draft = new Users(this.#registry.users)
    draft.load(this.#registry.current.text)
    try {
      return load(draft, text).map(({ target }) => target!)
    } catch (error) {
      if (error instanceof OrbitError) return []
      throw error
    }
  }
}

function load(users: Users, text: string, path?: string): UserChange[] {
  const before = rulesByUser(users)
  users.load(text, path)
  return userChanges(before, rulesByUser(users))
}

export function passwordWarning(config: Configuration, { isOpenToAll, users }: AccessRegistry): string | undefined {
  const password = config.get('redis.requirepass')
  if (password === '') return undefined
  const warning = 'redis.requirepass has no effect: the ACL file or a command'
  if (isOpenToAll) return `${warning} gave the default user nopass, so clients need no password`
  if (!users.default.isEnabled) return `${warning} turned the default user off; remove the setting`
  if (users.default.hasPassword(Buffer.from(password))) return undefined
  return `${warning} gave the default user another password; to use this one, run CONFIG SET requirepass, and ACL SAVE if there is a file`
}
