/** The keyspaces of a data directory that is open in this process. */

import { keyspacesOf, type Store } from '@orbitkv/store'
import type { FolderTarget } from '../targets/folder.ts'
import type { ShardedTarget } from '../targets/sharded.ts'
import type { Target } from '../targets/target.ts'
import type { Keyspaces } from './database.ts'
import { definitionOf, type IndexDefinition, identityOf, type KeyspaceDefinition } from './definition.ts'

export class DirectoryKeyspaces implements Keyspaces {
  readonly #plain: FolderTarget | ShardedTarget

  constructor(plain: FolderTarget | ShardedTarget) {
    this.#plain = plain
  }

  async list(name?: string): Promise<KeyspaceDefinition[]> {
    // An import of plain keys starts sooner without this package.
    const { listKeyspaces, mergeKeyspaces } = await import('@orbitkv/kv')
    return mergeKeyspaces((await this.#stores()).map(({ owner }) => listKeyspaces(owner, name))).map(definitionOf)
  }

  targetOf(keyspace: KeyspaceDefinition): Target {
    return this.#plain.inKeyspace(keyspace)
  }

  async declare(
    { name, keyCodec, valueCodec }: KeyspaceDefinition,
    indexes: readonly IndexDefinition[],
  ): Promise<void> {
    for (const { owner } of await this.#stores()) {
      const registry = keyspacesOf(owner)
      const named = registry.open(name, keyCodec, [])
      if (valueCodec !== undefined) registry.noteValueCodec(named, valueCodec)
      const defined = indexes.map((index) => registry.define(named, identityOf(index)))
      registry.writePending(named)
      for (const [at, index] of defined.entries())
        if (indexes[at].fields !== undefined && !indexes[at].isUnbuilt) await registry.build(named, index)
      await registry.host.settle({})
    }
  }

  /** Empties each index with a function, and marks it as not built. The program builds it when it next declares it. */
  async allowWrites({ name }: KeyspaceDefinition): Promise<void> {
    for (const { owner } of await this.#stores()) {
      const registry = keyspacesOf(owner)
      const named = registry.named(name)
      for (const index of named?.indexes.filter(({ hasFunctions }) => !hasFunctions) ?? []) {
        const identity = identityOf(index.record)
        registry.remove(named!, index)
        registry.define(named!, identity)
        registry.writePending(named!)
      }
    }
  }

  async #stores(): Promise<Store[]> {
    return (await this.#plain.all()).map(({ store }) => store)
  }
}
