/** Opens the plain keys and the keyspaces of an import's or export's target. Only HTTP reaches the keyspaces of a server. */

import { urlWithoutSecrets } from '@orbitkv/base'
import {
  type Database,
  DirectoryKeyspaces,
  definitionOf,
  type IndexDefinition,
  identityOf,
  type KeyspaceDefinition,
  type Keyspaces,
  ShardedTarget,
} from '@orbitkv/transfer'
import { FolderTarget, type Target } from '@orbitkv/transfer/targets'
import type { Scanner } from '@orbitkv/transfer/typed'
import type { Client } from 'orbitkv/client'
import { cliErrors } from '../errors.ts'
import type { ClientTarget } from './client-target.ts'
import { placeOf } from './commands/records/place.ts'
import { scannerOf } from './commands/records/store-scan.ts'
import type { Context } from './context.ts'
import { type Purpose, serverOf, urlOf, withTarget } from './open-target.ts'
import { ownUrl } from './own-server.ts'

const buildPollMs = 50

export interface OpenDatabase extends Database {
  /** The client of the server or of the directory's owner. It is undefined for an open directory, and without an HTTP address. */
  client(): Promise<Client | undefined>
  /** Reads a keyspace that `keyspaces` has listed, also by an index. */
  readonly scan: Scanner
  /** Makes all later scans of a directory read one state. A server keeps a state only for a while, so that is done on request. */
  pin(alsoOnServer: boolean): Promise<void>
}

export async function withDatabase<Result>(
  context: Context,
  purpose: Purpose,
  use: (database: OpenDatabase) => Promise<Result>,
): Promise<Result> {
  const url = serverOf(context)
  // ORBIT_URL may list an address for each protocol.
  const httpUrl = url === undefined ? ownUrl(context, 'http') : urlOf(context.args, 'http')
  let remote: Promise<ClientTarget> | undefined
  async function connect(): Promise<ClientTarget> {
    const [{ connectApi }, { ClientTarget }] = await Promise.all([
      import('./connect-api.ts'),
      import('./client-target.ts'),
    ])
    return new ClientTarget(await connectApi(context, {}, httpUrl), urlWithoutSecrets(httpUrl!), context.clock)
  }
  function databaseOf(plain: Target): OpenDatabase {
    const isLocal = plain instanceof FolderTarget || plain instanceof ShardedTarget
    async function behindClient(): Promise<ClientTarget | undefined> {
      if ('client' in plain) return plain as ClientTarget
      if (!isLocal && httpUrl?.startsWith('http')) remote ??= connect()
      return remote
    }
    return {
      plain,
      client: async () => (await behindClient())?.client,
      async *scan(view, wanted) {
        if (isLocal) yield* scannerOf((await plain.all()).map(({ store }) => store))(view, wanted)
        else yield* placeOf((await behindClient())!.client).scan(view, wanted)
      },
      async pin(alsoOnServer) {
        if (isLocal) for (const shard of await plain.all()) shard.pin()
        else if (alsoOnServer) await (await behindClient())?.pin()
      },
      async keyspaces() {
        if (isLocal) return new DirectoryKeyspaces(plain)
        const target = await behindClient()
        if (target === undefined) throw cliErrors.keyspace_over_redis()
        return new ServerKeyspaces(target, context)
      },
    }
  }
  try {
    if (!url?.startsWith('http')) return await withTarget(context, purpose, (plain) => use(databaseOf(plain)))
    remote = connect()
    return await use(databaseOf(await remote))
  } finally {
    await remote?.then(
      (target) => target.close(),
      () => undefined,
    )
  }
}

type Listed = Parameters<typeof definitionOf>[0]

class ServerKeyspaces implements Keyspaces {
  readonly #plain: ClientTarget
  readonly #context: Context

  constructor(plain: ClientTarget, context: Context) {
    this.#plain = plain
    this.#context = context
  }

  async list(name?: string): Promise<KeyspaceDefinition[]> {
    const call = { method: 'GET', path: '/v1/keyspaces', query: { name, consistency: 'strong' } } as const
    return (await this.#plain.client.api.read<{ keyspaces: Listed[] }>(call)).keyspaces.map(definitionOf)
  }

  targetOf({ name, keyCodec }: KeyspaceDefinition): Target {
    return this.#plain.inKeyspace({ name, keyCodec })
  }

  async declare({ name, keyCodec, valueCodec }: KeyspaceDefinition, wanted: readonly IndexDefinition[]): Promise<void> {
    type Reply = { shards: { indexes?: { name: string; isBuilt: boolean; failure?: { message: string } }[] }[] }
    const send = (request: object): Promise<Reply> =>
      this.#plain.client.api.read({
        method: 'POST',
        path: '/v1/keyspace',
        body: { keyspace: { name, keyCodec }, ...request },
      })
    await send({ action: 'describe', valueCodec })
    // This also stores a keyspace that has no index.
    let reply = await send({ action: 'declare', indexes: wanted.map((index) => ({ source: 0, ...identityOf(index) })) })
    const awaited = wanted.filter(({ fields, isUnbuilt }) => fields && !isUnbuilt).map((index) => index.name)
    for (; !this.#context.interrupts.signal.aborted; reply = await send({ action: 'describe' })) {
      const unbuilt = reply.shards.flatMap(({ indexes = [] }) =>
        indexes.filter((one) => awaited.includes(one.name) && !one.isBuilt),
      )
      if (unbuilt.length === 0) return
      const problem = unbuilt.find(({ failure }) => failure)?.failure?.message
      const advice = 'correct the records that the index refuses, or import the file into an empty database'
      if (problem !== undefined) throw cliErrors.keyspace_unfit({ keyspace: name, problem, advice })
      await this.#context.clock.sleep(buildPollMs)
    }
  }

  async allowWrites({ name }: KeyspaceDefinition): Promise<void> {
    const index = (await this.list(name))[0]?.indexes.find(({ fields }) => fields === undefined)
    if (index !== undefined) throw cliErrors.function_index({ keyspace: name, index: index.name })
  }
}
