/**
 * A replica on disk. Spec: docs/formats/cluster-v1.md
 *
 *   replica.json   identity, fence, and the name of the current store
 *   store-ID/      a store; replacing replica.json switches to another atomically
 *   damaged-ID/    the store of a former identity, kept until the shard has been rebuilt here
 *
 * An identity stands for a fence and a log together: if either is lost, so is the identity (rule 7).
 */

import { hasCode } from '@orbitkv/base'
import { makeDurableDirectory } from '@orbitkv/runtime'
import type { Store } from '@orbitkv/store'
import type { Fence } from './core/epochs.ts'
import type { ReplicaId } from './core/quorum.ts'
import type { ReplicaContext } from './protocol.ts'
import { readStateFile, writeStateFile } from './state-file.ts'

interface State {
  readonly id: ReplicaId
  readonly fence: Fence
  readonly store: string
}

const unfenced: Fence = { epoch: 0, election: '', members: [], forming: true }
const damageCodes = ['replication.bad_state_file', 'engine.not_a_store', 'engine.corrupt', 'disk.not_found']

export class ReplicaDirectory {
  readonly #context: ReplicaContext
  readonly #statePath: string
  #state: State = { id: '', fence: unfenced, store: '' }

  constructor(context: ReplicaContext) {
    this.#context = context
    this.#statePath = `${context.path}/replica.json`
  }

  get id(): ReplicaId {
    return this.#state.id
  }

  get fence(): Fence {
    return this.#state.fence
  }

  /** Opens the current store, or creates an empty replica under a new identity. */
  async open(): Promise<Store> {
    try {
      const store = await this.#openExisting()
      if (store !== undefined) return store
    } catch (error) {
      if (!damageCodes.some((code) => hasCode(error, code))) throw error
      await this.abandon((error as Error).message)
    }
    return this.#create()
  }

  setFence({ epoch, election, members, next, forming }: Fence): Promise<void> {
    return this.#save({ ...this.#state, fence: { epoch, election, members, next, forming } })
  }

  /** Writes a snapshot beside the current store, and returns its name. */
  async stage(chunks: AsyncIterable<Uint8Array>): Promise<string> {
    const { storage, path, newId } = this.#context
    const name = `store-${newId()}`
    try {
      await makeDurableDirectory(storage.disk, `${path}/${name}`)
      await storage.install(`${path}/${name}`, chunks)
      return name
    } catch (error) {
      await this.remove(name)
      throw error
    }
  }

  /** The next `open` opens a staged store and removes the current one. */
  switchTo(store: string): Promise<void> {
    return this.#save({ ...this.#state, store })
  }

  /** Gives up the identity. The next `open` creates a new one. */
  async abandon(reason: string): Promise<void> {
    this.#context.report('warn', 'replica is damaged and will be rebuilt', { reason })
    await this.#removeState()
  }

  async destroy(): Promise<void> {
    await this.#removeState()
    await this.#context.storage.remove(this.#context.path)
  }

  async removeDamaged(): Promise<void> {
    for (const name of this.#list('damaged-')) await this.remove(name)
  }

  remove(name: string): Promise<void> {
    return this.#context.storage.remove(`${this.#context.path}/${name}`)
  }

  async #openExisting(): Promise<Store | undefined> {
    const { storage, shard, path } = this.#context
    const state = readStateFile<State>(storage.disk, this.#statePath)
    if (state === undefined) return undefined
    // A killed process may have renamed the file without making that durable.
    await storage.disk.syncDirectory(path)
    this.#state = state
    for (const name of this.#list('store-')) if (name !== state.store) await this.remove(name)
    const store = await storage.open(shard, `${path}/${state.store}`, false)
    const { status, reason } = store.health
    if (status !== 'damaged') return store
    await store.close()
    await this.abandon(reason)
    return undefined
  }

  async #create(): Promise<Store> {
    const { storage, shard, node, path, newId } = this.#context
    await makeDurableDirectory(storage.disk, path)
    for (const old of this.#list('store-')) storage.disk.rename(`${path}/${old}`, `${path}/damaged-${newId()}`)
    await storage.disk.syncDirectory(path)
    const name = `store-${newId()}`
    let store: Store | undefined
    try {
      store = await storage.open(shard, `${path}/${name}`, true)
      await this.#save({ id: `${node}/${newId()}`, fence: unfenced, store: name })
      return store
    } catch (error) {
      await store?.close()
      await this.remove(name)
      throw error
    }
  }

  async #save(state: State): Promise<void> {
    await writeStateFile(this.#context.storage.disk, this.#statePath, state)
    this.#state = state
  }

  async #removeState(): Promise<void> {
    const { storage, path } = this.#context
    if (!storage.disk.exists(this.#statePath)) return
    storage.disk.remove(this.#statePath)
    await storage.disk.syncDirectory(path)
  }

  #list(prefix: string): string[] {
    return this.#context.storage.disk.list(this.#context.path).filter((name) => name.startsWith(prefix))
  }
}
